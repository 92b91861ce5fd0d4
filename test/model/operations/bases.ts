/** Restores with `--fast`. They give the states of a full replay, and never use a base that was altered. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { decode, encode, plainBytes, toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { baseStatement, signedBase } from '@cipherlog/format/base'
import { openAdmin } from '../../../packages/cluster/src/members/local-members.ts'
import type { Scene } from '../scene.ts'
import type { Interruption } from '../world/cluster.ts'
import { eventually, sleep } from '../world/sleep.ts'
import { serving } from './cluster.ts'
import { oneOf } from './operation.ts'

type Alteration = 'bit' | 'pair' | 'signatures'

export interface Speed {
  readonly fast?: boolean | undefined
  /** With `fast`: what is wrong with one of the bases that the restore would use. */
  readonly altered?: Alteration | undefined
}

export const speed = {
  fast: oneOf(false, true),
  altered: oneOf<Alteration | undefined>(undefined, undefined, undefined, 'bit', 'pair', 'signatures'),
}

interface Base {
  readonly name: string
  readonly signers: readonly string[]
}

interface Outcome {
  readonly logs?: unknown
  readonly seed?: string
  readonly plan?: { readonly logs: readonly { readonly base?: Base }[] }
}

/** A replica refuses a request for a snapshot for this time after another. */
const refusesMs = 5000
const copyMsMax = 180_000

/** A real log takes snapshots as it grows. These are too short for that, so the replicas are asked. */
export async function takeSnapshots(scene: Scene): Promise<void> {
  const log = await scene.handle('admin')
  await log.view.refresh()
  const groups = new Set([toHex(group0), ...(await serving(scene)).map(({ group }) => group)])
  const replicas = await (await openAdmin(scene.cluster.directory, log)).replicas()
  const askAll = async (): Promise<void> => {
    for (const group of groups) {
      for (const replica of replicas) {
        if (groups.has(group) && (await replica.backup(`/bases/${group}`, { method: 'POST' })).status === 204)
          groups.delete(group)
      }
    }
  }
  try {
    await askAll()
    if (groups.size > 0) await sleep(refusesMs).then(askAll)
  } finally {
    for (const replica of replicas) replica.close()
  }
  await sleep(500)
}

/** Compares the plans of both ways, and then restores with `--fast`. @returns what the command has printed. */
export async function restoreFast(
  scene: Scene,
  step: Interruption & Speed,
  sources: readonly string[],
  options: readonly string[],
): Promise<string> {
  const { cluster, fastRestores, kept } = scene
  const words = ['restore', ...sources, ...options]
  const dryRun = async (...more: string[]): Promise<Outcome> => {
    const folders = [cluster.directory, ...sources.filter((source) => !/^\d+$/.test(source))]
    const before = folders.flatMap(contentsOf)
    const outcome = await cluster.command<Outcome>(...words, '--dry-run', ...more)
    assert.deepEqual(differing(before, folders.flatMap(contentsOf)), [], 'a dry run changes files')
    return outcome
  }
  const [replayed, fast] = [await dryRun(), await dryRun('--fast')]
  assert.deepEqual(basesOf(replayed), [], 'a restore without --fast trusts a base')
  assert.ok(Array.isArray(replayed.logs) && replayed.logs.length > 0, 'a dry run names no log')
  assert.deepEqual(fast.logs, replayed.logs, 'the logs with and without --fast')
  const usable = basesOf(fast)
  const victim = step.altered === undefined ? undefined : usable[scene.next() % usable.length]
  const putBack = victim && alter(victim, step.altered!)
  if (victim !== undefined)
    assert.deepEqual((await dryRun('--fast')).logs, replayed.logs, 'the logs after a base was altered')
  const { result, text } = await cluster.run<Outcome>(step, ...words, '--fast')
  putBack?.()
  const used = basesOf(result)
  assert.ok(!used.some(({ name }) => name === victim?.name), 'a restore uses an altered base')
  if (victim === undefined) assert.deepEqual(used, usable, 'the bases of a restore and of its dry run')
  if (used.length === 0) assert.match(text, /replays everything/, 'a restore does not say that it has no base')
  else assert.match(text, /Keep .* lacks a part of the history/, 'a restore does not say that its source must stay')
  kept.isCopyingHistory = used.length > 0
  fastRestores.all++
  if (usable.length > 0) fastRestores.withBase++
  if (victim !== undefined) fastRestores.altered++
  return text
}

/** The operator does as a fast restore has said, and leaves its source and the nodes alone until the copy is whole. */
export async function untilHistoryIsWhole({ cluster, kept }: Scene): Promise<void> {
  if (!kept.isCopyingHistory) return
  await eventually(async () => {
    const missing = (await cluster.findings()).filter(({ code }) => code === 'history-missing')
    assert.deepEqual(missing, [], 'the history stays missing')
  }, copyMsMax)
  kept.isCopyingHistory = false
}

const basesOf = ({ plan }: Outcome): Base[] => plan?.logs.flatMap(({ base }) => base ?? []) ?? []

/** A command that reads a stopped node takes its lock, which holds no data. */
function contentsOf(folder: string): string[] {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  return names
    .filter((name) => !name.includes('data/lock/'))
    .map((name) => {
      const path = join(folder, name)
      return statSync(path).isFile() ? `${path} ${hash('sha1', readFileSync(path))}` : path
    })
}

const differing = (a: readonly string[], b: readonly string[]): string[] => [
  ...a.filter((each) => !b.includes(each)),
  ...b.filter((each) => !a.includes(each)),
]

/** @returns a function that puts the true base back. */
function alter({ name, signers }: Base, how: Alteration): () => void {
  const path = resolve(name)
  const original = readFileSync(path)
  const start = 4 + original.readUInt32BE(0)
  let { statement, signatures } = decode(signedBase, plainBytes(original.subarray(4, start)))
  let stream = plainBytes(original.subarray(start))
  if (how === 'bit') stream = flipped(stream, Math.floor(stream.length / 2))
  else if (how === 'pair') {
    stream = flipped(stream, stream.length - 1)
    const digest = plainBytes(hash('sha256', stream, 'buffer'))
    statement = encode(baseStatement, { ...decode(baseStatement, statement), digest })
  } else {
    const own = signatures.find(({ peerId }) => toHex(peerId) === signers[0])!
    // One signature is the quorum of a lone node, and a repeated one counts once.
    signatures = signers.length > 1 ? [own, own] : [{ ...own, signature: flipped(own.signature, 0) }]
  }
  const [length, header] = [Buffer.alloc(4), encode(signedBase, { statement, signatures })]
  length.writeUInt32BE(header.length)
  // Other backups may have links to the same file.
  const write = (bytes: Uint8Array): void => (rmSync(path), writeFileSync(path, bytes))
  write(Buffer.concat([length, header, stream]))
  return () => write(original)
}

export const flipped = (bytes: Uint8Array, at: number): Uint8Array => bytes.with(at, bytes[at]! ^ 1)
