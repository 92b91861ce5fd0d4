/** `cipherlog cluster groups move`: exchanges a node of a group. */
import { groupNamed } from '@cipherlog/cluster/groups/group-named'
import { UsageError } from '@cipherlog/common/exit-codes'
import type { CliCommand } from '../../session/context.ts'
import { withAnonymousAdmin, showProgress } from '../../session/admin-session.ts'
import { listGroups, peerIdNamed } from '../../session/lookups.ts'

interface MoveOptions {
  readonly from?: string
  readonly to?: string
  readonly force?: boolean
}

export function addGroupsMove(groups: CliCommand): void {
  groups
    .command('move')
    .description('move a group from one node to another while it keeps serving')
    .argument('<group>', "the group's id, or a prefix of it")
    .option('--from <node>', "the node that leaves the group: a local node's number, or a peer id")
    .option('--to <node>', "the node that joins the group: a local node's number, or a peer id")
    .option('--force', 'give the order even if a node does not answer, and do not wait for the history')
    .handle(async (context, name: string, { from, to, force = false }: MoveOptions) => {
      if (from === undefined && to === undefined)
        throw new UsageError('Give --from for the node that leaves, --to for the node that joins, or both.')
      const goes = from === undefined ? undefined : await peerIdNamed(context, from)
      const comes = to === undefined ? undefined : await peerIdNamed(context, to)
      const { moveGroup } = await import('@cipherlog/cluster/groups/move')
      const moved = await withAnonymousAdmin(context, async (admin, log) => {
        const session = { log, admin, progress: showProgress(context) }
        return moveGroup(context.output, session, groupNamed(name, await listGroups(log)), { comes, goes, force })
      })
      context.output.result(moved, `Group ${moved.group} is on ${moved.members.join(', ')}.`)
      for (const warning of moved.warnings ?? []) context.output.note(warning)
    })
}
