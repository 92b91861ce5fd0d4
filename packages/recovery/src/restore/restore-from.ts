/** Restores a cluster from the paths that an operator names: checks that the old nodes have stopped, and opens and completes the sources. */
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Profile } from '@cipherlog/client/profile'
import { clusterFiles, listNodes } from '@cipherlog/cluster/layout'
import { withStartLock } from '@cipherlog/cluster/local/on-demand'
import { runningPid } from '@cipherlog/cluster/processes/pid-file'
import { UsageError } from '@cipherlog/common/exit-codes'
import { ignoreInGit } from '@cipherlog/common/git-ignore'
import type { Reporter } from '@cipherlog/common/reporter'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import type { SourceFolder } from '../rescue/sources.ts'
import { reviewPlan, planSummary, type PlanSummary } from '../rescue/review-plan.ts'
import { sourcesAt } from '../rescue/source-paths.ts'
import { isEncrypted } from '../backup/decrypted-backup.ts'
import type { Display } from '../display.ts'
import { dryRun, restoreCluster, type DryRun, type Restored, type RestoreOptions } from './restore-cluster.ts'
import { allDecrypted, isAnyEncrypted, withSources } from './opened-sources.ts'
import { withOlderSources } from './older-sources.ts'
import { findUnknownLogs, readList } from './changes-since.ts'
import { restoredNodesMax } from './generation.ts'
import { findAnswering } from './old-replicas.ts'
import { describePermanentLoss, type PermanentLoss } from './revocations/permanent-losses.ts'

export interface RestoreSession extends Display {
  /** Asks a person. Without one, the answer is no. */
  readonly confirm: (question: string) => Promise<boolean>
  /** It is asked for after the quick checks. */
  readonly passphrase: () => Promise<string>
}

/** The options of `cipherlog restore`, whose help describes them. */
export interface RestoreRequest extends Pick<
  RestoreOptions,
  'hosts' | 'basePort' | 'generation' | 'until' | 'fast' | 'settle' | 'skipRevocations'
> {
  /** Default: one for each of `hosts`, or else as many as the directory lists. */
  readonly nodes?: number | undefined
  /** Accepts that erased data and revoked rights return if no source knows of them, and that permanent logs lose events. */
  readonly yes?: boolean | undefined
  /** Not a part of `yes`, which scripts give to every restore from a backup. */
  readonly trustClock?: boolean | undefined
  readonly erasures?: readonly string[] | undefined
  readonly identity?: string | undefined
  readonly force?: boolean | undefined
  readonly dryRun?: boolean | undefined
  readonly allowRunning?: boolean | undefined
}

export interface RestoreOutcome {
  readonly done: DryRun | Restored
  /** Set if the logs had to be finished first. */
  readonly plan: PlanSummary | undefined
  readonly hasSurvivors: boolean
}

/**
 * The caller reports the outcome, and then calls {@link requireApplied}.
 * @param paths - backups, folders of backups, and folders or numbers of stopped nodes.
 * @throws CipherlogError `ERR_ALREADY_RUNNING`; as `restoreCluster`.
 */
export function restoreFrom(
  session: RestoreSession,
  profile: Profile,
  paths: readonly string[],
  request: RestoreRequest,
): Promise<RestoreOutcome> {
  const { directory } = profile
  if (request.dryRun === true) return fromSources(session, profile, paths, request)
  return withStartLock(directory, async () => {
    await requireStopped(directory)
    await requireSilent(session.output, profile, request.allowRunning === true)
    await ignoreInGit(directory)
    return fromSources(session, profile, paths, request)
  })
}

async function fromSources(
  session: RestoreSession,
  profile: Profile,
  paths: readonly string[],
  options: RestoreRequest,
): Promise<RestoreOutcome> {
  const [{ output }, { directory }] = [session, profile]
  const { until, erasures = [], force = false, identity, fast, generation, skipRevocations, settle } = options
  const { hosts, basePort } = options
  const nodes = hosts?.length ?? options.nodes ?? profile.endpoints.length
  if (nodes > restoredNodesMax) {
    const message = `The cluster directory lists ${nodes} nodes, and a restore creates at most ${restoredNodesMax}. Give --nodes, and run \`cipherlog cluster add\` afterwards.`
    throw new UsageError(message)
  }
  // Fails early, before the long audit.
  for (const path of erasures) await requireWholeList(session, path, options)
  const passphrase = await session.passphrase()
  const named = await sourcesAt(directory, paths, until)
  const backups = named.flatMap(({ folder, isNode }) => (isNode ? [] : folder))
  if (fast === true) await requireReadableSeed(directory, backups)
  if (identity !== undefined && !(await isAnyEncrypted(backups, erasures)))
    output.warn('--identity has no effect, because none of these backups is encrypted.')
  const onDamage = (text: string) => output.warn(`${text} The restore goes on without that file.`)
  const open = { identity, scratch: directory, onDamage }
  let plan: PlanSummary | undefined
  let isMended = false
  let needsCheck = options.yes !== true && erasures.length === 0 && !named.some(({ isNode }) => isNode)
  // An ordinary restore that continues as a rescue reads its backup twice.
  const said = new Set<string>()
  const isNew = (text: string): boolean => said.size < said.add(text).size
  const action: (...args: Parameters<typeof dryRun>) => Promise<DryRun | Restored> =
    options.dryRun === true ? dryRun : restoreCluster
  const run = (all: readonly SourceFolder[], acceptsGaps: boolean, onPlanned: () => void) => {
    const sources = all.filter(({ sharedOrigins }) => sharedOrigins === undefined)
    return allDecrypted(
      sources.map(({ folder }) => folder),
      open,
      async (folders) => {
        if (needsCheck) await requireKnownErasures(session, directory, folders, options.dryRun === true)
        needsCheck = false
        return withSources(backups, erasures, open, (searched) =>
          action(profile, {
            nodes,
            hosts,
            basePort,
            generation,
            skipRevocations,
            settle,
            until,
            fast,
            ...searched,
            sources: sources.map((source, i) => ({ ...source, folder: folders[i]! })),
            otherHistories: all.filter((each) => !sources.includes(each)),
            // The sources themselves know the revocations in the leaves that are left out.
            newerBackups: [
              ...searched.newerBackups,
              ...(until === undefined && backups.length === 1 && named.length === 1
                ? []
                : folders.slice(0, named.length)),
            ],
            passphrase,
            onDamage: acceptsGaps ? (text) => ((isMended = true), output.warn(text)) : undefined,
            onProgress: session.showSteps(),
            warn: (text) => isNew(text) && output.warn(text),
            note: (text) => isNew(text) && output.note(text),
            onPlan(found, accepted) {
              onPlanned()
              reviewPlan(session, found, acceptsGaps ? 'all' : accepted)
              plan = planSummary(found)
            },
            onPermanentLosses: options.yes === true ? undefined : (losses) => requireAgreed(session, losses),
            onLeap:
              options.trustClock === true
                ? undefined
                : (newest) => requireRightClock(session, newest, options.dryRun === true),
            onStep: (step) => output.progress(step),
          }),
        )
      },
    )
  }
  const done = await withOlderSources(
    named,
    { force, readsEncrypted: identity !== undefined && fast !== true, output },
    run,
  )
  output.progress(undefined)
  if (force && !plan?.gaps.length && !isMended) output.warn('--force has no effect, because the backup is whole.')
  if (settle === true && !done.addsTail) output.warn('--settle has no effect, because the erasures need no new tail.')
  return { done, plan, hasSurvivors: named.some(({ isNode }) => isNode) }
}

/** A list ends with lines that say how far it reaches. Only those of 0.1.0 never had them. @throws UsageError unless the operator agrees. */
async function requireWholeList(session: RestoreSession, path: string, { yes, dryRun }: RestoreRequest): Promise<void> {
  const source = await stat(path)
  // A pipe can be read only once, so its end is unknown here.
  if (source.isDirectory() || (source.isFile() && (await readList(path)).ends.length > 0) || yes === true) return
  const loss = `${shown(path)} is not a file that ends as an exported list of erasures does. If it was cut off, what the lost lines erased or revoked comes back.`
  await requireConsent(session, { loss, remedy: 'Copy the list again, or accept this with --yes.' }, dryRun === true)
}

/**
 * A backup cannot know what was erased or revoked after it. The replay may take hours, so the question comes before it.
 * @throws UsageError unless the nodes of the directory know it, or the operator agrees.
 */
async function requireKnownErasures(
  session: RestoreSession,
  directory: string,
  backups: readonly string[],
  isDryRun: boolean,
): Promise<void> {
  const groups = await findUnknownLogs(directory, backups)
  if (groups === undefined) return
  const what = groups.length === 0 ? 'erased or revoked' : `erased in ${groups.join(', ')}`
  const loss = `No node here can say what was ${what} after the backup, so that comes back.`
  const remedy = 'Name a list, a newer backup or an old node with --erasures, or accept this with --yes.'
  await requireConsent(session, { loss, remedy }, isDryRun)
}

/** @throws UsageError unless the operator agrees. */
async function requireAgreed(session: RestoreSession, losses: readonly PermanentLoss[]): Promise<void> {
  const loss = losses.map(describePermanentLoss).join(' ')
  const remedy = 'Add a newer backup or the folder of an old node as a source, or accept the loss with --yes.'
  await requireConsent(session, { loss, remedy }, false)
}

/** The new generation begins at this machine's time, and log time never goes back. @throws UsageError unless the operator agrees. */
async function requireRightClock(session: RestoreSession, newest: number, isDryRun: boolean): Promise<void> {
  const [now, then] = [Date.now(), newest].map((time) => new Date(time).toISOString())
  const loss = `This machine's clock shows ${now}, and the sources end at ${then}. Every value, grant and permanent term that is due by that clock ends for good.`
  const remedy = 'Correct the clock, or confirm it with --trust-clock.'
  await requireConsent(session, { loss, remedy, question: 'Is the clock right?' }, isDryRun)
}

async function requireConsent(
  { output, confirm }: RestoreSession,
  { loss, remedy, question = 'Restore anyway?' }: { loss: string; remedy: string; question?: string },
  isDryRun: boolean,
): Promise<void> {
  output.progress(undefined)
  if (isDryRun) return output.warn(`${loss} ${remedy}`)
  if (!(await confirm(`${loss} ${question}`))) throw new UsageError(`${loss} Nothing was restored. ${remedy}`)
}

/** The cluster is needed whatever else is wrong, so this comes last. @throws CipherlogError `ERR_BACKUP_ERASURES` */
export function requireApplied(done: DryRun | Restored): void {
  if (done.unappliedIn === undefined) return
  const outcome =
    'logs' in done ? 'A restore would succeed, but cannot' : 'The cluster is restored, but the restore could not'
  const message = `${outcome} repeat an erasure that only the write-ahead log in ${shown(done.unappliedIn)} has. Repeat the last erasures before clients connect.`
  throw new CipherlogError('ERR_BACKUP_ERASURES', message, { details: { directory: done.unappliedIn } })
}

/** After `--fast`, the nodes themselves read the backup. */
async function requireReadableSeed(directory: string, backups: readonly string[]): Promise<void> {
  const encrypted = backups.find(isEncrypted)
  if (encrypted !== undefined)
    throw new UsageError(
      `With --fast, the nodes read ${shown(encrypted)} themselves; decrypt it first with \`cipherlog backup open\`.`,
    )
  if (await exists(join(directory, clusterFiles.release)))
    throw new UsageError(
      'With --fast, the nodes read the backup themselves, which the pods of the chart cannot; leave it out.',
    )
}

/** A running node could continue with entries that the restore removes. */
async function requireStopped(directory: string): Promise<void> {
  for (const node of await listNodes(directory)) {
    const pid = await runningPid(node)
    if (pid === undefined) continue
    const message = `Node ${node.number} runs (process ${pid}); stop all nodes with \`cipherlog down\` before a restore.`
    throw new CipherlogError('ERR_ALREADY_RUNNING', message, { details: { node: node.number, pid } })
  }
}

/** As {@link requireStopped}, for nodes that run elsewhere. */
async function requireSilent(output: Reporter, profile: Profile, isAllowed: boolean): Promise<void> {
  const loss = 'The restored cluster will lack every write that they acknowledge.'
  // The old pods keep their volumes until the restore has succeeded, and their names may not resolve here.
  if (await exists(join(profile.directory, clusterFiles.release))) {
    if (isAllowed) return
    const message = `The old pods run until you delete them. ${loss} Stop your clients, and add --allow-running.`
    throw new CipherlogError('ERR_ALREADY_RUNNING', message)
  }
  const endpoints = await findAnswering(profile)
  if (endpoints.length === 0) return
  const found = `Nodes of this cluster still run at ${endpoints.join(', ')}. ${loss}`
  if (isAllowed) return output.warn(found)
  throw new CipherlogError('ERR_ALREADY_RUNNING', `${found} Stop them, or add --allow-running for a rehearsal.`, {
    details: { endpoints },
  })
}
