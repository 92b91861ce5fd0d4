/** `cipherlog cluster groups merge`: makes one group of two neighbours. */
import { groupNamed } from '@cipherlog/cluster/groups/group-named'
import type { CliCommand } from '../../session/context.ts'
import { withAnonymousAdmin } from '../../session/admin-session.ts'
import { listGroups } from '../../session/lookups.ts'

export function addGroupsMerge(groups: CliCommand): void {
  groups
    .command('merge')
    .description('merge two adjacent groups that have the same members')
    .argument('<group>', "the group's id, or a prefix of it")
    .argument('[other]', 'the adjacent group; default: the next one in key order')
    .handle(async (context, name: string, other: string | undefined) => {
      const { merge, neighbours } = await import('@cipherlog/cluster/groups/merge')
      const merged = await withAnonymousAdmin(context, async (admin, log) => {
        const all = await listGroups(log)
        const pair = neighbours(groupNamed(name, all), other === undefined ? undefined : groupNamed(other, all), all)
        return merge(context.output, admin, log, pair)
      })
      context.output.result({ group: merged }, `The two groups are one now: ${merged}.`)
    })
}
