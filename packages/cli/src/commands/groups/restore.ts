/**
 * `cipherlog cluster groups restore`: restarts a group that has permanently lost its majority, from the published trail
 * of a surviving node or from a backup.
 */
import { access } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import type { Operator } from '@cipherlog/client/operator'
import { CipherlogError, counted, errorCode, pollUntil, systemClock, toHex } from '@cipherlog/core'
import { readProfile } from '@cipherlog/client/profile'
import type { GroupEntry, KeyOperation, TrustPolicy } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import type { LevelTables } from '@cipherlog/storage'
import type { NodeFiles } from '@cipherlog/cluster/layout'
import type { RestorableGroup } from '@cipherlog/recovery/restore/restore-group'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { UsageError } from '@cipherlog/common/exit-codes'
import { exists, readTrustPolicy, requireWritable, writeNew } from '@cipherlog/common/files'
import { withAnonymousAdmin, showProgress } from '../../session/admin-session.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { anyRegistryAge } from '@cipherlog/cluster/registry-age'
import { shown } from '@cipherlog/common/shown-path'
import { dataOf } from '../cluster/backup.ts'
import { whileStopped } from '@cipherlog/cluster/processes/while-stopped'
import { listGroups, nodeHere } from '../../session/lookups.ts'
import { groupNamed } from '@cipherlog/cluster/groups/group-named'

const listedMsMax = 30_000

const aboutHosts = `
On a node's own host, stop the node, and give its folder and --request FILE.
Then start the node, and have operators sign and submit that file.
`

interface RestoreOptions {
  readonly from?: string
  readonly backup?: string
  readonly to?: string
  readonly erasures?: readonly string[]
  readonly yes?: boolean
}

export function addGroupsRestore(groups: CliCommand): void {
  groups
    .command('restore')
    .description('restore a group that has lost its majority onto one node; the newest writes are lost')
    .argument('<group>', "the group's id, or a prefix of it")
    .option(
      '--from <node>',
      'a node that still has the group: the number of a local node, or the folder with its node.toml',
    )
    .option('--backup <folder>', 'take the data from a backup instead')
    .option('--to <node>', 'with --backup: the node that gets the group, as a number or a folder')
    .option(
      '--erasures <path...>',
      'keep later erasures: a list from `cipherlog erase --export`, a newer backup, or the folder of a node',
    )
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', aboutHosts)
    .handle(async (context, name: string, options: RestoreOptions) => {
      const { from, backup, to, erasures = [] } = options
      const chosen = from ?? to
      if (chosen === undefined || (from === undefined) !== (backup !== undefined)) {
        throw new UsageError('Name the source of the data: --from NODE, or --backup FOLDER with --to NODE.')
      }
      if (from !== undefined && to !== undefined) {
        throw new UsageError(
          '--from restores the group onto the same node. Leave out --to, and move the group afterwards.',
        )
      }
      for (const path of erasures) await access(path)
      if (context.requestFile !== undefined) await requireWritable(context.requestFile)
      if (/^\d{1,2}$/.test(chosen)) await restoreHere(context, name, await nodeHere(context, chosen), options)
      else await prepareOnHost(context, name, resolve(chosen), options)
    })
}

/** Restores the group onto a node of the cluster directory. */
async function restoreHere(context: Context, name: string, node: NodeFiles, options: RestoreOptions): Promise<void> {
  const found = await withReadOnlyLog(context, (log) => findLost(log, name))
  const trustPolicy = await readTrustPolicy((await readProfile(context.directory)).trustPolicyFile)
  const target = { ...found, trustPolicy, data: await dataOf(node.configFile), backup: await backupOf(options) }
  const { operations, group, treeSize, erased, logTime, holes, ...unrepeated } = await whileStopped(node, () =>
    rebuildOnNode(context, target, options),
  )
  await withOperator(context, (operator, log) => submitRestore(context, operator, log, operations))
  const next = toHex(group.started.ledger.group)
  const { settleGroups } = await import('@cipherlog/cluster/members/group-safety')
  const warnings = await withAnonymousAdmin(context, async (admin, log) => {
    // The replica that answers may not have published the new directory yet.
    await pollUntil(systemClock, { msMax: listedMsMax, pollMs: 100 }, async () =>
      (await log.view.logs.servingGroups()).some((entry) => toHex(entry.group) === next),
    )
    return settleGroups({ log, admin, progress: showProgress(context) }, { group: next })
  }).catch((cause: unknown) => {
    if (errorCode(cause) !== 'ERR_TIMEOUT') throw cause
    const message = `Group ${next} is restored on node ${node.number}, but lacks members. Add them with \`cipherlog cluster groups move ${next.slice(0, 8)} --to NODE\`.`
    throw new CipherlogError('ERR_TIMEOUT', message, { cause })
  })
  context.output.result(
    {
      group: next,
      treeSize,
      erased,
      holes,
      mayHaveReturned: ['erasures'],
      warnings: [unknownErasures(logTime), ...warnings],
    },
    `Group ${next} is restored on node ${node.number}. ${erased} names, subjects and partitions that were erased after the copy stay erased.`,
  )
  for (const warning of warnings) context.output.note(warning)
  requireRepeated(unrepeated)
}

/** The step on a node's own host, which has no key of an operator. The group begins when the request is submitted. */
async function prepareOnHost(context: Context, name: string, folder: string, options: RestoreOptions): Promise<void> {
  const { requestFile, output } = context
  const configFile = join(folder, 'node.toml')
  if (!(await exists(configFile))) {
    throw new UsageError(
      `There is no ${configFile}. Give the number of a node in this directory, or run this command on the node's host with its folder.`,
    )
  }
  if (requestFile === undefined) {
    throw new UsageError('With the folder of a node, add --request FILE. Operators submit it once the node runs again.')
  }
  const { logOf, replicaOf } = await import('@cipherlog/recovery/backup/replicas')
  const { Operator } = await import('@cipherlog/client/operator')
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
    const target = { ...found, trustPolicy: log.trustPolicy, data, backup: await backupOf(options) }
    const rebuilt = await rebuildOnNode(context, target, options)
    const operator = new Operator(log, { signers: [] })
    await writeNew(requestFile, await operator.draft((draft) => submitRestore(context, draft, log, rebuilt.operations)))
    return rebuilt
  }
  const { group, treeSize, erased, logTime, holes, ...unrepeated } = await prepare().finally(() => log.close())
  const next = toHex(group.started.ledger.group)
  output.warn(
    `The new group has only this node. Check with \`cipherlog cluster groups\` that it gets more, or add them with \`cipherlog cluster groups move ${next.slice(0, 8)} --to NODE\`.`,
  )
  output.result(
    {
      request: requestFile,
      group: next,
      treeSize,
      erased,
      holes,
      mayHaveReturned: ['erasures'],
      warnings: [unknownErasures(logTime)],
    },
    `Group ${next} is prepared, and nothing was sent. Start this node, and have operators run \`cipherlog operators sign\` and \`cipherlog operators submit\` with ${requestFile}.`,
  )
  requireRepeated(unrepeated)
}

/** The group is needed whatever else is wrong, so this comes last. @throws CipherlogError `ERR_BACKUP_ERASURES` */
function requireRepeated({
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
}

async function findLost(log: Cipherlog, name: string): Promise<LostGroup> {
  const { group, leaderId } = groupNamed(name, await listGroups(log))
  if (leaderId !== undefined) {
    throw new UsageError(
      `Group ${group} has a leader, so it needs no restore. To replace a lost node, use \`cipherlog cluster groups move\`.`,
    )
  }
  const { entries } = await log.view.logs.renew()
  return { entries, registry: log.view.current.registry, lost: entries.find((entry) => toHex(entry.group) === group)! }
}

/** A group may lack a leader only because this node was stopped for the command. */
async function requireNoMajority(
  { replicas }: Cipherlog,
  { group, members: { members, quorum } }: GroupEntry,
  stopped: Uint8Array,
): Promise<void> {
  const answers = await Promise.allSettled(
    replicas.addresses.map((address) => replicas.connection(address).inGroup!(group).status()),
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

async function backupOf({ backup }: RestoreOptions): Promise<string | undefined> {
  const { openedBackupAt } = await import('@cipherlog/recovery/backup/decrypted-backup')
  const { requireOrdinary } = await import('@cipherlog/recovery/backup/require-ordinary')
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
  readonly data: Awaited<ReturnType<typeof dataOf>>
  /** Undefined: the node's own copy is used. */
  readonly backup: string | undefined
}

/** Rebuilds the group, asks for confirmation, and writes it into the data of a stopped node. */
async function rebuildOnNode(
  context: Context,
  { lost, entries, registry, trustPolicy, data, backup }: Target,
  { erasures = [], yes = false }: RestoreOptions,
): Promise<RestorableGroup> {
  const { directory, output } = context
  const { addRestoredGroups, copyOnNode, openBackup } = await import('@cipherlog/server')
  const { withScratchTables } = await import('@cipherlog/storage')
  const { rebuildGroup } = await import('@cipherlog/recovery/restore/restore-group')
  const { partlyErasedWarning } = await import('@cipherlog/recovery/restore/erasure-scope')
  const { erasuresOfGroup } = await import('@cipherlog/recovery/restore/group-erasures')
  const { withSources } = await import('@cipherlog/recovery/restore/opened-sources')
  const { endedVersionWarnings } = await import('@cipherlog/recovery/restore/revocations/lost-rewraps')
  output.progress('Rebuilding the group …')
  const { removingScratch } = await import('../../session/scratch-folders.ts')
  const rebuild = async (tables: LevelTables) => {
    const rebuilt = await rebuildGroup(lost, entries, {
      copy: backup === undefined ? await copyOnNode(data.dataDir, toHex(lost.group)) : await openBackup(backup),
      tables,
      trustPolicy,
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
    if (!yes && !(await confirm(context, 'Restore the group from this copy?'))) {
      throw new UsageError('Nothing was changed. To restore the group without a question, add --yes.')
    }
    await addRestoredGroups(data.dataDir, data, [rebuilt.group], rebuilt.trails, rebuilt.holes)
    return rebuilt
  }
  return removingScratch([tmpdir()], () => withScratchTables(rebuild))
}

/** Submits or drafts the events, and names the indexes that they make unready, and the rewraps that they may undo. */
async function submitRestore(
  { output }: Context,
  operator: Operator,
  { view }: Cipherlog,
  operations: readonly KeyOperation[],
): Promise<void> {
  const { buildKeyEvent } = await import('@cipherlog/registry')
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
  const { rewrapWarnings } = await import('@cipherlog/recovery/restore/revocations/lost-rewraps')
  for (const warning of rewrapWarnings(registry)) output.warn(warning)
}

function holesWarning([first, ...others]: readonly string[]): string[] {
  if (first === undefined) return []
  const more = others.length > 0 ? ` and ${others.length} more` : ''
  return [`The copy lacks the value at ${first}${more}. Restoring it accepts that loss, and keeps everything else.`]
}

/** The group has lost its majority, so no search can be sure to have its last erasures. */
const unknownErasures = (logTime: number): string =>
  `Data that was erased after ${new Date(logTime).toISOString()} may have returned, unless a trail on these nodes, a newer backup or a source in --erasures has the erasure. Erase it again.`
