/**
 * `cipherlog backup`: copies the data that a restore needs, without keys. `cipherlog backup test` restores it as a
 * trial.
 */
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { readProfile } from '@cipherlog/client/profile'
import { nodeNumbered } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { requireWritable } from '@cipherlog/common/files'
import { shown } from '@cipherlog/common/shown-path'
import { parseLongDuration } from '@cipherlog/common/units'
import { CipherlogError, counted } from '@cipherlog/core'
import type { Spared } from '@cipherlog/recovery/backup/kept-backups'
import { acceptedWarning } from '@cipherlog/recovery/backup/losses/accepted-losses'
import type { BackupSession, TakenBackup, ChosenNode } from '@cipherlog/recovery/backup/run/session'
import { Option } from 'commander'
import { collect, integer, acceptLossHelp } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { displayOn } from '../../terminal/recovery-display.ts'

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

const aboutBackups = `
If no quorum confirms that the source is up to date, the command ends with 69.
With --keep, it fails unless the new backup extends the previous one.

With groups, the command appends a key event that gives all logs one backup point.
With --node, the node signs that event, at most once in ten minutes. If several
operators must sign key events, they must run the command without --node.

--node with a stopped node saves all that its disk holds. Only \`restore\` and
\`backup test\` accept such a folder, or a folder of --follow.

You can delete the folder of --store between runs. It holds no values and no keys.
\`restore\` and \`backup test\` never use it.
`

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
      parseLongDuration,
    )
    .option('--once', 'with --follow: end as soon as the folder has caught up')
    .addHelpText('after', aboutBackups)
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
  const { node: chosen = [], keep, encryptTo: recipients, store, older, force, published } = options
  if (options.follow === true) {
    if (chosen.length > 1) throw new UsageError('--follow finds all nodes through one of them; give --node once.')
    const own = chosen[0] === undefined ? undefined : await nodeAt(context, chosen[0])
    const { follow } = await import('./backup-follow.ts')
    const { history: historyMs, once = false } = options
    return follow(context, folder, { node: own, historyMs, once })
  }
  const nodes = await Promise.all(chosen.map((each) => nodeAt(context, each)))
  const { takeBackup } = await import('@cipherlog/recovery/backup/run/take-backup')
  const session: BackupSession = {
    ...displayOn(context.output),
    directory: context.directory,
    withLog: (use) => withReadOnlyLog(context, use),
    withOperator: (use) => withOperator(context, use),
  }
  showBackup(context, await takeBackup(session, folder, { nodes, keep, recipients, store, older, force, published }))
}

async function nodeAt({ directory }: Context, chosen: string): Promise<ChosenNode> {
  if (!/^\d+$/.test(chosen)) return { name: chosen, configFile: join(chosen, 'node.toml'), files: undefined }
  const files = await nodeNumbered(directory, integer(1, 99)(chosen))
  return { name: chosen, configFile: files.configFile, files }
}

const sparedBecause: Record<Spared['reason'], string> = {
  checked: 'no newer backup was fully checked',
  'lost values':
    'it may have a value that the new one lacks. Repair the nodes from it, after `cipherlog backup open` if it is encrypted, or remove it yourself',
}

function showBackup({ output }: Context, { folder, ...contents }: TakenBackup): void {
  output.progress(undefined)
  const { treeSize, envelopes, groups, newFiles, checked, removed = [], spared = [] } = contents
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
  if (removed.length > 0) output.note(`Removed ${removed.map(shown).join(', ')}.`)
  if (checked === 'incremental') {
    output.note(
      `All files and wrapped keys were checked. The clients' signatures, proofs, verdicts and sums of ${contents.leavesReplayedBefore} leaves were not checked again, because the store holds the result of an earlier replay.`,
    )
  }
}

async function test(
  context: Context,
  folder: string,
  { identity, scratch = tmpdir(), acceptLoss }: TestOptions,
): Promise<void> {
  const { output } = context
  const profile = await readProfile(context.directory)
  const passphrase = await context.passphrase()
  const { testNewest } = await import('@cipherlog/recovery/restore/test-newest')
  const { removingScratch } = await import('../../session/scratch-folders.ts')
  const options = { identity, scratch: resolve(scratch), acceptedLosses: acceptLoss, passphrase }
  const { backup, ...tested } = await removingScratch([options.scratch], () =>
    testNewest(displayOn(output), profile, folder, options),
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
