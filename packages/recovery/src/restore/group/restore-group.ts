/** Restores a group that has permanently lost its majority: checks that it has, writes it into one node, and lets it begin there. */
import { join, resolve } from 'node:path'
import { requireOrdinary } from '@cipherlog/auditor/require-ordinary'
import type { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { groupNamed } from '@cipherlog/cluster/groups/group-named'
import type { NodeFiles } from '@cipherlog/cluster/layout'
import { acceptLosses, findLosses, searchAccepted } from '@cipherlog/cluster/losses'
import { settleGroups, type GroupSession } from '@cipherlog/cluster/members/group-safety'
import { addSeed } from '@cipherlog/cluster/node-files'
import { whileStopped } from '@cipherlog/cluster/processes/while-stopped'
import { anyRegistryAge } from '@cipherlog/cluster/registry-age'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readTrustPolicy, writeNew } from '@cipherlog/common/files'
import type { Reporter } from '@cipherlog/common/reporter'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError, counted, errorCode, pollUntil, systemClock, toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import type { GroupEntry, KeyOperation, TrustPolicy } from '@cipherlog/format'
import { listGroups, Operator } from '@cipherlog/operator'
import { buildKeyEvent, type Registry } from '@cipherlog/registry'
import { addRestoredGroups, copyOnNode, openBackup } from '@cipherlog/server'
import { withScratchTables, type LevelTables } from '@cipherlog/storage'
import { dataOf, logOf, replicaOf } from '../../backup/replicas.ts'
import type { BackupSession } from '../../backup/run/session.ts'
import { openedBackupAt } from '../../backup/decrypted-backup.ts'
import { partlyErasedWarning } from '../erasure-scope.ts'
import { withSources } from '../opened-sources.ts'
import { endedVersionWarnings, rewrapWarnings } from '../revocations/lost-rewraps.ts'
import { rebuildGroup, type RestorableGroup } from './rebuild-group.ts'
import { erasuresOfGroup } from './group-erasures.ts'

const listedMsMax = 30_000

export interface GroupRestoreSession extends Pick<BackupSession, 'directory' | 'output' | 'withLog' | 'withOperator'> {
  /** Called after all warnings. Nothing has changed yet, so it may throw. */
  readonly confirm: () => Promise<void>
}

export interface GroupSources {
  /** Default: the copy that the node itself has. */
  readonly backup?: string | undefined
  /** Lists, newer backups and folders of nodes, which are searched for later erasures. */
  readonly erasures?: readonly string[] | undefined
}

/**
 * Restores a group onto a node of the cluster directory. The caller then calls {@link settleRestored} and {@link requireRepeated}.
 * @param name - the beginning of the group's id.
 */
export async function restoreOntoLocal(
  session: GroupRestoreSession,
  name: string,
  node: NodeFiles,
  options: GroupSources,
): Promise<RestorableGroup> {
  const { configFile } = node
  const found = await session.withLog((log) => findLost(log, name))
  const trustPolicy = await readTrustPolicy((await readProfile(session.directory)).trustPolicyFile)
  const target = { ...found, trustPolicy, configFile, data: await dataOf(configFile), backup: await backupOf(options) }
  const rebuilt = await whileStopped(node, () => rebuildOnNode(session, target, options))
  await session.withOperator((operator, log) => submitRestore(session, operator, log, rebuilt.operations))
  return rebuilt
}

/**
 * Adds members to a group that has just been restored on `node`, and lets all nodes take the lost values that its backup has.
 * @param holes - the positions of the values whose loss the restore has accepted.
 * @returns warnings.
 */
export async function settleRestored(
  withSession: (use: (session: GroupSession) => Promise<string[]>) => Promise<string[]>,
  group: string,
  node: NodeFiles,
  holes: readonly string[],
): Promise<string[]> {
  try {
    return await withSession(async (session) => {
      // The replica that answers may not have published the new directory yet.
      await pollUntil(systemClock, { msMax: listedMsMax, pollMs: 100 }, async () =>
        (await session.log.view.logs.servingGroups()).some((entry) => toHex(entry.group) === group),
      )
      const warnings = await settleGroups(session, { group }).catch(async (error: unknown) => {
        if (errorCode(error) !== 'ERR_TIMEOUT' || !(await acceptAgain(session, holes))) throw error
        return settleGroups(session, { group })
      })
      return [...warnings, ...(await takeReturnedValues(session))]
    })
  } catch (cause) {
    if (errorCode(cause) !== 'ERR_TIMEOUT') throw cause
    const message = `Group ${group} is restored on node ${node.number}, but lacks members. Add them with \`cipherlog cluster groups move ${group.slice(0, 8)} --to NODE\`.`
    throw new CipherlogError('ERR_TIMEOUT', message, { cause })
  }
}

/** The restore is complete without this step, so a failure must not hide its result. @returns warnings. */
async function takeReturnedValues({ admin, progress }: GroupSession): Promise<string[]> {
  try {
    await searchAccepted(admin, { onProgress: () => progress('trail') })
    return []
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    return [`The nodes could not search the backup for lost values: ${error.message} Run \`cipherlog cluster losses\`.`]
  }
}

/**
 * Nodes forget the acceptance of a lost value once it is erased. If the restore has undone that erasure, they report a new loss,
 * which stops every move. @returns whether one of `holes` was accepted again.
 */
async function acceptAgain({ admin }: GroupSession, holes: readonly string[]): Promise<boolean> {
  if (holes.length === 0) return false
  // The lost members of the group cannot be searched for copies.
  const options = { force: true, onProgress: () => {} }
  const names = (await findLosses(admin, options)).losses
    .filter(
      ({ origin, positions, isAccepted }) => !isAccepted && positions.every((at) => holes.includes(`${origin}#${at}`)),
    )
    .map(({ name }) => name)
  if (names.length === 0) return false
  return acceptLosses(admin, names, options).then(
    () => true,
    (error: unknown) => {
      // The caller reports that the group is restored and lacks members, and the nodes still report the loss.
      if (['ERR_NOT_FOUND', 'ERR_UNAVAILABLE'].includes(errorCode(error) ?? '')) return false
      throw error
    },
  )
}

/** Writes the group into the folder of a stopped node, and a request for the operators. The group begins when they submit it. */
export async function prepareRequest(
  session: GroupRestoreSession,
  name: string,
  { folder, requestFile }: { readonly folder: string; readonly requestFile: string },
  options: GroupSources,
): Promise<RestorableGroup> {
  const configFile = join(folder, 'node.toml')
  const running = await replicaOf(configFile)
  running?.close()
  if (running !== undefined) {
    throw new CipherlogError('ERR_ALREADY_RUNNING', `The node of ${folder} runs; stop it for this command.`)
  }
  const data = await dataOf(configFile)
  // Without this node the root log may have no quorum, and so no new checkpoint.
  const log = await logOf(configFile, anyRegistryAge.registryMaxAgeMs)
  const prepare = async (): Promise<RestorableGroup> => {
    const found = await findLost(log, name)
    const isCopyHere = await exists(join(data.dataDir, 'groups', toHex(found.lost.group), 'state'))
    if (isCopyHere) await requireNoMajority(log, found.lost, data.peerId)
    const target = { ...found, trustPolicy: log.trustPolicy, configFile, data, backup: await backupOf(options) }
    const rebuilt = await rebuildOnNode(session, target, options)
    const operator = new Operator(log, { signers: [] })
    await writeNew(requestFile, await operator.draft((draft) => submitRestore(session, draft, log, rebuilt.operations)))
    return rebuilt
  }
  return prepare().finally(() => log.close())
}

/** The group is needed whatever else is wrong, so this comes last. @throws CipherlogError `ERR_BACKUP_ERASURES` */
export function requireRepeated({
  partlyErased: subjects,
  unappliedIn,
}: Pick<RestorableGroup, 'partlyErased' | 'unappliedIn'>): void {
  if (unappliedIn !== undefined) {
    const message = `This step is done, but it could not repeat an erasure that only the write-ahead log in ${shown(unappliedIn)} has. Repeat the last erasures as soon as the group runs.`
    throw new CipherlogError('ERR_BACKUP_ERASURES', message, { details: { directory: unappliedIn, subjects } })
  }
  if (subjects.length === 0) return
  const message = `This step is done, but the group has the data of ${counted(subjects.length, 'subject')} again that a client had erased in only some keysets. Erase each as the warning says.`
  throw new CipherlogError('ERR_BACKUP_ERASURES', message, { details: { subjects } })
}

interface LostGroup {
  readonly lost: GroupEntry
  /** The present directory. */
  readonly entries: readonly GroupEntry[]
  /** The present registry. */
  readonly registry: Registry
  readonly rootTime: number
}

async function findLost(log: Cipherlog, name: string): Promise<LostGroup> {
  const { group, leaderId } = groupNamed(name, await listGroups(log))
  if (leaderId !== undefined) {
    throw new UsageError(
      `Group ${group} has a leader, so it needs no restore. To replace a lost node, use \`cipherlog cluster groups move\`.`,
    )
  }
  const { entries } = await log.view.logs.renew()
  const { registry, batchRecord, checkpoint } = log.view.current
  const rootTime = Math.max(batchRecord.logTime, checkpoint.cosignedAtSeconds * 1000)
  return { entries, registry, rootTime, lost: entries.find((entry) => toHex(entry.group) === group)! }
}

/** A group may lack a leader only because this node was stopped for the command. */
async function requireNoMajority(
  { replicas }: Cipherlog,
  { group, members: { members, quorum } }: GroupEntry,
  stopped: Uint8Array,
): Promise<void> {
  const answers = await Promise.allSettled(
    replicas.addresses.map((address) => replicas.connection(address).inGroup(group).status()),
  )
  const alive = [
    toHex(stopped),
    ...answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value.peerId : [])),
  ]
  if (members.filter(({ peerId }) => alive.includes(toHex(peerId))).length < quorum) return
  throw new UsageError(
    `With this node, group ${toHex(group)} has a majority, so it needs no restore. Start the node. If its copy is damaged, restore a backup onto another node.`,
  )
}

async function backupOf({ backup }: GroupSources): Promise<string | undefined> {
  if (backup === undefined) return undefined
  const folder = await openedBackupAt(resolve(backup))
  await requireOrdinary(
    folder,
    'Name a single backup, or use `cipherlog restore`. `cipherlog backup test` checks this one.',
  )
  return folder
}

interface Target extends LostGroup {
  readonly trustPolicy: TrustPolicy
  readonly configFile: string
  readonly data: Awaited<ReturnType<typeof dataOf>>
  /** Undefined: the node's own copy is used. */
  readonly backup: string | undefined
}

/** Rebuilds the group, asks for confirmation, and writes it into the data of a stopped node. */
async function rebuildOnNode(
  session: GroupRestoreSession,
  { lost, entries, registry, rootTime, trustPolicy, configFile, data, backup }: Target,
  { erasures = [] }: GroupSources,
): Promise<RestorableGroup> {
  const { directory, output } = session
  output.progress('Rebuilding the group …')
  const rebuild = async (tables: LevelTables) => {
    const rebuilt = await rebuildGroup(lost, entries, {
      copy: backup === undefined ? await copyOnNode(data.dataDir, toHex(lost.group)) : await openBackup(backup),
      tables,
      trustPolicy,
      registry,
      rootTime,
      peerId: data.peerId,
      isBackup: backup !== undefined,
      findErasures: (found) =>
        withSources(
          backup === undefined ? [] : [backup],
          erasures,
          { identity: undefined, scratch: directory },
          (sources) =>
            erasuresOfGroup({ directory, dataDir: data.dataDir, isSource: backup === undefined }, sources, found),
        ),
    })
    const time = new Date(rebuilt.logTime).toISOString()
    const recorded = lost.recorded?.treeSize ?? 0
    output.note(
      `The copy has ${rebuilt.treeSize} leaves, up to ${time}; the root log knows of ${recorded}. Later writes of the group will be lost permanently.`,
    )
    output.note(unknownErasures(rebuilt.logTime))
    const warnings = [
      ...rebuilt.warnings,
      ...holesWarning(rebuilt.holes),
      ...rebuilt.partlyErased.map((subject) => partlyErasedWarning(subject)),
      ...(await endedVersionWarnings(rebuilt.group.started.ledger, registry)),
    ]
    for (const warning of warnings) output.warn(warning)
    await session.confirm()
    await addRestoredGroups(data.dataDir, data, [rebuilt.group], rebuilt.trails, rebuilt.holes)
    if (backup !== undefined) await seedFrom(output, configFile, backup)
    return rebuilt
  }
  return withScratchTables(rebuild)
}

/** The group shares its oldest trails with other groups, so the backup's copies cannot simply replace them. */
async function seedFrom(output: Reporter, configFile: string, backup: string): Promise<void> {
  const why = 'It may have the only copy of older values that the lost group has dropped since'
  try {
    await addSeed(configFile, backup)
    output.note(
      `The node now has ${shown(backup)} in \`storage.seed\`. ${why}, so keep it until \`cipherlog cluster losses\` ends with 0. Then remove it from ${shown(configFile)}.`,
    )
  } catch (error) {
    if (errorCode(error) !== 'ERR_FILE') throw error
    output.warn(`${(error as Error).message} Name ${shown(backup)} in \`storage.seed\` of that node yourself. ${why}.`)
  }
}

/** Submits or drafts the events, and names the indexes that they make unready, and the rewraps that they may undo. */
async function submitRestore(
  { output }: GroupRestoreSession,
  operator: Operator,
  { view }: Cipherlog,
  operations: readonly KeyOperation[],
): Promise<void> {
  // A draft does not change the proven registry.
  const registry = view.current.registry.copy()
  const { number } = registry.head
  const { treeSize, rootHash } = view.trusted.head!
  for (const [i, operation] of operations.entries()) {
    await operator.submit(operation, { inGroups: i === operations.length - 1 })
    registry.preview(buildKeyEvent({ after: registry, operation, seen: { treeSize, rootHash }, notAfter: 0 }))
  }
  for (const { name } of registry.namespaces()) {
    const indexes = registry.indexesOf(name)
    if (indexes?.namespace !== name || indexes.definitions === undefined || indexes.restoredBy <= number) continue
    output.warn(`Lookups in ${name} fail until you run \`cipherlog indexes check ${name} --repair\`.`)
  }
  for (const warning of rewrapWarnings(registry)) output.warn(warning)
}

function holesWarning([first, ...others]: readonly string[]): string[] {
  if (first === undefined) return []
  const more = others.length > 0 ? ` and ${others.length} more` : ''
  return [`The copy lacks the value at ${first}${more}. Restoring it accepts that loss, and keeps everything else.`]
}

/** The group has lost its majority, so no search can be sure to have its last erasures. */
export const unknownErasures = (logTime: number): string =>
  `Data that was erased after ${new Date(logTime).toISOString()} may have returned, unless a trail on these nodes, a newer backup or a source in --erasures has the erasure. Erase it again.`
