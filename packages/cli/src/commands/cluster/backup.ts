/**
 * `cipherlog backup`: copies the data that a restore needs, without keys. `cipherlog backup test` restores it as a
 * trial.
 */
import { existsSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve, sep } from 'node:path'
import { CipherlogError, counted, errorCode, pollUntil, systemClock } from '@cipherlog/core'
import type { Cipherlog } from '@cipherlog/client'
import type { BackupContents, ClusterClient } from '@cipherlog/server'
import { Option } from 'commander'
import { collect, integer, acceptLossHelp } from '../../arguments/arguments.ts'
import { parseDuration } from '@cipherlog/common/units'
import type { Completed } from '@cipherlog/recovery/backup/checked-backup'
import type { FetchedBackup, FetchOptions } from '@cipherlog/recovery/backup/fetch-backup'
import { acceptedByQuorum, acceptedWarning } from '@cipherlog/recovery/backup/losses/accepted-losses'
import type { Spared } from '@cipherlog/recovery/backup/kept-backups'
import type { BackupPoint } from '@cipherlog/recovery/backup/backup-barrier'
import { listNodes, nodeNumbered, type NodeFiles } from '@cipherlog/cluster/layout'
import { runningPid } from '@cipherlog/cluster/processes/pid-file'
import { reviewPlan } from '../../terminal/plan-text.ts'
import { readProfile } from '@cipherlog/client/profile'
import type { CliCommand, Context } from '../../session/context.ts'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, readTrustPolicy, requireWritable } from '@cipherlog/common/files'
import type { StoreOptions } from '@cipherlog/recovery/replay/kept-store'
import { progressBar, showSteps } from '../../terminal/progress-bar.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { shown } from '@cipherlog/common/shown-path'
import { whileStopped } from '@cipherlog/cluster/processes/while-stopped'

interface BackupOptions {
  readonly node?: readonly string[]
  readonly older?: readonly string[]
  readonly force?: boolean
  readonly published?: boolean
  readonly keep?: number
  readonly follow?: boolean
  readonly history?: number
  readonly once?: boolean
  readonly store?: string
  readonly encryptTo?: readonly string[]
}

interface TestOptions {
  readonly identity?: string
  readonly scratch?: string
  readonly acceptLoss?: readonly string[]
}

export function addBackup(program: CliCommand): void {
  const backup = program
    .command('backup')
    .summary('back up the cluster, or test a backup')
    .description('back up the running cluster and verify the copy. A backup contains no keys')
    .argument('<folder>', 'a new folder; with --keep, a folder that holds one backup per run')
    .option(
      '--node <n>',
      'the node to copy: the number of a local node, or the folder with its node.toml; default: a follower. Repeat it to rescue all that several stopped nodes hold',
      (node: string, before: string[] | undefined) => [...(before ?? []), node],
    )
    .option('--older <backup...>', 'with stopped nodes: earlier backups that supply what they lack')
    .option('--force', 'with stopped nodes: accept the losses that the plan names')
    .addOption(
      new Option(
        '--published',
        'copy a stopped node only up to its published checkpoint, so that a restore keeps the rules',
      ).conflicts(['older', 'force']),
    )
    .option('--keep <n>', 'add a backup to the folder, and keep the newest n', integer(1, 10_000))
    .option(
      '--store <folder>',
      'keep the replayed state in this private folder, so that the next run replays only new leaves',
    )
    .option('--encrypt-to <recipient...>', 'encrypt the backup to these age public keys, such as age1…')
    .option('--follow', 'keep the folder within seconds of the cluster, until the command is stopped')
    .option(
      '--history <duration>',
      'with --follow: how long the folder keeps values and wraps that the cluster has dropped; default: as in the last run, at first 7d',
      parseDuration,
    )
    .option('--once', 'with --follow: end as soon as the folder has caught up')
    .handle((context, folder: string, options: BackupOptions) => backUp(context, resolve(folder), options))
  backup
    .command('test')
    .description('restore a backup into a scratch folder, start it and read from it')
    .argument('[folder]', 'a backup, or a folder of backups, of which the newest is used')
    .option('--identity <file>', 'the age identity file, if the backup is encrypted')
    .option('--scratch <folder>', "a folder with space for twice the backup; default: the system's temporary folder")
    .option('--accept-loss <position>', acceptLossHelp, collect)
    // A new folder may have the name `test`.
    .addOption(backup.createOption('--node <n>').hideHelp())
    .onClosedPipe('finish')
    .handle(async (context, folder: string | undefined, options: TestOptions) => {
      // The parent command takes its options first.
      const ofBackup = backup.opts<BackupOptions>()
      if (folder !== undefined) await test(context, resolve(folder), options)
      else if (ofBackup.node !== undefined) await backUp(context, resolve('test'), ofBackup)
      else throw new UsageError('Name the folder of the backup to test.')
    })
  backup
    .command('open')
    .description('decrypt a backup into a new folder')
    .argument('[backup]', 'an encrypted backup, or a folder of backups, of which the newest is used')
    .argument('[folder]', 'new folder')
    .option('--identity <file>', 'the age identity file')
    .addOption(backup.createOption('--node <n>').hideHelp())
    .handle(async (context, from: string | undefined, to: string | undefined, { identity }: TestOptions) => {
      const ofBackup = backup.opts<BackupOptions>()
      if (from === undefined && ofBackup.node !== undefined) {
        await backUp(context, resolve('open'), ofBackup)
        return
      }
      if (from === undefined || to === undefined || identity === undefined)
        throw new UsageError('Name the backup and a new folder, and give the age identity file with --identity.')
      await requireWritable(resolve(to))
      const { backupAt, makeBackup } = await import('@cipherlog/recovery/backup/kept-backups')
      const { decryptTo } = await import('@cipherlog/recovery/backup/decrypted-backup')
      const found = await backupAt(resolve(from))
      const damaged: string[] = []
      await makeBackup(resolve(to), (folder) =>
        decryptTo(folder, found, identity, { onDamage: (text) => damaged.push(text) }),
      )
      for (const text of damaged) context.output.warn(text)
      if (damaged.length > 0) {
        const message = `${shown(resolve(to))} lacks ${counted(damaged.length, 'damaged file')}, and has all others. Restore it together with another source.`
        throw new CipherlogError('ERR_BACKUP_FOLDER', message, { details: { damaged } })
      }
      context.output.result(
        { backup: found, folder: resolve(to) },
        `Decrypted ${shown(found)} into ${shown(resolve(to))}.`,
      )
    })
}

async function backUp(context: Context, folder: string, options: BackupOptions): Promise<void> {
  const { node: chosen = [], keep, encryptTo: recipients = [], older, force, published } = options
  if (options.follow === true) {
    if (chosen.length > 1) throw new UsageError('--follow finds all nodes through one of them; give --node once.')
    const own = chosen[0] === undefined ? undefined : await nodeAt(context, chosen[0])
    const { follow } = await import('./backup-follow.ts')
    const { history: historyMs, once = false } = options
    return follow(context, folder, {
      cluster: await clusterOf(context, own),
      configFile: own?.configFile,
      historyMs,
      once,
    })
  }
  if (keep === undefined) await requireWritable(folder)
  if (recipients.length > 0) {
    const { encrypterTo } = await import('@cipherlog/recovery/backup/age-keys')
    await encrypterTo(recipients)
  }
  const nodes = await Promise.all(chosen.map((each) => nodeAt(context, each)))
  const [node] = nodes
  if (node === undefined && (older ?? force ?? published) !== undefined) {
    throw new UsageError('--older, --force and --published are for stopped nodes; name them with --node.')
  }
  if (published === true && nodes.length > 1) throw new UsageError('--published copies one node; give --node once.')
  // The lock of a data directory refuses a node that runs although it must be stopped.
  const mustBeStopped =
    nodes.length > 1 || (older ?? force ?? published) !== undefined || (node && !existsSync(node.configFile))
  const store = options.store === undefined ? undefined : await openStore(context, resolve(options.store), folder, node)
  const replicas = mustBeStopped ? undefined : await openReplicas(context, node)
  if (replicas === undefined) {
    if (keep !== undefined || recipients.length > 0) {
      const message = `Node ${chosen[0]} does not run. Start it, or copy its disk into a new folder, without --keep and --encrypt-to.`
      throw mustBeStopped
        ? new UsageError('--keep and --encrypt-to are for a running cluster; leave them out.')
        : new CipherlogError('ERR_UNAVAILABLE', message)
    }
    await (published === true ? copyStopped(context, folder, node!, store) : rescue(context, folder, nodes, options))
    return
  }
  const { fetchBackup } = await import('@cipherlog/recovery/backup/fetch-backup')
  const { replicaSource } = await import('@cipherlog/cluster/named-files')
  const { addBackupTo, isFullCheckDue, makeBackup } = await import('@cipherlog/recovery/backup/kept-backups')
  const { checkedBackup, fromIntactReplica, requireAllBodies, requireAllGroups } =
    await import('@cipherlog/recovery/backup/checked-backup')
  const fetchFrom =
    (first: ClusterClient) =>
    (to: string, earlier: readonly string[], isEnough: Required<FetchOptions>['isEnough']): Promise<FetchedBackup> => {
      const start = performance.now()
      return fetchBackup(first, {
        to,
        earlier,
        others: async () => [...(await replicas.others()), replicas.first].filter((each) => each !== first),
        mark: (after) => replicas.mark(after),
        isEnough,
        onProgress: (done, total) => context.output.progress(progressBar(done, total, performance.now() - start)),
      })
    }
  const files = [replicaSource(() => Promise.resolve([replicas.first])), replicaSource(() => replicas.others())]
  const onProgress = showSteps(context.output)
  const warn = (text: string): void => context.output.warn(text)
  const makeFrom = async (
    first: ClusterClient,
    to: string,
    earlier: readonly string[],
    previous: readonly string[],
    keepsGaps: boolean,
  ) =>
    checkedBackup({
      keepsGaps,
      target: folder,
      to,
      earlier,
      previous,
      bases: async ({ hasCaughtUp }) => ({ nodes: await signers(replicas, hasCaughtUp === true, warn), warn }),
      acceptedOf: async ({ logs, lostValues }) =>
        acceptedByQuorum(await signers(replicas, true, warn), logs, lostValues),
      recipients,
      fetch: fetchFrom(first),
      cluster: await clusterOf(context, node),
      files,
      store: store && { ...store, replaysAll: keep !== undefined && (await isFullCheckDue(folder, keep)) },
      onProgress,
    })
  const sources = [replicas.first, ...(node === undefined ? await replicas.others() : [])]
  const make = (to: string, earlier: readonly string[], previous: readonly string[] = []) =>
    fromIntactReplica(sources, to, (first, keepsGaps) => makeFrom(first, to, earlier, previous, keepsGaps), warn)
  try {
    if (keep === undefined) {
      const made = await makeBackup(folder, make)
      requireAllGroups(made, howToComplete(folder))
      requireAllBodies(folder, made)
      showBackup(context, folder, made)
      return
    }
    const { made, path, removed, spared } = await addBackupTo(folder, keep, async (to, earlier, previous) => {
      const contents = await make(to, earlier, previous)
      requireAllGroups(contents, 'No older backup was removed. Start a node that has the group, and try again.')
      return contents
    })
    requireAllBodies(path, made)
    await replicas.tell(made.time)
    showBackup(context, path, { ...made, removed, spared })
  } finally {
    await replicas.close()
  }
}

/** The replicas that are asked for the digests of their states. Without a quorum, the log cannot say which others there are. */
async function signers(replicas: Replicas, hasQuorum: boolean, warn: (text: string) => void) {
  const { Nodes } = await import('@cipherlog/recovery/follow/nodes')
  const nodes = new Nodes(async () => [replicas.first, ...(hasQuorum ? await replicas.others() : [])], warn)
  await nodes.connect()
  return nodes
}

/** A node has only some of the groups. If a single local one is not enough, the other local nodes supply the rest. */
async function rescue(
  context: Context,
  folder: string,
  nodes: readonly ChosenNode[],
  { older = [], force = false, store }: BackupOptions,
): Promise<void> {
  if (store !== undefined) context.output.warn('--store has no effect, because a rescue replays every leaf.')
  const { backUpSurvivors } = await import('./backup-survivors.ts')
  try {
    showBackup(context, folder, await backUpSurvivors(context, folder, { nodes, older, force }))
  } catch (error) {
    const [first, second] = nodes
    if (errorCode(error) !== 'ERR_BACKUP_GAPS' || second !== undefined || first?.files === undefined) throw error
    const local = (await listNodes(context.directory)).filter((each) =>
      existsSync(join(each.dataDirectory, 'identity.json')),
    )
    const isAnyRunning = (await Promise.all(local.map(runningPid))).some((pid) => pid !== undefined)
    if (
      local.length < 2 ||
      (isAnyRunning && (older.length > 0 || !existsSync(join(first.files.dataDirectory, 'groups'))))
    )
      throw error
    context.output.note(`Node ${first.files.number} lacks some data, so the other local nodes are read too.`)
    const all = local.map((files) => ({ configFile: files.configFile, files }))
    await (isAnyRunning ? copyStopped(context, folder, first, undefined) : rescue(context, folder, all, { older }))
  }
}

/** Checks the folder of `--store` before anything is copied. */
async function openStore(
  context: Context,
  folder: string,
  target: string,
  node: ChosenNode | undefined,
): Promise<StoreOptions> {
  if ((folder + sep).startsWith(target + sep) || target.startsWith(folder + sep)) {
    throw new UsageError('The store is trusted and is not encrypted, so give it a folder apart from the backups.')
  }
  const { claimStore } = await import('@cipherlog/recovery/replay/kept-store')
  const store = { folder, cluster: await clusterOf(context, node), warn: (text: string) => context.output.warn(text) }
  await claimStore(store)
  return store
}

/** Connections to the running replicas. */
interface Replicas {
  readonly first: ClusterClient
  readonly others: () => Promise<readonly ClusterClient[]>
  /** For a cluster with many logs: sets the moment at which they are copied, and waits until all have reached it. */
  readonly mark: FetchOptions['mark']
  /** Reports the time of the newest backup, so that a node can warn if none follows. */
  readonly tell: (time: number) => Promise<void>
  readonly close: () => Promise<void>
}

/** @param node - undefined: any that does not lead. @returns undefined if that node does not run. */
async function openReplicas(context: Context, node: ChosenNode | undefined): Promise<Replicas | undefined> {
  const { keysOf, listedIn, logOf, othersOf, replicaOf } = await import('@cipherlog/recovery/backup/replicas')
  const opened: ClusterClient[] = []
  let ownLog: Promise<Cipherlog> | undefined
  const logBy = ({ configFile }: ChosenNode): Promise<Cipherlog> => (ownLog ??= logOf(configFile))
  const all = async (): Promise<readonly ClusterClient[]> => {
    const { openAdmin } = await import('@cipherlog/cluster/members/local-members')
    const found =
      node === undefined
        ? await (await withReadOnlyLog(context, (log) => openAdmin(context.directory, log))).replicas()
        : await listedIn(await logBy(node), node.configFile)
    opened.push(...found)
    return found
  }
  const first = node === undefined ? (await all())[0] : await replicaOf(node.configFile)
  if (first === undefined) {
    if (node !== undefined) return undefined
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      'No replica answers; check that they are running with `cipherlog cluster status`.',
    )
  }
  if (node !== undefined) opened.push(first)
  const others = async (): Promise<readonly ClusterClient[]> =>
    (node === undefined ? opened : await all()).filter((client) => client !== first)
  return {
    first,
    others,
    async tell(time) {
      if (node !== undefined && opened.length === 1) opened.push(...(await othersOf(node.configFile)))
      // One that does not answer now is told the next time.
      await Promise.allSettled(opened.map((client) => client.backup(`/${time}`, { method: 'POST' })))
    },
    async mark(after) {
      const { requireEarlierPoint, submitBackupBarrier } = await import('@cipherlog/recovery/backup/backup-barrier')
      context.output.progress('Waiting for all groups …')
      const noteGap = ({ gap }: BackupPoint): void => void (gap && context.output.warn(gapNotes[gap]))
      const byOperator = async (): Promise<void> =>
        noteGap(await withOperator(context, (operator, log) => submitBackupBarrier(operator, log)))
      if (node === undefined) return byOperator()
      const log = await logBy(node)
      const { threshold } = log.view.current.registry.operators
      if (threshold > 1) {
        const message = `${threshold} operators have to sign the moment at which many logs are copied; run this command where their keys are, without --node.`
        throw new CipherlogError('ERR_KEY_MISSING', message)
      }
      const { Operator } = await import('@cipherlog/client/operator')
      const byNode = async () =>
        submitBackupBarrier(new Operator(log, { signers: [] }), log, await keysOf(node.configFile))
      const point = await byNode()
      if (point.isNew) return noteGap(point)
      // The folder of the cluster has an operator's key.
      if (node.files !== undefined) return byOperator()
      if (after !== undefined) {
        context.output.progress(
          'Values were erased during the copy. Waiting up to ten minutes for a later backup point …',
        )
        const later = await pollUntil(systemClock, laterPointLimits, async () => {
          const next = await byNode()
          return (next.isNew || log.view.current.registry.lastBackup > after) && next
        })
        if (later !== undefined) return noteGap(later)
        throw new CipherlogError(
          'ERR_TIMEOUT',
          'This node may not set a later backup point. Check the clocks of the nodes.',
        )
      }
      requireEarlierPoint(log)
      context.output.warn(
        'Another backup was made in the last ten minutes. This one has the same backup point, and contains nothing that was written later.',
      )
    },
    async close() {
      for (const client of opened) client.close()
      await (await ownLog)?.close()
    },
  }
}

/** A node may set one backup point in ten minutes. */
const laterPointLimits = { msMax: 12 * 60_000, pollMs: 20_000 }

const mayHaveGap = 'This backup may contain a write and lack an earlier write of another program to another group'
const gapNotes = {
  rules: `${mayHaveGap}. To prevent this, raise the rules with \`cipherlog cluster rules 4\`.`,
  announcement: `${mayHaveGap}, because it was slow to begin or met another key event. Back up again to prevent this.`,
}

interface ChosenNode {
  readonly configFile: string
  /** Undefined for a folder outside the cluster directory. */
  readonly files: NodeFiles | undefined
}

async function nodeAt({ directory }: Context, chosen: string): Promise<ChosenNode> {
  if (!/^\d+$/.test(chosen)) return { configFile: join(chosen, 'node.toml'), files: undefined }
  const files = await nodeNumbered(directory, integer(1, 99)(chosen))
  return { configFile: files.configFile, files }
}

const sparedBecause: Record<Spared['reason'], string> = {
  checked: 'no newer backup was fully checked',
  'lost values':
    'it may have a value that the new one lacks. Repair the nodes from it, after `cipherlog backup open` if it is encrypted, or remove it yourself',
}

function showBackup(
  { output }: Context,
  folder: string,
  contents: BackupContents &
    Partial<FetchedBackup> &
    Completed & { readonly removed?: readonly string[]; readonly spared?: readonly Spared[]; readonly asOf?: number },
): void {
  output.progress(undefined)
  const { treeSize, envelopes, groups, newFiles, checked, filesLacking, removed = [], spared = [] } = contents
  for (const user of filesLacking) {
    output.warn(`The backup lacks the file of ${user}, because no node has offered it. Keep that file with the backup.`)
  }
  for (const { path, reason } of spared)
    output.warn(`${shown(path)} was not removed, because ${sparedBecause[reason]}.`)
  if (contents.lostValues !== undefined) output.warn(acceptedWarning(contents.lostValues))
  if (contents.valuesFromOlder !== undefined)
    output.note(
      `Older backups have supplied ${counted(contents.valuesFromOlder, 'value')} that the replica has lost, or has erased during the copy. \`cipherlog cluster losses\` lists the lost ones.`,
    )
  const fetched = newFiles === undefined ? '' : ` ${newFiles} files are new.`
  output.result(
    { folder, ...contents },
    `Backed up ${treeSize} leaves and the wraps of ${envelopes} envelopes to ${shown(folder)}.${fetched}`,
  )
  if (groups !== undefined)
    output.note(
      `Those leaves are the root log's. The backup also has the leaves of ${counted(groups.copied.length, 'group')}.`,
    )
  if (contents.hasCaughtUp === false) {
    output.warn(
      'No quorum confirmed that this replica is up to date, so the backup may lack the newest writes. Check `cipherlog cluster status`, and back up again.',
    )
  }
  if (removed.length > 0) output.note(`Removed ${removed.map(shown).join(', ')}.`)
  if (checked === 'incremental') {
    output.note(
      `All files and wrapped keys were checked. The clients' signatures, proofs, verdicts and sums of ${contents.leavesReplayedBefore} leaves were not checked again, because the store holds the result of an earlier replay.`,
    )
  }
  if (checked !== 'files') return
  output.note(
    "Its files are intact. The log has an application's own state machine, so verdicts and wrapped keys were not checked: set CIPHERLOG_MACHINES_DIR to the folder of its module.",
  )
}

/** The id of the cluster, from the user's own files. A replica could name any. */
async function clusterOf({ directory }: Context, node: ChosenNode | undefined): Promise<Uint8Array> {
  if (node !== undefined) return (await dataOf(node.configFile)).cluster
  return (await readTrustPolicy((await readProfile(directory)).trustPolicyFile)).cluster
}

const howToComplete = (folder: string): string =>
  `The rest is in ${shown(folder)}. Start a node that has the group, and make another backup. Or run this command on its host before the next backup, and put the folders below \`groups\` and \`envelopes\` together.`

/**
 * Copies the disk of a stopped node. A node has only some of the groups, so other nodes may have to be stopped briefly.
 */
async function copyStopped(
  context: Context,
  folder: string,
  node: ChosenNode,
  store: StoreOptions | undefined,
): Promise<void> {
  const { addToBackup, backUp, readNamedFile } = await import('@cipherlog/server')
  const { makeBackup } = await import('@cipherlog/recovery/backup/kept-backups')
  const { completeBackup, requireAllGroups } = await import('@cipherlog/recovery/backup/checked-backup')
  const data = await dataOf(node.configFile)
  context.output.progress('Copying …')
  const made = await makeBackup(folder, async (to) => {
    let contents = await backUp({ ...data, to })
    for (const other of node.files === undefined ? [] : await listNodes(context.directory)) {
      if (other.number === node.files?.number || (contents.groups?.missing.length ?? 0) === 0) continue
      const options = { ...(await dataOf(other.configFile)), to }
      contents = await whileStopped(other, () => addToBackup(options, contents))
    }
    const files = [(path: string) => readNamedFile(data, path)]
    const onProgress = showSteps(context.output)
    return { ...contents, ...(await completeBackup(to, contents, { cluster: data.cluster, files, store, onProgress })) }
  })
  requireAllGroups(made, howToComplete(folder))
  if (made.groups === undefined) return showBackup(context, folder, made)
  const { loggedChanges } = await import('@cipherlog/storage')
  const { logTime: asOf } = await loggedChanges(join(folder, 'trail'), made.treeSize, { erasures: false })
  context.output.warn(
    `This backup lacks everything that was written after ${new Date(asOf).toISOString()}. A stopped node with many logs is copied as of the last backup of the running cluster. If you can start a quorum, back up the running cluster instead. Otherwise stop all nodes, and leave out --published.`,
  )
  showBackup(context, folder, { ...made, asOf })
}

async function test(
  context: Context,
  folder: string,
  { identity, scratch = tmpdir(), acceptLoss }: TestOptions,
): Promise<void> {
  const { output } = context
  const profile = await readProfile(context.directory)
  const passphrase = await context.passphrase()
  const { readBesideWriter } = await import('@cipherlog/recovery/backup/moving-backup')
  const { withDecrypted } = await import('@cipherlog/recovery/backup/decrypted-backup')
  const { testBackup } = await import('@cipherlog/recovery/restore/test-restore')
  const { removingScratch } = await import('../../session/scratch-folders.ts')
  const { createScratch } = await import('@cipherlog/storage')
  await mkdir(resolve(scratch), { recursive: true })
  // A new private folder, which no other user can have prepared or can read.
  const workFolder = await createScratch(resolve(scratch), 'cipherlog-test')
  const attempt = (backup: string) =>
    withDecrypted(backup, { identity, scratch: workFolder }, async (plain) => {
      if (identity !== undefined && plain === backup)
        output.warn('--identity has no effect, because the backup is not encrypted.')
      const found = await testBackup(profile, {
        backup: plain,
        name: shown(backup),
        scratch: workFolder,
        acceptedLosses: acceptLoss,
        passphrase,
        onProgress: showSteps(output),
        onStep: (step) => output.progress(step),
        onPlan: (plan, accepted) => reviewPlan(output, plan, accepted),
        warn: (text) => output.warn(text),
      })
      return { backup, ...found }
    })
  const onRepeat = () => output.note('The backup has moved or has new logs, so the test begins again.')
  const { backup, ...tested } = await removingScratch([resolve(scratch)], () =>
    readBesideWriter(folder, attempt, onRepeat).finally(() => rm(workFolder, { recursive: true, force: true })),
  )
  output.progress(undefined)
  const lines = tested.namespaces.map(
    ({ namespace, machine, read, unreadable }) =>
      `read      ${namespace} (${machine}): ${read} opened${unreadable === 0 ? '' : `, ${unreadable} for which this keyring has no key`}`,
  )
  output.result(
    { backup, ...tested },
    [
      `backup    ${shown(backup)}`,
      `audited   ${tested.leaves} leaves, from the first one on: every signature, verdict and sum`,
      ...(tested.bases === 0 ? [] : [`compared  ${counted(tested.bases, 'base')} with the replay`]),
      'started   one node on this machine, as the next generation',
      ...lines,
      ...tested.holes.map((position) => `lost      ${position}, so a restore needs --force`),
      ...tested.kitFindings.map(({ says, action }) => `kit       ${says}${action === undefined ? '' : `; ${action}`}`),
      ...tested.missingKeys.map(({ message }) => `missing   ${message}`),
      ...(tested.missingKeys.length === 0 ? ['A cluster can be restored from this backup.'] : []),
    ].join('\n'),
  )
  if (tested.missingKeys.length === 0) return
  throw new CipherlogError(
    'ERR_KEY_MISSING',
    'The backup is complete, but this keyring cannot read all of it. Use the copy of the keyring that made the missing versions, and back that one up. If they are lost for good, rotate the key and retire them with `cipherlog keys retire`.',
  )
}

/** Paths and identity of a node, from its configuration. */
export async function dataOf(configFile: string) {
  const { loadConfig, readNodeKeys } = await import('@cipherlog/server')
  const { clusterOfSigned } = await import('@cipherlog/registry')
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  const { peerId } = await readNodeKeys(config.keysFile, config.token)
  const { dataDir, machinesDir } = config
  return { dataDir, machinesDir, cluster: clusterOfSigned(await readBytes(config.genesisFile)), peerId }
}
