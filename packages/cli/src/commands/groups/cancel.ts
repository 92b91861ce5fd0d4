/** `cipherlog cluster groups cancel`: rolls back a move that is still copying. */
import { groupNamed } from '@cipherlog/cluster/groups/group-named'
import { withAnonymousAdmin } from '../../session/admin-session.ts'
import { listGroups } from '../../session/lookups.ts'
import type { CliCommand } from '../../session/context.ts'

const aboutCancel = `
The group keeps its members, and the new node deletes its copy. Once that node
votes it is too late, although it may still be fetching older values. The
command then says how to move back.
`

const placementNote =
  'Automatic placement is on. It leaves this group alone for a while, unless the group lacks a member or a zone. `cipherlog cluster groups pause` stops it.'

export function addGroupsCancel(groups: CliCommand): void {
  groups
    .command('cancel')
    .description('roll back a move that is still copying')
    .argument('<group>', "the group's id, or a prefix of it")
    .addHelpText('after', aboutCancel)
    .handle(async (context, name: string) => {
      const { cancelMove } = await import('@cipherlog/cluster/groups/cancel')
      const { warnings, ...done } = await withAnonymousAdmin(context, async (admin, log) => {
        const cancelled = await cancelMove(context.output, admin, log, groupNamed(name, await listGroups(log)))
        const isPaused = log.view.current.registry.groups?.placement?.paused === true
        return isPaused ? cancelled : { ...cancelled, warnings: [...cancelled.warnings, placementNote] }
      })
      const what = done.wasMoving ? 'The move is rolled back.' : 'No move is in progress; the last one was rolled back.'
      context.output.result(
        { ...done, warnings: warnings.length === 0 ? undefined : warnings },
        `${what} Group ${done.group} stays on ${done.members.join(', ')}.`,
      )
      for (const warning of warnings) context.output.note(warning)
    })
}
