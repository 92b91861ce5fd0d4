/** `cipherlog restore`: starts the next generation of a cluster from backups and stopped nodes. */
import { tmpdir } from 'node:os'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import { hostList, requireHosts } from '@cipherlog/cluster/hosts'
import { parseMoment } from '@cipherlog/common/units'
import { generationMax, restoredNodesMax } from '@cipherlog/recovery/restore/generation'
import type { RestoreRequest } from '@cipherlog/recovery/restore/restore-from'
import { integer, noteTimes } from '../../arguments/arguments.ts'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { displayOn } from '../../terminal/recovery-display.ts'

const aboutResult = `
With --json, \`revocations\` and \`settings\` list the later changes as \`repeated\`
and \`notRepeated\`. \`mayHaveReturned\` names the kinds of changes that no source
shows after the time \`searchedUntil\`, and \`permanentLosses\` what permanent logs
lose. \`receiptGrowthBytes\` and \`addsTail\` give the cost of repeating erasures.
`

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
      'the number of replicas in the new generation; default: as many as before',
      integer(1, restoredNodesMax),
    )
    .option('--hosts <list>', 'hosts of the new replicas, separated by commas; default: this machine', hostList)
    .option('--base-port <port>', 'with --hosts: the first API port, as for `init`', integer(1, 65_000))
    .option(
      '--erasures <path...>',
      'keep later erasures and revocations: a list from `cipherlog erase --export`, a newer backup, or the folder of an old node',
    )
    .option(
      '--until <time>',
      'leave out what was written later, such as 2026-12-24T18:00Z or 2h (ago); erasures and revocations stay',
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
      'the number of the new generation, above that of every earlier attempt; default: drawn from the clock',
      integer(1, generationMax),
    )
    .option(
      '--allow-running',
      'restore although the old nodes still run on other hosts, as in a rehearsal or on Kubernetes',
    )
    .option('--yes', 'accept that permanent logs lose events, and that unknown erasures and revocations are undone')
    .option('--trust-clock', "confirm this machine's clock, although the sources are over 30 days old by it")
    .addHelpText('after', aboutResult)
    .handle(async (context, paths: string[], request: RestoreRequest) => {
      noteTimes(context.output, { until: request.until })
      const profile = await readProfile(context.directory)
      const hosts = request.hosts?.map((name) => ({ name }))
      if (hosts !== undefined) await requireHosts(hosts, request.nodes)
      await restore(context, profile, paths, request)
    })
}

async function restore(
  context: Context,
  profile: Profile,
  paths: readonly string[],
  request: RestoreRequest,
): Promise<void> {
  const { requireApplied, restoreFrom } = await import('@cipherlog/recovery/restore/restore-from')
  const { removingScratch } = await import('../../session/scratch-folders.ts')
  const session = {
    ...displayOn(context.output),
    passphrase: () => context.passphrase(),
    confirm: (question: string) => confirm(context, question),
  }
  const { done, ...found } = await removingScratch([context.directory, tmpdir()], () =>
    restoreFrom(session, profile, paths, request),
  )
  const { showDryRun, showRestored } = await import('./restore-report.ts')
  const circumstances = { ...found, goesBack: request.until !== undefined }
  if ('logs' in done) showDryRun(context, done, circumstances)
  else showRestored(context, done, { ...circumstances, areLocal: request.hosts === undefined })
  requireApplied(done)
}
