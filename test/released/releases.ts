/** The releases, each with a folder beside this file: data that it wrote, and a program that reads it. README.md describes them. */
import { execFile } from 'node:child_process'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { freePorts } from '@cipherlog/server'
import type { Tagged } from './harness/tagged.ts'

export interface Release {
  /** Of its folder: a commit or a version. */
  readonly name: string
  readonly directory: string
  readonly version: string
  /** The whole hash of the commit from which its package is built. Only the newest release has one. */
  readonly commit?: string
  /** Its program makes at least so many checks. This number never falls. */
  readonly checksMin: number
  /** The parts of its program that each need a fresh copy of the data. Default: one. */
  readonly lanes?: readonly string[]
}

/** The oldest first. */
export const releases: readonly Release[] = [
  { name: 'ac55792', version: '0.1.0', checksMin: 153 },
  {
    name: '62ad0f7',
    version: '0.1.0',
    checksMin: 1297,
    lanes: ['one-log-stopped', 'one-log-killed', 'sharded-stopped', 'sharded-killed'],
  },
  { name: '46edb00b', version: '0.1.0', checksMin: 61 },
  { name: 'e01aaf8d', version: '0.2.0', checksMin: 75 },
  { name: 'a354453f', version: '0.3.0', checksMin: 44 },
  { name: '153edda4', version: '0.4.0', checksMin: 42 },
  { name: '88f56cd7', version: '0.5.0', checksMin: 31 },
  { name: 'd2e87c84', version: '0.6.0', checksMin: 62, commit: 'd2e87c84d8e7f945346c900991d12e155bfd710c' },
].map((release) => ({ ...release, directory: join(import.meta.dirname, release.name) }))

/** Programs that follow its manual must keep working, and its nodes run beside those of this checkout. */
export const newestRelease: Release = releases.at(-1)!

/** It has rules 2 and one log. What follows describes its data; later releases read theirs with programs of their own. */
export const firstRelease: Release = releases[0]!

/** Of all keyrings; those of other clients have the name of the client and a space before it. */
export const passphrase = 'correct horse battery'

export interface ExpectedValue {
  readonly namespace: string
  readonly name: string
  readonly value: Tagged
  readonly position: string
}
interface ExpectedSum {
  readonly namespace: string
  readonly cell?: string
  readonly count: number
}
export interface ExpectedCounter extends ExpectedSum {
  /** Decimal. */
  readonly value: string
}
export interface ExpectedVector extends ExpectedSum {
  readonly values: readonly number[]
}
export interface ExpectedReceipt {
  /** In the folder `receipts`; its bundle beside it ends with `.bundle`. */
  readonly file: string
  readonly command: number
  readonly position: string
  readonly namespace: string
  readonly op: string
}

/** What must read back. */
export interface Expected {
  origin: string
  values: ExpectedValue[]
  deleted: { readonly namespace: string; readonly name: string }[]
  counters: ExpectedCounter[]
  vectors: ExpectedVector[]
  receipts: ExpectedReceipt[]
  /** Of the namespace `audit`, in order. */
  records: { readonly position: string; readonly verdictName: string; readonly value: Tagged }[]
  clients: unknown[]
  namespaces: unknown[]
  keysets: unknown[]
  root: { readonly treeSize: number; readonly rootHash: string }
  /** Code of what a client without the grant is told. */
  notGranted: string
  /** Of a cluster that was restored from the backup. */
  restored: {
    readonly values: ExpectedValue[]
    readonly counters: ExpectedCounter[]
    readonly receipt: ExpectedReceipt
  }
}

export async function readExpected({ directory }: Release): Promise<Expected> {
  return JSON.parse(await readFile(join(directory, 'expected.json'), 'utf8')) as Expected
}

/** Unpacks the `data.tar.xz` of a directory as it is. */
export async function extractData(directory: string, to: string): Promise<void> {
  await promisify(execFile)('tar', ['-xJf', join(directory, 'data.tar.xz'), '-C', to])
}

/** Unpacks the data into a folder. Its clusters get free ports, since those of then may be taken. */
export async function unpackData({ directory }: Pick<Release, 'directory'>, to: string): Promise<void> {
  await extractData(directory, to)
  const entries = await readdir(to, { recursive: true, withFileTypes: true })
  const files = entries
    .filter(({ name }) => name.endsWith('.toml'))
    .map(({ parentPath, name }) => join(parentPath, name))
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const address = /(?<=127\.0\.0\.1:)\d+/g
  const then = [...new Set(texts.flatMap((text) => text.match(address) ?? []))]
  const now = await freePorts(then.length)
  const moved = (port: string): string => String(now[then.indexOf(port)])
  await Promise.all(files.map((file, at) => writeFile(file, texts[at]!.replaceAll(address, moved))))
}
