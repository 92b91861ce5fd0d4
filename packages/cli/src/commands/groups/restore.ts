/**
 * `cipherlog cluster groups restore`: restarts a group that has permanently lost its majority, from the published trail
 * of a surviving node or from a backup.
 */
import { access } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import type { NodeFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { requireWritable } from '@cipherlog/common/files'
import { toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import type { GroupRestoreSession } from '@cipherlog/recovery/restore/group/restore-group'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withAnonymousAdmin, showProgress } from '../../session/admin-session.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { nodeHere } from '../../session/lookups.ts'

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
  const { requireRepeated, restoreOntoLocal, settleRestored, unknownErasures } =
    await import('@cipherlog/recovery/restore/group/restore-group')
  const restored = await withGroupSession(context, options, (session) => restoreOntoLocal(session, name, node, options))
  const { group, treeSize, erased, logTime, holes } = restored
  const next = toHex(group.started.ledger.group)
  const warnings = await settleRestored(
    (use) => withAnonymousAdmin(context, (admin, log) => use({ log, admin, progress: showProgress(context) })),
    next,
    node,
    holes,
  )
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
  requireRepeated(restored)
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
  const { prepareRequest, requireRepeated, unknownErasures } =
    await import('@cipherlog/recovery/restore/group/restore-group')
  const restored = await withGroupSession(context, options, (session) =>
    prepareRequest(session, name, { folder, requestFile }, options),
  )
  const { group, treeSize, erased, logTime, holes } = restored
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
  requireRepeated(restored)
}

async function withGroupSession<T>(
  context: Context,
  { yes = false }: RestoreOptions,
  use: (session: GroupRestoreSession) => Promise<T>,
): Promise<T> {
  const { removingScratch } = await import('../../session/scratch-folders.ts')
  return removingScratch([tmpdir()], () =>
    use({
      directory: context.directory,
      output: context.output,
      withLog: (work) => withReadOnlyLog(context, work),
      withOperator: (work) => withOperator(context, work),
      async confirm() {
        if (yes || (await confirm(context, 'Restore the group from this copy?'))) return
        throw new UsageError('Nothing was changed. To restore the group without a question, add --yes.')
      },
    }),
  )
}
