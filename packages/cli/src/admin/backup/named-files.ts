/**
 * The files that a log names by their SHA-256, and that no trail holds: those of ceremonies and circuits, and the modules
 * of applications' state machines. A backup has them as `ceremonies/HASH`, and as `machines/HASH.mts` or `.mjs`.
 *
 * Invariant: a module is code, so it is run or given to a node only if the operators of the expected cluster have signed its
 * hash. That is decided from the key events alone, because the audit already needs the module.
 */
import { hash as digestOf } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { equalBytes, errorCode, fromHex, toHex } from '@cipherlog/core'
import type { Circuit, KeyOperation, NamespaceDefinition } from '@cipherlog/format'
import type { StateMachine } from '@cipherlog/machine'
import { checkEventSignatures, decodeKeyEvent, openGenesis, type OperatorSet } from '@cipherlog/registry'
import { loadMachine, namedFileBytesMax, type Backup } from '@cipherlog/server'
import { BackupFolder } from '@cipherlog/server/backup-folder'
import { loggedChanges } from '@cipherlog/storage'
import { setUnlessSet } from '../cluster/node-files.ts'
import { unlessMissing } from '../../files.ts'
import { ownMachines } from './own-machines.ts'

export interface NamedFile {
  readonly kind: 'ceremonies' | 'machines'
  /** In hex. */
  readonly hash: string
  /** The user of the file, such as `the circuit limit`. */
  readonly user: string
}

export interface FoundFile {
  /** Relative to a backup. */
  readonly path: string
  readonly bytes: Uint8Array
}

/** Returns what it has under a path of a backup. The content is not trusted. */
export type FileSource = (path: string) => Promise<Uint8Array | undefined>

type Trails = Pick<Backup, 'signedGenesis' | 'trail' | 'olderTrails'> & {
  /** The signed key events in order. They spare the search of the trails. */
  readonly events?: readonly Uint8Array[]
}

async function* eventsOf({ events, olderTrails, trail }: Trails): AsyncGenerator<Uint8Array> {
  if (events !== undefined) return yield* events
  for (const each of [...olderTrails.map(({ path }) => path), trail])
    for (const { signed } of (await loggedChanges(each, 0, { erasures: false })).keyEvents) yield signed
}

/** @param cluster - the id that the caller trusts. @returns nothing for a backup of another cluster. */
async function namedFiles(backup: Trails, cluster: Uint8Array): Promise<NamedFile[]> {
  const { genesis, cluster: found } = openGenesis(backup.signedGenesis)
  if (!equalBytes(found, cluster)) return []
  const files = genesis.circuits.flatMap(filesOfCircuit)
  let operators: Pick<OperatorSet, 'quorum' | 'recovery'> = { quorum: genesis.operators, recovery: genesis.recovery }
  let previous = cluster
  try {
    for await (const signed of eventsOf(backup)) {
      const opened = decodeKeyEvent(signed)
      const { operation } = opened.event
      if (!equalBytes(opened.event.previous, previous)) continue
      previous = opened.digest
      const named = filesOf(operation)
      if (named.length > 0 || operation.type === 'setOperators') checkEventSignatures(opened, operators)
      files.push(...named)
      if (operation.type !== 'setOperators') continue
      operators = { quorum: operation.operators, recovery: operation.recovery ?? operators.recovery }
    }
  } catch (error) {
    // Nothing after a damaged or forged event counts. The audit reports the fault, with its position.
    if (errorCode(error) === undefined && (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
  }
  return [...new Map(files.map((file) => [file.hash, file])).values()]
}

export function filesOf(operation: KeyOperation): NamedFile[] {
  if (operation.type === 'setRules') return (operation.circuits ?? []).flatMap(filesOfCircuit)
  return operation.type === 'createNamespace' ? filesOfNamespace(operation) : []
}

export function filesOfNamespace({
  machine,
  application,
}: Pick<NamespaceDefinition, 'machine' | 'application'>): NamedFile[] {
  return application ? [{ kind: 'machines', hash: toHex(application.code), user: `the state machine ${machine}` }] : []
}

export function filesOfCircuit({ id, ceremony, rule }: Circuit): NamedFile[] {
  return [ceremony, rule?.file].flatMap((hash): NamedFile[] =>
    hash === undefined ? [] : [{ kind: 'ceremonies', hash: toHex(hash), user: `the circuit ${id}` }],
  )
}

/** A backup, or the data directory of a node. */
export const folderSource =
  (folder: string): FileSource =>
  async (path) => {
    const size = await stat(join(folder, path)).then(
      (found) => (found.isFile() ? found.size : Infinity),
      (error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return Infinity
        throw error
      },
    )
    return size > namedFileBytesMax ? undefined : unlessMissing(readFile(join(folder, path)))
  }

/** The paths that a file can have in a backup. */
export const pathsOf = ({ kind, hash }: NamedFile): string[] =>
  kind === 'machines' ? [`${kind}/${hash}.mts`, `${kind}/${hash}.mjs`] : [`${kind}/${hash}`]

/** The first copy that has the right hash. */
async function findFile(file: NamedFile, sources: readonly FileSource[]): Promise<FoundFile | undefined> {
  for (const source of sources) {
    for (const path of pathsOf(file)) {
      const bytes = await source(path)
      if (bytes !== undefined && digestOf('sha256', bytes) === file.hash) return { path, bytes }
    }
  }
  return undefined
}

/** Searches for each file. @returns also the users of those that no source has. */
export async function findFiles(
  files: readonly NamedFile[],
  sources: readonly FileSource[],
): Promise<{ readonly found: FoundFile[]; readonly lacking: string[] }> {
  const found: FoundFile[] = []
  const lacking = new Set<string>()
  for (const file of files) {
    const copy = await findFile(file, sources)
    if (copy === undefined) lacking.add(file.user)
    else found.push(copy)
  }
  return { found, lacking: [...lacking] }
}

/** Adds the files to a new backup. @returns the users of those that no source has. */
export async function addNamedFiles(
  backup: Trails,
  cluster: Uint8Array,
  sources: readonly FileSource[],
): Promise<string[]> {
  const { found, lacking } = await findFiles(await namedFiles(backup, cluster), sources)
  await writeFiles(dirname(backup.trail), found)
  return lacking
}

/** The modules of a backup that its log names. */
async function modulesOf(backup: Trails, cluster: Uint8Array): Promise<FoundFile[]> {
  const folder = dirname(backup.trail)
  if ((await unlessMissing(stat(join(folder, 'machines')))) === undefined) return []
  const modules = (await namedFiles(backup, cluster)).filter(({ kind }) => kind === 'machines')
  return (await findFiles(modules, [folderSource(folder)])).found
}

/**
 * The machines with which a backup is replayed: those of this host, and the backup's own.
 * @throws CipherlogError `ERR_MACHINE_INVALID`
 */
export async function machinesOf(backup: Trails, cluster: Uint8Array): Promise<StateMachine[]> {
  return withModules(await modulesOf(backup, cluster), dirname(backup.trail))
}

/** The modules that any of these trails name. */
export async function modulesNamedBy(
  trails: readonly Trails[],
  cluster: Uint8Array,
  sources: readonly FileSource[],
): Promise<FoundFile[]> {
  const named = (await Promise.all(trails.map((each) => namedFiles(each, cluster)))).flat()
  const modules = new Map(named.flatMap((file) => (file.kind === 'machines' ? [[file.hash, file]] : [])))
  return (await findFiles([...modules.values()], sources)).found
}

/** The machines of this host, and modules whose files are in a folder. */
export async function withModules(modules: readonly FoundFile[], folder: string): Promise<StateMachine[]> {
  const machines = await ownMachines()
  for (const { path, bytes } of modules) {
    const code = fromHex(digestOf('sha256', bytes))
    if (machines.some((machine) => equalBytes(machine.code!, code))) continue
    machines.push(await loadMachine(join(folder, path), { code }))
  }
  return machines
}

/** Writes files below the folder of a backup or a node. */
export async function writeFiles(folder: string, files: readonly FoundFile[]): Promise<void> {
  const writer = new BackupFolder(folder)
  for (const { path, bytes } of files) await writer.write(path, [bytes])
  await writer.end()
}

/** Puts modules beside the settings of a new node, which then starts without `CIPHERLOG_MACHINES_DIR`. */
export async function giveModules(nodeFolder: string, modules: readonly FoundFile[]): Promise<void> {
  if (modules.length === 0) return
  await writeFiles(nodeFolder, modules)
  await setUnlessSet(join(nodeFolder, 'node.toml'), { machines_dir: 'machines' })
}
