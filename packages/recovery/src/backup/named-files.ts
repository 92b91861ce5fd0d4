/**
 * Decides which named files belong to a backup, and loads the modules of its state machines.
 *
 * Invariant: a module is code, so it is run or given to a node only if the operators of the expected cluster have signed its
 * hash. That is decided from the key events alone, because the audit already needs the module.
 */
import { hash as digestOf } from 'node:crypto'
import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  filesOf,
  filesOfCircuit,
  folderSource,
  findFiles,
  writeFiles,
  type NamedFile,
  type FoundFile,
  type FileSource,
} from '@cipherlog/cluster/named-files'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError, equalBytes, errorCode, fromHex } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import type { StateMachine } from '@cipherlog/machine'
import { checkEventSignatures, decodeKeyEvent, openGenesis, type OperatorSet } from '@cipherlog/registry'
import { loadMachine, type Backup } from '@cipherlog/server'
import { loggedChanges } from '@cipherlog/storage'
import { ownMachines } from './own-machines.ts'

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

/** @param filesLacking - the users of the files that no source has. @throws CipherlogError `ERR_FILE` unless it is empty. */
export function requireNamedFiles(folder: string, filesLacking: readonly string[]): void {
  if (filesLacking.length === 0) return
  const message = `The backup in ${shown(folder)} was written, but it lacks the file of ${filesLacking.join(' and ')}, because no node has offered it. For a state machine, set CIPHERLOG_MACHINES_DIR to the folder of its module. For a circuit, run \`cipherlog ceremony register\` or \`cipherlog circuits register\` with its file. Then back up again.`
  throw new CipherlogError('ERR_FILE', message, { details: { folder, filesLacking } })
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
