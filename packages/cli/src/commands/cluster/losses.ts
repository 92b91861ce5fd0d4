/** `cipherlog cluster losses`, `accept-loss` and `delete-former`: values that the log requires, and of which no node has a copy. */
import type { ClusterLosses } from '@cipherlog/cluster/losses'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import { costOfCut } from '@cipherlog/format'
import { withAnonymousAdmin } from '../../session/admin-session.ts'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'

const shownMax = 20

export function addClusterLosses(cluster: CliCommand): void {
  cluster
    .command('losses')
    .description('wait until the nodes have checked their trails, and list the values that they have lost')
    .onClosedPipe('finish')
    .handle(async (context) => {
      const { findLosses } = await import('@cipherlog/cluster/losses')
      const found = await withAnonymousAdmin(context, (admin) => findLosses(admin, progressOf(context)))
      show(context, found)
      if (found.unchecked.length > 0) {
        throw new CipherlogError(
          'ERR_UNAVAILABLE',
          `The check is not complete: ${found.unchecked[0]}. Keep replaced disks and old backups, and run \`cipherlog doctor\`.`,
        )
      }
    })

  cluster
    .command('accept-loss')
    .description('give up lost values, so that nodes can be replaced again')
    .argument('<loss...>', 'the names that `cluster losses` prints')
    .option('--force', 'accept them although a node that may have a copy is down or has not finished its check')
    .handle(async (context, names: string[], { force }: { force?: boolean }) => {
      const { acceptLosses } = await import('@cipherlog/cluster/losses')
      show(
        context,
        await withAnonymousAdmin(context, (admin) => acceptLosses(admin, names, { force, ...progressOf(context) })),
      )
    })

  cluster
    .command('delete-former')
    .description('delete the files of removed, replaced and restored nodes, which no erasure reaches')
    .option('--yes', 'do not ask for confirmation')
    .handle(deleteFormer)
}

async function deleteFormer(context: Context, { yes = false }: { yes?: boolean }): Promise<void> {
  const { directory, output } = context
  const { findLosses } = await import('@cipherlog/cluster/losses')
  const { formerArchiveWarnings } = await import('@cipherlog/cluster/members/former-archives')
  const { deleteFormerNodes } = await import('@cipherlog/recovery/restore/delete-former')
  const listOf = (paths: readonly string[]): string => paths.map((path) => shown(path)).join(', ')
  const done = await deleteFormerNodes(directory, {
    findLosses: () => withAnonymousAdmin(context, (admin) => findLosses(admin, progressOf(context))),
    confirm: async (folders) =>
      yes || confirm(context, `Delete ${listOf(folders)} for good, with any writes that a restore has left out?`),
  })
  output.progress(undefined)
  if (done.deleted.length === 0) return output.result(done, 'This directory has no files of former nodes.')
  output.result(done, `Deleted ${listOf(done.deleted)}.`)
  if (done.lists.length > 0) output.note(`A restore finds their erasures and revocations in ${listOf(done.lists)}.`)
  for (const warning of await formerArchiveWarnings(directory)) output.warn(warning)
}

const progressOf = ({ output }: Context) => ({
  onProgress: (leaves: number) => output.progress(`The nodes have ${leaves} leaves to check …`),
})

/** @throws CipherlogError `ERR_TRAIL_DAMAGED` if a loss is not accepted. */
function show({ output }: Context, found: ClusterLosses): void {
  const lines = found.losses.flatMap(({ name, origin, positions, nodes, isAccepted }) => [
    `Loss ${name}${isAccepted ? ' (accepted)' : ''}: ${positions.length} ${positions.length === 1 ? 'value' : 'values'} of ${origin}`,
    `  on  ${nodes.join(', ')}`,
    `  at  #${positions.slice(0, shownMax).join(', #')}${positions.length > shownMax ? ', … (--json lists all)' : ''}`,
  ])
  lines.push(...found.unchecked.map((clause) => `Not checked: ${clause}.`))
  output.progress(undefined)
  output.result(found, lines.join('\n') || 'All trails are checked, and no value is lost.')
  for (const { origin, cutsAt } of found.losses)
    if (cutsAt !== undefined)
      output.warn(
        `The value at ${origin}#${cutsAt} ${costOfCut}. Accepting the loss does not change that, so keep looking for a copy.`,
      )
  const open = found.losses.filter(({ isAccepted }) => !isAccepted).map(({ name }) => name)
  if (open.length === 0) return
  throw new CipherlogError(
    'ERR_TRAIL_DAMAGED',
    `Values are lost. Name a backup or a replaced node's folder in \`storage.seed\` of one of these nodes, and restart it. If no copy exists, run \`cipherlog cluster accept-loss ${open.join(' ')}\`.`,
  )
}
