/** `cipherlog restore`: starts the next generation of a cluster from a backup. */
import { access } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { integer } from '../../arguments/arguments.ts'
import { clusterFiles, listNodes } from '../../admin/cluster/layout.ts'
import { runningPid } from '../../admin/cluster/processes/pid-file.ts'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import { generationMax } from '../../admin/restore/generation.ts'
import type { Restored } from '../../admin/restore/restore-cluster.ts'
import { planSummary, reviewPlan } from '../../admin/rescue/plan-text.ts'
import { parseMoment } from '../../arguments/units.ts'
import { confirm } from '../../terminal/confirm.ts'
import type { CliCommand, Context } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { exists } from '../../files.ts'
import { ignoreInGit } from '../../git-ignore.ts'
import { hostList, requireHosts } from '../../arguments/hosts.ts'
import { showSteps } from '../../terminal/progress-bar.ts'
import { hostAlias } from './init.ts'
import { shown } from '../../terminal/shown-path.ts'

export function addRestore(program: CliCommand): void {
  program
    .command('restore')
    .summary('restore the cluster from a backup')
    .description(
      'start the next generation of the cluster from a backup, with new nodes. Writes after the backup are lost',
    )
    .argument('<backup>', 'a backup, or a folder of backups, of which the newest is used')
    .option('--identity <file>', 'the age identity file, if the backup is encrypted')
    .option('-n, --nodes <n>', 'the number of replicas in the new generation', integer(1, 7), 3)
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
    .option('--force', 'restore although the plan names data that cannot be made whole')
    .option('--skip-revocations', 'name the revocations that came after the backup, but do not repeat them')
    .option(
      '--generation <n>',
      'the number of the new generation, above that of every earlier attempt; default: the next one, or a random one after `kit recover`',
      integer(1, generationMax),
    )
    .option('--allow-running', 'restore although the old cluster still answers on other hosts, as in a rehearsal')
    .handle(async (context, backup: string, options: RestoreArguments, command: CliCommand) => {
      const profile = await readProfile(context.directory)
      const { host, hosts = host, basePort } = options
      const nodes = hosts?.length ?? options.nodes
      const nodesGiven = command.getOptionValueSource('nodes') === 'cli'
      if (hosts !== undefined) {
        const named = hosts.map((name) => ({ name }))
        await requireHosts(named, nodesGiven ? options.nodes : undefined)
      }
      await requireStopped(context.directory)
      await requireSilent(context, profile, options.allowRunning === true)
      await ignoreInGit(context.directory)
      // Fails early, before the long audit.
      for (const path of options.erasures ?? []) await access(path)
      const { restoreCluster } = await import('../../admin/restore/restore-cluster.ts')
      const passphrase = await context.passphrase()
      const onProgress = showSteps(context.output)
      const { backupAt } = await import('../../admin/backup/kept-backups.ts')
      const { withDecrypted } = await import('../../admin/backup/decrypted-backup.ts')
      const { isAnyEncrypted, withSources } = await import('../../admin/restore/opened-sources.ts')
      const chosen = await backupAt(resolve(backup))
      if (options.identity !== undefined && !(await isAnyEncrypted(chosen, options.erasures ?? []))) {
        context.output.warn('--identity has no effect, because none of these backups is encrypted.')
      }
      const open = { identity: options.identity, scratch: context.directory }
      const { until, force = false } = options
      let plan: ReturnType<typeof planSummary> | undefined
      const restored = await withDecrypted(chosen, open, (folder) =>
        withSources(chosen, options.erasures ?? [], open, (sources) =>
          restoreCluster(profile, {
            backup: folder,
            nodes,
            passphrase,
            onProgress,
            ...sources,
            // The backup itself knows the revocations after that time.
            newerBackups: [...sources.newerBackups, ...(until === undefined ? [] : [folder])],
            until,
            warn: (text) => context.output.warn(text),
            onPlan(found, accepted) {
              reviewPlan(context.output, found, force ? 'all' : accepted)
              plan = planSummary(found)
            },
            generation: options.generation,
            skipRevocations: options.skipRevocations,
            onStep: (step) => context.output.progress(step),
            onUnknownErasures: (groups) => acceptReturning(context, groups),
            ...(hosts === undefined ? {} : { hosts }),
            ...(basePort === undefined ? {} : { basePort }),
          }),
        ),
      )
      context.output.progress(undefined)
      if (force && !plan?.gaps.length) context.output.warn('--force has no effect, because the backup is whole.')
      const aside =
        restored.setAside === undefined ? '' : ` The previous nodes were moved to ${shown(restored.setAside)}.`
      const how =
        hosts === undefined
          ? 'start it with `cipherlog up`'
          : `move each folder below ${shown(join(context.directory, 'hosts'))} to its host, start the node there, then run \`cipherlog up\` here`
      const { partlyErasedWarning } = await import('../../admin/restore/erasure-scope.ts')
      const warnings = [
        ...warningsOf(restored),
        ...restored.partlyErased.map(partlyErasedWarning),
        ...restored.nodeWarnings,
        ...restored.accessWarnings,
      ]
      context.output.result(
        { ...restored, plan, accessWarnings: undefined, nodeWarnings: undefined, warnings },
        `Generation ${restored.generation} continues after ${restored.treeSize} leaves; ${how}.${aside}`,
      )
      for (const { message } of [...restored.revocations.repeated, ...restored.settings.repeated])
        context.output.note(`Repeated: ${message}`)
      for (const warning of warnings) context.output.note(warning)
      if (restored.keptBackup !== undefined)
        context.output.note(`Keep ${shown(restored.keptBackup)}, because every new replica begins with it.`)
      if (restored.erased > 0) {
        context.output.note(`${restored.erased} names and subjects that were erased after the backup stay erased.`)
      }
      if (restored.erasures !== undefined) {
        const file = shown(restored.erasures)
        context.output.note(
          `There were too many erasures to repeat at once, so some erased data is back. Erase it before anyone writes, with \`cipherlog erase --list ${file}\``,
        )
      }
      context.output.note(
        `Another client that saw more than the backup held stops with ERR_POLICY_RESTORED; to accept the loss, move its ${clusterFiles.memory} away.`,
      )
    })
}

/** Warnings that the operator must read before the cluster starts. */
function warningsOf(restored: Restored): string[] {
  const { revocations, settings, rotated, mayHaveReturned, searchedUntil, filesLacking } = restored
  const what = mayHaveReturned.map((kind) =>
    kind === 'erasures' ? 'erased data' : 'revoked clients, grants, readers, operators and keys',
  )
  const readers = mayHaveReturned.includes('revocations')
    ? ' A reader that joined after that time is not listed, but still has the keys: run `cipherlog keys rotate NAMESPACE --grace 0s` for each keyset that it could read. Later settings are lost too: if you lengthened a retention, start the nodes with storage.pause_retention until you have repeated that.'
    : ''
  const unknown = `What was taken away after ${new Date(searchedUntil).toISOString()} could not all be searched, so ${what.join(', and ')} may have returned. Restore again with a newer source in --erasures, or repeat those changes before clients connect.${readers}`
  return [
    ...revocations.notRepeated.map(({ message }) => `Not repeated, so a right may have returned: ${message}`),
    ...settings.notRepeated.map(({ message }) => `Not repeated: ${message}`),
    ...rotated.map(
      (keyset) => `The ${keyset} has a new version. This keyring may have the only copy of its secret, so back it up.`,
    ),
    ...(what.length === 0 ? [] : [unknown]),
    ...filesLacking.map(
      (user) =>
        `The file of ${user} was not found, so its writers get ERR_CEREMONY_MISSING. Register it again with \`cipherlog ceremony register\` or \`cipherlog circuits register\`.`,
    ),
  ]
}

/** Prompts at a terminal; otherwise continues with a warning. @throws UsageError if the user declines. */
async function acceptReturning(context: Context, groups: readonly string[]): Promise<void> {
  context.output.progress(undefined)
  const where = groups.length === 0 ? '' : ` in ${groups.join(', ')}`
  context.output.note(
    `No node here can say what was erased${where === '' ? ' or revoked' : ''} after the backup${where}. That comes back, unless --erasures names a newer backup or a list.`,
  )
  if (context.output.json || context.stdin.isTTY !== true) return
  if (!(await confirm(context, 'Restore anyway?'))) throw new UsageError('Nothing was restored.')
}

interface RestoreArguments {
  readonly until?: number
  readonly force?: boolean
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
  const { findAnswering } = await import('../../admin/restore/old-replicas.ts')
  const endpoints = await findAnswering(profile)
  if (endpoints.length === 0) return
  const found = `Nodes of this cluster still run at ${endpoints.join(', ')}. ${loss}`
  if (isAllowed) return output.warn(found)
  throw new CipherlogError('ERR_ALREADY_RUNNING', `${found} Stop them, or add --allow-running for a rehearsal.`, {
    details: { endpoints },
  })
}
