/**
 * The program of a release as it would run today: unpacked as npm does it, below a `node_modules`.
 *
 * Libraries are no part of it. An installation of that release gets the newest ones that its `package.json` allows, so
 * it may use those of this checkout as long as they are allowed too; if one is not, npm installs what is.
 */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readFile, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as app from '@cipherlog/app'
import type * as cluster from '@cipherlog/cluster'
import type * as client from '@cipherlog/client'
import type * as operator from '@cipherlog/operator'
import { obtainPackage } from './packages.ts'
import type { Release } from './releases.ts'

const libraries = join(import.meta.dirname, '../../node_modules')

export interface ReleasedSoftware {
  /** For a process that becomes a node of this release, instead of one of the present version. */
  readonly startWith: readonly string[]
  /** Its modules; what they export has the types of the present version as far as that keeps its promises. */
  readonly client: typeof client
  readonly operator: typeof operator
  readonly cluster: typeof cluster
  readonly loadApp: () => Promise<typeof app>
  /** The script of its command `cipherlog`. */
  readonly command: string
}

/** Unpacks the program of a release into a folder. */
export async function unpackSoftware(release: Release, to: string): Promise<ReleasedSoftware> {
  return unpackPackage(await obtainPackage(release), to)
}

/** Unpacks a tarball of the package `cipherlog` into a folder. */
export async function unpackPackage(tarball: string, to: string): Promise<ReleasedSoftware> {
  const root = join(to, 'node_modules/cipherlog')
  await mkdir(root, { recursive: true })
  execFileSync('tar', ['-xzf', tarball, '--strip-components=1', '-C', root])
  const { dependencies } = await readManifest(root)
  const found = await Promise.all(
    Object.entries(dependencies).map(async ([name, range]) => {
      const folder = join(libraries, name)
      return existsSync(folder) && allows(range, (await readManifest(folder)).version)
    }),
  )
  if (found.every(Boolean)) {
    for (const name of Object.keys(dependencies)) {
      const link = join(to, 'node_modules', name)
      await mkdir(dirname(link), { recursive: true })
      await symlink(join(libraries, name), link)
    }
  } else {
    execFileSync('npm', ['install', '--prefix', to, '--no-audit', '--no-fund', '--omit=peer', tarball], {
      stdio: 'pipe',
    })
  }
  const { bin, exports } = await readManifest(root)
  const load = async <T>(entry: string): Promise<T> =>
    (await import(/* @vite-ignore */ pathToFileURL(join(root, exports[entry]!.default)).href)) as T
  return {
    // The words that follow start a node of the present version: all before `run` are dropped.
    startWith: [
      'sh',
      '-c',
      'program=$1; until [ "$1" = run ]; do shift; done; exec "$0" "$program" "$@"',
      process.execPath,
      join(root, bin['cipherlog-node']!),
    ],
    command: join(root, bin['cipherlog']!),
    client: await load('.'),
    operator: await load('./operator'),
    cluster: await load('./cluster'),
    loadApp: () => load('./app'),
  }
}

interface Manifest {
  readonly version: string
  readonly dependencies: Readonly<Record<string, string>>
  readonly bin: Readonly<Record<string, string>>
  readonly exports: Readonly<Record<string, { readonly default: string }>>
}

async function readManifest(folder: string): Promise<Manifest> {
  return JSON.parse(await readFile(join(folder, 'package.json'), 'utf8')) as Manifest
}

/** Whether a range allows a version, by the rules of npm. It knows `1.2.3`, `^1.2.3`, and bounds such as `>=1.4.0 <2`. */
export function allows(range: string, version: string): boolean {
  const is = version.split('.').map(Number)
  return range.split(' ').every((condition) => {
    const [, operator, number] = /^(\^|>=|<)([\d.]+)$/.exec(condition) ?? []
    if (number === undefined) return condition === version
    const bound = number.split('.').map(Number)
    const differs = bound.findIndex((part, at) => part !== is[at])
    const isBelow = differs !== -1 && is[differs]! < bound[differs]!
    if (operator === '<') return isBelow
    return !isBelow && (operator === '>=' || differs === -1 || differs > bound.findIndex((part) => part > 0))
  })
}
