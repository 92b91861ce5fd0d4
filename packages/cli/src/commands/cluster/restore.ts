/** `cipherlog restore`: starts the next generation of a cluster from backups and stopped nodes. */
import { access } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { integer } from '../../arguments/arguments.ts'
import { clusterFiles, listNodes } from '@cipherlog/cluster/layout'
import { isOnDemand, withStartLock } from '@cipherlog/cluster/local/on-demand'
import { runningPid } from '@cipherlog/cluster/processes/pid-file'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import { generationMax } from '@cipherlog/recovery/restore/generation'
import type { DryRun, Restored } from '@cipherlog/recovery/restore/restore-cluster'
import type { SourceFolder } from '@cipherlog/recovery/rescue/sources'
import { planSummary, reviewPlan, type PlanSummary } from '../../terminal/plan-text.ts'
import { parseMoment } from '@cipherlog/common/units'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { UsageError } from '@cipherlog/common/exit-codes'
import { exists } from '@cipherlog/common/files'
import { ignoreInGit } from '@cipherlog/common/git-ignore'
import { hostList, requireHosts } from '@cipherlog/cluster/hosts'
import { showSteps } from '../../terminal/progress-bar.ts'
import { hostAlias } from './init.ts'
import { shown } from '@cipherlog/common/shown-path'

export function addRestore(program: CliCommand): void {
  program
    .command('restore')
    .summary('restore the cluster from backups and stopped nodes')
    .description(
      'start the next generation of the cluster with new nodes, from all that the sources hold. Later writes are lost',
    )
    .argument(
      '<source...>',
      'a backup of any kind, a folder of backups, the folder or number of a stopped node, or a folder of nodes',
    )
    .option('--identity <file>', 'the age identity file, if the backup is encrypted')
    .option(
      '-n, --nodes <n>',
      'the number of replicas in the new generation; a local node of `open` stays alone',
      integer(1, 7),
      3,
    )
    .option('--hosts <list>', 'hosts of the new replicas, separated by commas; default: this machine', hostList)
    .addOption(hostAlias().conflicts('hosts'))
    .option('--base-port <port>', 'with --hosts: the first API port, as for `init`', integer(1, 65_000))
    .option(
      '--erasures <path...>',
      'keep later erasures and revocations: a list from `cipherlog erase --export`, a newer backup, or the folder of an old node',
    )
    .option(
      '--until <time>',
      'leave out what was written later, such as 2026-12-24T18:00 (UTC) or 2h (ago); erasures and revocations stay',
      (text: string) => parseMoment(text, Date.now()),
    )
    .option('--dry-run', 'print the plan, and change nothing')
    .option('--fast', 'begin at the newest base that a quorum has signed, and copy the history while the nodes serve')
    .option('--force', 'restore although the plan names data that cannot be made whole')
    .option(
      '--settle',
      'repeat many erasures in a tail of the old logs, although that needs rules 6, and no witness signs a tail',
    )
    .option('--skip-revocations', 'name the revocations that came after the backup, but do not repeat them')
    .option(
      '--generation <n>',
      'the number of the new generation, above that of every earlier attempt; default: the next one, or a random one after `kit recover`',
      integer(1, generationMax),
    )
    .option('--allow-running', 'restore although the old cluster still answers on other hosts, as in a rehearsal')
    .handle(async (context, paths: string[], given: RestoreArguments, command: CliCommand) => {
      const profile = await readProfile(context.directory)
      const isCountGiven = command.getOptionValueSource('nodes') === 'cli'
      const staysAlone = !isCountGiven && isOnDemand(profile)
      const options = staysAlone ? { ...given, nodes: 1 } : given
      const { host, hosts = host } = options
      if (hosts !== undefined) {
        const named = hosts.map((name) => ({ name }))
        await requireHosts(named, isCountGiven ? options.nodes : undefined)
      } else if (!isCountGiven && profile.endpoints.length > options.nodes) {
        context.output.warn(
          `The cluster directory lists ${profile.endpoints.length} nodes, but the restore creates only ${options.nodes}. Pass --nodes, or run \`cipherlog cluster add\` afterwards.`,
        )
      }
      if (options.dryRun === true) return restore(context, profile, paths, options)
      await withStartLock(context.directory, async () => {
        await requireStopped(context.directory)
        await requireSilent(context, profile, options.allowRunning === true)
        await ignoreInGit(context.directory)
        await restore(context, profile, paths, options)
      })
    })
}

async function restore(
  context: Context,
  profile: Profile,
  paths: readonly string[],
  options: RestoreArguments,
): Promise<void> {
  const { output, directory } = context
  const { until, erasures = [], force = false, identity, fast, generation, skipRevocations, settle } = options
  const { nodes, host, hosts = host, basePort } = options
  // Fails early, before the long audit.
  for (const path of erasures) await access(path)
  const { dryRun, restoreCluster } = await import('@cipherlog/recovery/restore/restore-cluster')
  const { sourcesAt } = await import('@cipherlog/recovery/rescue/source-paths')
  const { allDecrypted, isAnyEncrypted, withSources } = await import('@cipherlog/recovery/restore/opened-sources')
  const { withOlderSources } = await import('@cipherlog/recovery/restore/older-sources')
  const passphrase = await context.passphrase()
  const named = await sourcesAt(directory, paths, until)
  const backups = named.flatMap(({ folder, isNode }) => (isNode ? [] : folder))
  if (fast === true) await requireReadableSeed(directory, backups)
  if (identity !== undefined && !(await isAnyEncrypted(backups, erasures)))
    output.warn('--identity has no effect, because none of these backups is encrypted.')
  const onDamage = (text: string) => output.warn(`${text} The restore goes on without that file.`)
  const open = { identity, scratch: directory, onDamage }
  let plan: PlanSummary | undefined
  let isMended = false
  // An ordinary restore that continues as a rescue reads its backup twice.
  const said = new Set<string>()
  const isNew = (text: string): boolean => said.size < said.add(text).size
  const action: (...args: Parameters<typeof dryRun>) => Promise<DryRun | Restored> =
    options.dryRun === true ? dryRun : restoreCluster
  const run = (sources: readonly SourceFolder[], acceptsGaps: boolean, onPlanned: () => void) =>
    allDecrypted(
      sources.map(({ folder }) => folder),
      open,
      (folders) =>
        withSources(backups, erasures, open, (searched) =>
          action(profile, {
            nodes: hosts?.length ?? nodes,
            hosts,
            basePort,
            generation,
            skipRevocations,
            settle,
            until,
            fast,
            ...searched,
            sources: sources.map((source, i) => ({ ...source, folder: folders[i]! })),
            // The sources themselves know the revocations in the leaves that are left out.
            newerBackups: [
              ...searched.newerBackups,
              ...(until === undefined && backups.length === 1 && named.length === 1
                ? []
                : folders.slice(0, named.length)),
            ],
            passphrase,
            onDamage: acceptsGaps ? (text) => ((isMended = true), output.warn(text)) : undefined,
            onProgress: showSteps(output),
            warn: (text) => isNew(text) && output.warn(text),
            note: (text) => isNew(text) && output.note(text),
            onPlan(found, accepted) {
              onPlanned()
              reviewPlan(output, found, acceptsGaps ? 'all' : accepted)
              plan = planSummary(found)
            },
            onStep: (step) => output.progress(step),
            onUnknownErasures: (groups) => acceptReturning(context, groups, options.dryRun !== true),
          }),
        ),
    )
  const { removingScratch } = await import('../../session/scratch-folders.ts')
  const done = await removingScratch([directory, tmpdir()], () =>
    withOlderSources(named, { force, readsEncrypted: identity !== undefined && fast !== true, output }, run),
  )
  output.progress(undefined)
  if (force && !plan?.gaps.length && !isMended) output.warn('--force has no effect, because the backup is whole.')
  if (settle === true && !done.addsTail) output.warn('--settle has no effect, because the erasures need no new tail.')
  const { showDryRun, showRestored } = await import('./restore-report.ts')
  const circumstances = { plan, hasSurvivors: named.some(({ isNode }) => isNode), goesBack: until !== undefined }
  if ('logs' in done) showDryRun(context, done, circumstances)
  else showRestored(context, done, { ...circumstances, areLocal: hosts === undefined })
  if (done.unappliedIn === undefined) return
  const outcome =
    'logs' in done ? 'A restore would succeed, but cannot' : 'The cluster is restored, but the restore could not'
  const message = `${outcome} repeat an erasure that only the write-ahead log in ${shown(done.unappliedIn)} has. Repeat the last erasures before clients connect.`
  throw new CipherlogError('ERR_BACKUP_ERASURES', message, { details: { directory: done.unappliedIn } })
}

/** After `--fast`, the nodes themselves read the backup. */
async function requireReadableSeed(directory: string, backups: readonly string[]): Promise<void> {
  const { isEncrypted } = await import('@cipherlog/recovery/backup/decrypted-backup')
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

/** Prompts at a terminal; otherwise continues with a warning. @throws UsageError if the user declines. */
async function acceptReturning(context: Context, groups: readonly string[], mayAsk: boolean): Promise<void> {
  context.output.progress(undefined)
  const where = groups.length === 0 ? '' : ` in ${groups.join(', ')}`
  context.output.warn(
    `No node here can say what was erased${where === '' ? ' or revoked' : ''} after the backup${where}. That comes back, unless --erasures names a newer backup or a list.`,
  )
  if (!mayAsk || context.output.json || context.stdin.isTTY !== true) return
  if (!(await confirm(context, 'Restore anyway?'))) throw new UsageError('Nothing was restored.')
}

interface RestoreArguments {
  readonly until?: number
  readonly force?: boolean
  readonly fast?: boolean
  readonly settle?: boolean
  readonly dryRun?: boolean
  readonly identity?: string
  readonly nodes: number
  readonly host?: readonly string[]
  readonly hosts?: readonly string[]
  readonly basePort?: number
  readonly erasures?: readonly string[]
  readonly skipRevocations?: boolean
  readonly generation?: number
  readonly allowRunning?: boolean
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
async function requireSilent({ directory, output }: Context, profile: Profile, isAllowed: boolean): Promise<void> {
  const loss = 'The restored cluster will lack every write that they acknowledge.'
  // The old pods keep their volumes until the restore has succeeded, and `kubernetes approve` refuses to begin beside them.
  if (await exists(join(directory, clusterFiles.release))) {
    return output.warn(`The old pods may still run, so stop your clients until they are deleted. ${loss}`)
  }
  const { findAnswering } = await import('@cipherlog/recovery/restore/old-replicas')
  const endpoints = await findAnswering(profile)
  if (endpoints.length === 0) return
  const found = `Nodes of this cluster still run at ${endpoints.join(', ')}. ${loss}`
  if (isAllowed) return output.warn(found)
  throw new CipherlogError('ERR_ALREADY_RUNNING', `${found} Stop them, or add --allow-running for a rehearsal.`, {
    details: { endpoints },
  })
}
