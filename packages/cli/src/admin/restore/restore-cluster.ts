/**
 * Restores a cluster from a backup as its next generation (docs/operating/restore.md). It audits the
 * backup, rebuilds its state, lets the operators sign a group start, and creates new nodes with keys that have
 * signed nothing. It repeats the erasures and revocations that came after the backup before the nodes get their addresses.
 *
 * Files of the old nodes are moved away and never used again, because their keys may have signed data that the backup
 * lacks.
 */
import { copyFile, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { AuditProgress, RebuiltGroup } from '@cipherlog/audit'
import type { RescuePlan } from '@cipherlog/audit/rescue'
import { rescue as rescueCodec, type Rescue } from '@cipherlog/format/rescue'
import { ReplayStore, type Tables } from '@cipherlog/audit/store'
import { openKeyringFile } from '@cipherlog/client'
import { CipherlogError, encode, plainBytes, fromHex, toHex } from '@cipherlog/core'
import { roles, type KeyQuorum, type NodeKeys } from '@cipherlog/format'
import { Ledger, takeRootRegistry, type LedgerOptions, type State, type StateMachine } from '@cipherlog/machine'
import {
  buildGroupStart,
  majorityOf,
  possessionOf,
  signersOf,
  signGroupStart,
  type OpenedGroupStart,
  type OperatorSigner,
} from '@cipherlog/registry'
import {
  cosignerMemberOf,
  freePorts,
  generateNodeKeys,
  openBackup,
  portProblem,
  writeRestoredData,
  type Backup,
  type RestoredGroup,
} from '@cipherlog/server'
import { withScratchTables } from '@cipherlog/storage'
import { rebuildCompleted } from '../backup/completed-backup.ts'
import { openedBackupAt } from '../backup/decrypted-backup.ts'
import { restoredAmong } from '../backup/kept-backups.ts'
import {
  findFiles,
  folderSource,
  filesOfCircuit,
  giveModules,
  modulesOf,
  writeFiles,
  type FoundFile,
} from '../backup/named-files.ts'
import { policyOf, rebuildBackup } from '../backup/rebuild-backup.ts'
import { endpointsOn, type Endpoint } from '../cluster/create-cluster.ts'
import { stopRunning } from '../cluster/processes/pid-file.ts'
import { readManifest, requireOrdinary } from '../backup/backup-folder.ts'
import { writeRescued } from '../rescue/write-rescued.ts'
import { originOfTrail, type EndOf } from './changes-since.ts'
import { chooseGeneration, recordGeneration } from './generation.ts'
import { lostChanges, type LostChanges, type SearchOptions } from './lost-changes.ts'
import { carrySettings, type CarriedSettings } from './node-settings.ts'
import { recordRepeated } from './repeated-erasures.ts'
import { lostEvents } from './revocations/lost-events.ts'
import { repeatEvents, type Outcome, type Revocations } from './revocations/repeat.ts'
import { fitting, formatErasures, roomBeside } from './erasure-list.ts'
import {
  clusterFiles,
  finishedBackup,
  hostDirectory,
  isRestoreScratch,
  listNodes,
  nodeFiles,
  type NodeFiles,
} from '../cluster/layout.ts'
import { apiUrl, peersAddress, writeEndpoints, writeHostFolder, writeNodeFiles } from '../cluster/node-files.ts'
import type { Profile } from '@cipherlog/client/profile'
import { readTrustPolicy, unlessMissing } from '../../files.ts'
import { rootOfBatch } from '@cipherlog/merkle/batch'

export interface RestoreOptions extends SearchOptions {
  /** Folder of the backup. */
  readonly backup: string
  /** Replicas of the new generation. */
  readonly nodes: number
  /** Hosts of the replicas, one for each, if they are not to run here; as in `createCluster`. */
  readonly hosts?: readonly string[]
  readonly basePort?: number
  readonly passphrase: string
  readonly onProgress: (progress: AuditProgress) => void
  /** Default: as `chooseGeneration` decides. */
  readonly generation?: number | undefined
  /** Only names the lost revocations, and does not repeat them. */
  readonly skipRevocations?: boolean | undefined
  readonly onStep?: (step: string) => void
  /** Leaves out what was written after this time, in milliseconds. */
  readonly until?: number | undefined
  /**
   * Gets the plan if the logs must be finished first. Nothing has changed yet, so it may throw.
   * @param accepted - the gaps that the backup was made with.
   */
  readonly onPlan?: (plan: RescuePlan, accepted: readonly string[]) => void
  readonly warn?: (sentence: string) => void
}

export interface Restored extends Outcome, Pick<LostChanges, 'mayHaveReturned' | 'searchedUntil' | 'partlyErased'> {
  readonly generation: number
  /** The settings on the log that were changed after the backup. */
  readonly settings: Revocations
  /** Number of leaves in the backup. */
  readonly treeSize: number
  readonly endpoints: readonly string[]
  /** New location of the old nodes' files, if there were any. */
  readonly setAside: string | undefined
  /** New location of this client's old memory, if it had one. */
  readonly memorySetAside: string | undefined
  /** The logs as the restore has finished them, if they differ from the backup. New replicas begin with them. */
  readonly keptBackup: string | undefined
  /** Number of names and subjects that were erased after the backup, and stay erased. */
  readonly erased: number
  /** What the operator must still do about the settings of the nodes. */
  readonly nodeWarnings: readonly string[]
  /** The circuits whose files were not found. */
  readonly filesLacking: readonly string[]
  /** File with erasures that a group start has no room for, so that their contents are back. */
  readonly erasures: string | undefined
}

/** The operators who sign the restore. @throws CipherlogError `ERR_KEY_MISSING` if too few of their keys are here. */
export function operatorsOfBackup(operators: KeyQuorum, keys: readonly OperatorSigner[]): readonly OperatorSigner[] {
  const signers = signersOf(operators, keys)
  if (signers.length >= operators.threshold) return signers
  const message = `${operators.threshold} of those who were operators at the time of the backup must sign, and this keyring has the keys of ${signers.length}. Bring their keys together with \`cipherlog kit recover A.kit B.kit\`. If operators have changed since, restore a newer backup, or use the keyring from that time.`
  throw new CipherlogError('ERR_KEY_MISSING', message)
}

/**
 * Restores the cluster of a profile.
 * @throws CipherlogError `ERR_BACKUP_*`, `ERR_AUDIT_INVALID` if the backup does not verify, `ERR_KEY_MISSING` without
 * enough operator keys in the keyring, `ERR_PASSPHRASE`.
 */
export async function restoreCluster(profile: Profile, options: RestoreOptions): Promise<Restored> {
  // A restore that was killed may have left its nodes running.
  for (const name of await readdir(profile.directory)) {
    if (!isRestoreScratch(name)) continue
    for (const node of await listNodes(join(profile.directory, name))) await stopRunning(node)
    await rm(join(profile.directory, name), { recursive: true })
  }
  const scratch = await mkdtemp(join(profile.directory, 'restoring-'))
  try {
    return await withScratchTables((tables) => restoreWith(profile, options, scratch, tables), scratch)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

async function restoreWith(
  profile: Profile,
  options: RestoreOptions,
  scratch: string,
  tables: Tables,
): Promise<Restored> {
  const trustPolicy = await readTrustPolicy(profile.trustPolicyFile)
  const keyring = await openKeyringFile(profile.keyringFile, {
    passphrase: options.passphrase,
    token: profile.token,
  })
  const sources = [
    ...[...(options.erasures ?? []), ...(options.newerBackups ?? [])],
    ...(await listNodes(profile.directory)).map((node) => node.dataDirectory),
  ]
  const { folder: finished, rescue, laterEvents = [] } = await finishLogs(profile, options, scratch)
  const { state, report, policyChain, backup, groups, machines } = await rebuildCompleted(await openBackup(finished), {
    rescue,
    name: options.backup,
    onProgress: options.onProgress,
    scratch,
    tables,
    // Witnesses sign later than replicas, and a restore takes everything that the backup has.
    trustPolicy: { ...trustPolicy, witnessesRequired: 0 },
    sources,
  })
  const old = await Ledger.open(state, ledgerOptions(machines))
  if (old === undefined) throw new CipherlogError('ERR_AUDIT_INVALID', 'The backup holds no log.')
  const { registry } = old
  const signers = operatorsOfBackup(registry.operators, keyring.operators(registry.cluster))
  const lost = await lostChanges(
    profile.directory,
    await endsOf(backup, old, groups, rescue),
    old,
    options,
    rescue && finished,
  )
  const { first, rest } = fitting(
    lost.erasures,
    roomBeside(policyChain) - (rescue ? encode(rescueCodec, rescue).length : 0),
  )
  const { ended, generation } = await chooseGeneration(profile, {
    newestFound: lost.generation,
    wanted: options.generation,
  })
  const keys = Array.from({ length: options.nodes }, () => generateNodeKeys())
  const startBytes = buildGroupStart({
    log: {
      cluster: registry.cluster,
      group: old.group,
      generation: old.generation,
      origin: old.origin,
      operatorSetVersion: registry.operatorSetVersion,
    },
    generation,
    end: { treeSize: old.treeSize, rootHash: fromHex(report.rootHash!) },
    registryHead: registry.head,
    cosigners: { members: keys.map(cosignerMemberOf), quorum: majorityOf(keys.length) },
    possessions: keys.map(({ answer }, i) => [i, possessionOf(answer, roles.answer, registry.cluster)]),
    startedAt: Math.max(Date.now(), old.logTime, ...groups.map(({ logTime }) => logTime)),
    groups,
    erasures: first,
    rescue,
  })
  const { ledger, leaf, closed } = await Ledger.startGeneration(
    state,
    signGroupStart(startBytes, signers),
    policyChain,
    ledgerOptions(machines),
  )
  const begun = await beginGroups(ledger, state, groups, machines)
  await deleteOutOfRange(ledger, state)
  const erasures = rest.length > 0 ? join(profile.directory, `erased-after-backup.${ended}`) : undefined
  if (erasures !== undefined) await writeFile(erasures, formatErasures(rest))
  // Nobody knows whether the operator repeats the rest, so a later restore has to repeat all.
  await recordRepeated(profile.directory, ledger.generation, rest.length > 0 ? [] : lost.erasures)
  const olderTrails = [...backup.olderTrails, { generation: old.generation, path: backup.trail }]
  const staged = await stageNodes(profile, keys, scratch)
  const modules = await modulesOf(backup, registry.cluster)
  // Backups of earlier versions lack these files, and old nodes may still have them.
  const { found: ceremonies, lacking: filesLacking } = await findFiles(
    registry.circuits.flatMap(filesOfCircuit),
    [options.backup, ...sources.flatMap((source) => [source, join(source, 'data')])].map(folderSource),
  )
  for (const [i, { peerId }] of keys.entries()) {
    await writeRestoredData({
      dataDir: staged[i]!.dataDirectory,
      cluster: registry.cluster,
      peerId,
      started: { state, leaf, closed },
      olderTrails,
      groups: begun,
      groupTrails: backup.groupTrails,
    })
    await writeFiles(staged[i]!.dataDirectory, ceremonies)
    await giveModules(staged[i]!.directory, modules)
  }
  const leftOut = laterEvents.map((signed) => ({ signed, position: { origin: old.origin, leaf: old.treeSize } }))
  const outcome = await repeatEvents(lostEvents(registry, [...lost.events, ...leftOut]), staged, {
    registry,
    keyring,
    skipsRevocations: options.skipRevocations === true,
    onStart: () => options.onStep?.('Repeating the revocations and settings …'),
  })
  await recordGeneration(profile.directory, generation)
  const keptBackup = finished === options.backup ? undefined : finishedBackup(profile.directory, generation)
  await rm(finishedBackup(profile.directory, generation), { recursive: true, force: true })
  if (keptBackup !== undefined) await rename(finished, keptBackup)
  const setAside = await moveAside(nodesOf(profile), ended)
  const { hosts } = options
  // Folders of an earlier generation that were not moved to their hosts yet.
  if (hosts !== undefined) await moveAside(join(profile.directory, 'hosts'), ended)
  const ports =
    hosts === undefined
      ? await choosePorts(profile.endpoints, keys.length)
      : endpointsOn(hosts, options.basePort ?? portOf(profile))
  const folders = staged.map(({ number }) =>
    hosts === undefined ? nodeFiles(profile.directory, number).directory : hostDirectory(profile.directory, number),
  )
  const carried = await carrySettings(profile.directory, folders, hosts === undefined)
  const endpoints = await writeNodes(profile.directory, keys, ports, hosts !== undefined, carried.settings)
  for (const [i, { directory }] of staged.entries()) {
    const folder = folders[i]!
    for (const name of await readdir(directory)) {
      if (name === 'data' || name.endsWith('.used')) await rename(join(directory, name), join(folder, name))
    }
    await giveModules(folder, modules)
  }
  await writeEndpoints(profile, endpoints)
  // The restore accepts the loss of everything after the backup, so this client must not stop because it saw more.
  const memorySetAside = await moveAside(profile.memoryFile, ended)
  const erased = first.names.length + first.subjects.length
  return {
    generation: ledger.generation,
    treeSize: report.treeSize,
    endpoints,
    setAside,
    memorySetAside,
    keptBackup,
    erased,
    erasures,
    filesLacking,
    nodeWarnings: carried.warnings,
    ...outcome,
    mayHaveReturned: lost.mayHaveReturned,
    partlyErased: lost.partlyErased,
    searchedUntil: lost.searchedUntil,
  }
}

/**
 * Writes the data directory of one more replica of a restored cluster. Its log continues from the backup's state, which
 * no entry holds.
 * @param start - the group start of the current generation. It must continue from this backup, which is checked.
 * @returns the modules that the replica needs.
 * @throws CipherlogError `ERR_BACKUP_*`, `ERR_AUDIT_INVALID`, `ERR_DATA_DIR_USED`, `ERR_VERIFY_GROUP_START` if it is
 *   another backup.
 */
export async function writeJoinerData(
  start: OpenedGroupStart,
  options: { readonly backup: string; readonly peerId: Uint8Array; readonly dataDir: string },
): Promise<FoundFile[]> {
  const { cluster, rescue } = start.start
  // The backup may be valid and still be another one. The group start identifies the right one.
  const name = await openedBackupAt(await restoredAmong(options.backup, start.start))
  if ((await readManifest(name))?.followed !== undefined)
    await requireOrdinary(
      name,
      `Name the folder backup.${start.start.generation}, which the restore has left in its cluster directory.`,
    )
  const backup = await openBackup(name)
  return withScratchTables(async (tables) => {
    const { state, policyChain, machines } = await rebuildBackup(new ReplayStore(tables), backup, {
      name,
      trustPolicy: policyOf(cluster),
      rescue,
    })
    const old = await Ledger.open(state, ledgerOptions(machines))
    if (old === undefined) throw new CipherlogError('ERR_AUDIT_INVALID', 'The backup holds no log.')
    const olderTrails = [...backup.olderTrails, { generation: old.generation, path: backup.trail }]
    const started = await Ledger.startGeneration(state, start.signed, policyChain, ledgerOptions(machines))
    await deleteOutOfRange(started.ledger, state)
    const { peerId, dataDir } = options
    await writeRestoredData({ dataDir, cluster, peerId, started: { state, ...started }, olderTrails })
    return modulesOf(backup, cluster)
  })
}

/** Runs a rescue if the logs of the backup do not end together, or must end earlier. @returns the folder to restore. */
async function finishLogs(
  { directory }: Profile,
  { backup, until, onProgress, onPlan, warn = () => {} }: RestoreOptions,
  scratch: string,
): Promise<{ readonly folder: string } & Partial<RescuePlan>> {
  const { rescued, followed, logs = [], time } = (await readManifest(backup)) ?? {}
  const isHeld = (origin: string, held: number) =>
    logs.some((log) => log.origin === origin && log.rescued?.held === held)
  if ((until ?? rescued ?? followed) === undefined) return { folder: backup }
  await openBackup(backup)
  if (until !== undefined && until < (followed?.keptSince ?? 0)) {
    warn(
      `The backup has replaced values and wraps only since ${new Date(followed!.keptSince).toISOString()}. If the restore needs older ones, it fails.`,
    )
  }
  const folder = join(scratch, 'finished')
  const signedGenesis = plainBytes(await readFile(join(directory, clusterFiles.genesis)))
  const sources = [{ name: 'the backup', folder: backup, isNode: false }]
  // The backup point of many logs, and the end of a survivor, can be older than the copy.
  const isCurrent =
    followed !== undefined || (rescued === undefined && logs.every((log) => !log.folder.startsWith('groups/')))
  const completeUntil = isCurrent ? time : undefined
  const { plan } = await writeRescued(folder, { sources, signedGenesis, until, completeUntil, onProgress, warn })
  // An operator who has accepted gaps is not asked again, although they may now be described in other words.
  onPlan?.(plan, rescued?.gaps.length && plan.logs.every(({ origin, held }) => isHeld(origin, held)) ? plan.gaps : [])
  return { folder, ...plan }
}

/** Logs that have ended before the backup have nothing newer. An earlier restore has listed what was lost at their ends. */
async function endsOf(
  backup: Backup,
  { origin, treeSize }: Ledger,
  groups: readonly RebuiltGroup[],
  rescue: Rescue | undefined,
): Promise<EndOf> {
  const ends = new Map([[origin, treeSize]])
  const serving = new Map(groups.map(({ group, end }) => [toHex(group), end.treeSize]))
  for (const { group, path } of backup.groupTrails) {
    ends.set(await originOfTrail(path), serving.get(group) ?? Infinity)
  }
  for (const { path } of backup.olderTrails) ends.set(await originOfTrail(path), Infinity)
  for (const tail of rescue?.logs ?? []) if (ends.get(tail.origin) !== Infinity) ends.set(tail.origin, tail.held)
  return (each) => ends.get(each) ?? 0
}

/** Deletes the data that the root log held before it handed them over to groups. */
async function deleteOutOfRange(ledger: Ledger, state: State): Promise<void> {
  for await (const key of ledger.outOfRangeKeys()) state.delete(key)
}

const nodesOf = ({ directory }: Profile): string => join(directory, 'nodes')

/**
 * Renames a file or folder of a generation that has ended. @returns its new name; undefined if there is nothing at
 * `path`
 */
async function moveAside(path: string, generation: number): Promise<string | undefined> {
  const aside = `${path}.${generation}`
  return unlessMissing(rename(path, aside).then(() => aside))
}

/** The APIs get their old ports, so that every client finds the cluster again. If one is taken, another is chosen. */
async function choosePorts(endpoints: readonly string[], count: number): Promise<{ api: number; peers: number }[]> {
  const before: number[] = []
  for (const endpoint of endpoints.slice(0, count)) {
    const port = Number(new URL(endpoint).port)
    if (endpoint === apiUrl(port) && (await portProblem(port)) === undefined) before.push(port)
  }
  const others = (await freePorts(2 * count)).filter((port) => !before.includes(port))
  const ports = [...before, ...others]
  return Array.from({ length: count }, (_, i) => ({ api: ports[i]!, peers: ports[count + i]! }))
}

/** The port at which clients look for the cluster. */
const portOf = ({ endpoints }: Profile): number | undefined => Number(new URL(endpoints[0]!).port) || undefined

/** Writes the files of the new nodes into a scratch folder, with ports at which no client looks for the cluster. */
async function stageNodes(profile: Profile, keys: readonly NodeKeys[], scratch: string): Promise<NodeFiles[]> {
  const known = profile.endpoints.map((endpoint) => Number(new URL(endpoint).port))
  const free = (await freePorts(2 * keys.length + known.length)).filter((port) => !known.includes(port))
  const ports = keys.map((_, i) => ({ api: free[2 * i]!, peers: free[2 * i + 1]! }))
  await copyFile(join(profile.directory, clusterFiles.genesis), join(scratch, clusterFiles.genesis))
  await writeNodes(scratch, keys, ports, false)
  return listNodes(scratch)
}

async function writeNodes(
  directory: string,
  keys: readonly NodeKeys[],
  ports: readonly Endpoint[],
  elsewhere: boolean,
  settings: CarriedSettings['settings'] = [],
): Promise<string[]> {
  const plans = keys.map((own, i) => ({ keys: own, ...ports[i]! }))
  const genesis = await readFile(join(directory, clusterFiles.genesis))
  for (const [i, plan] of plans.entries()) {
    const others = plans
      .filter((other) => other !== plan)
      .map((other) => ({
        peerId: toHex(other.keys.peerId),
        peers: peersAddress(other.peers, other.host),
        api: apiUrl(other.api, other.host),
      }))
    const node = { ...plan, others, join: false, settings: settings[i] }
    if (elsewhere) await writeHostFolder(hostDirectory(directory, i + 1), node, genesis)
    else await writeNodeFiles(directory, i + 1, node)
  }
  return plans.map(({ api, host }) => apiUrl(api, host))
}

/** A start adds nothing to a sum. */
export const ledgerOptions = (machines: readonly StateMachine[]): LedgerOptions => ({
  evaluator: { add: () => Promise.reject(new Error('nothing is added while a cluster is restored')) },
  rootOfBatch,
  machines,
})

/**
 * Begins the groups that follow those of the backup.
 * @param root - the restored root log, which names them.
 * @param rootState - its state.
 */
async function beginGroups(
  root: Ledger,
  rootState: State,
  groups: readonly RebuiltGroup[],
  machines: readonly StateMachine[] = [],
): Promise<RestoredGroup[]> {
  const begun: RestoredGroup[] = []
  for (const [i, { state }] of groups.entries()) {
    const successor = await takeRootRegistry(state, rootState, root.successors[i]!)
    begun.push({ state, started: await Ledger.startSuccessor(state, successor, ledgerOptions(machines)) })
  }
  return begun
}
