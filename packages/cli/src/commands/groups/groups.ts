/** `cipherlog cluster groups`: lists the logs of a cluster, lets it have many, splits and moves them. */
import type { GetPlacementResponse } from '@cipherlog/api'
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { parseDuration } from '@cipherlog/common/units'
import { CipherlogError, toHex } from '@cipherlog/core'
import type { GroupInfo } from '@cipherlog/operator'
import { integer } from '../../arguments/arguments.ts'
import { withAdmin, withAnonymousAdmin } from '../../session/admin-session.ts'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { listGroups } from '../../session/lookups.ts'
import { addGroupsCancel } from './cancel.ts'
import { addGroupsMerge } from './merge.ts'
import { addGroupsMove } from './move.ts'
import { addGroupsRestore } from './restore.ts'
import { addPlacement, stepText } from './placement.ts'

const aboutGroups = `
A cluster starts with one log. With groups, each of several logs serves a range
of names. Applications need no changes, but must use a version of the SDK that
supports groups.
`

interface OnOptions {
  readonly membersMin?: number
  readonly zonesMin?: number
  readonly registryAge?: number
  readonly yes?: boolean
}

export function addClusterGroups(cluster: CliCommand): void {
  const groups = cluster
    .command('groups')
    .description('list the groups of a cluster with many logs, or change them')
    .addHelpText('after', aboutGroups)
    .onClosedPipe('stop')
    .handle(async (context) => {
      const found = await withReadOnlyLog(context, async (log) => {
        const groups = await listGroups(log)
        if (groups.length === 0) return []
        const placement = await placementOf(context, log)
        return groups.map((group) => ({ ...group, ...usedBy(group, placement) }))
      })
      const serving = found.filter(({ successors }) => successors.length === 0)
      context.output.result(
        found.map(printed),
        found.length === 0
          ? 'The cluster has one log. `cipherlog cluster groups on` lets it have many.'
          : rows(serving),
      )
      const ended = found.length - serving.length
      if (ended > 0)
        context.output.note(`Only serving groups are shown. Logs that have ended: ${ended} (--json lists them).`)
    })

  groups
    .command('on')
    .description('enable many logs, permanently')
    .option(
      '--members-min <number>',
      'the minimum number of members of a group; default: 3, or all nodes',
      integer(1, 7),
    )
    .option('--zones-min <number>', 'the minimum number of zones that a group spans; default: 1', integer(1, 7))
    .option(
      '--registry-age <duration>',
      'how long a group keeps accepting writes without the root log; default: 1m',
      parseDuration,
    )
    .option('--yes', 'do not ask for confirmation')
    .handle(async (context, { membersMin, zonesMin, registryAge, yes = false }: OnOptions) => {
      const enabled = await withOperator(context, async (operator, log) => {
        const isOn = log.view.current.registry.groups !== undefined
        if (!isOn) {
          context.output.note(
            'The current log hands its data over to a group, and keeps key events only. This cannot be undone.',
          )
          if (!yes && !(await confirm(context, 'Let the cluster have many logs?'))) {
            throw new UsageError('The cluster keeps its one log. To let it have many without a question, add --yes.')
          }
        }
        return operator.enableGroups({ membersMin, zonesMin, registryAgeMsMax: registryAge })
      })
      context.output.result(enabled, `The cluster has groups from leaf ${enabled.leaf} on.`)
    })

  groups
    .command('split')
    .description('split a group in two, each with a leader of its own')
    .argument('<group>', "the group's id, or a prefix of it")
    .option('--at <namespace>', 'start the second group at this namespace; default: near the middle')
    .option(
      '--partition-id <hex>',
      'with --at: start it at this partition id of the namespace, or at a prefix such as 80',
    )
    .handle(
      async (context, name: string, { at, partitionId }: { readonly at?: string; readonly partitionId?: string }) => {
        if (partitionId !== undefined && (at === undefined || !/^(?:[0-9a-f]{2}){1,16}$/.test(partitionId))) {
          throw new UsageError(
            '--partition-id takes 1 to 16 bytes in lower-case hex, and requires --at with the namespace.',
          )
        }
        const { split } = await import('@cipherlog/cluster/groups/split')
        const halves = await withAnonymousAdmin(context, (admin, log) =>
          split(context.output, admin, log, { name, at, partitionId }),
        )
        context.output.result(halves.map(printed), rows(halves))
      },
    )

  addGroupsMerge(groups)
  addGroupsMove(groups)
  addGroupsCancel(groups)
  addGroupsRestore(groups)
  addPlacement(groups)
}

interface PlacedInfo extends GroupInfo {
  /** The load of the group on its leader, as a share of a node's capacity. */
  readonly load?: number
  /** The order that the group is carrying out. */
  readonly order?: string
}

/** Only the leader knows loads and orders, and asking it requires a node's keys. */
async function placementOf(context: Context, log: Cipherlog): Promise<GetPlacementResponse | undefined> {
  try {
    return await withAdmin(context, log, (admin) => admin.placement())
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    context.output.note(`Loads and orders are not known: ${error.message}`)
    return undefined
  }
}

function usedBy({ group }: GroupInfo, placement: GetPlacementResponse | undefined): Partial<PlacedInfo> {
  const found = placement?.groups.find((each) => each.group === group)
  if (found === undefined) return {}
  const { leaderLoad: load, order } = found
  return { load, ...(order === undefined ? {} : { order: stepText(order) }) }
}

function rows(groups: readonly PlacedInfo[]): string {
  return table(
    ['group', 'from', 'to', 'members', 'leader', 'leaves', 'load', 'order'],
    groups.map(({ group, from, to, members, leaderId, treeSize, load, order = '' }) => [
      group,
      routingKeyText(from),
      to === undefined ? 'the end' : routingKeyText(to),
      String(members.length),
      leaderId ?? (treeSize === undefined ? 'no answer' : 'none now'),
      String(treeSize ?? ''),
      load === undefined ? '' : `${Math.round(load * 100)} %`,
      order,
    ]),
  )
}

const printed = ({ from, to, ...group }: PlacedInfo) => ({ ...group, from: toHex(from), to: to && toHex(to) })

/** Namespace, and the beginning of the stored key, which is mostly a hash. */
function routingKeyText(routingKey: Uint8Array): string {
  if (routingKey.length === 0) return 'the beginning'
  const end = routingKey.indexOf(0)
  const [namespace, key] =
    end === -1 ? [routingKey, new Uint8Array(0)] : [routingKey.subarray(0, end), routingKey.subarray(end + 1)]
  return `${new TextDecoder().decode(namespace)} ${toHex(key.subarray(0, 8))}`.trimEnd()
}
