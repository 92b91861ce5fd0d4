/** `cipherlog cluster groups`: lists the logs of a cluster, lets it have many, splits and moves them. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { GetPlacementResponse } from '@cipherlog/api'
import type { Cipherlog } from '@cipherlog/client'
import type { GroupInfo } from '@cipherlog/client/operator'
import { CipherlogError, fromHex, toHex } from '@cipherlog/core'
import type { Command } from 'commander'
import { integer } from '../../arguments/arguments.ts'
import type { ClusterAdmin } from '../../cluster/members/admin.ts'
import { withAdmin } from '../../cluster/members/replica-rows.ts'
import { confirm } from '../../terminal/confirm.ts'
import { contextOf, type Context, type Io } from '../../context.ts'
import { parseDuration } from '../../arguments/units.ts'
import { UsageError } from '../../exit-codes.ts'
import { withOperator, withReadOnlyLog } from '../../session.ts'
import { table } from '../../terminal/table.ts'
import { asGuest } from '../cluster/admin-session.ts'
import { addGroupsMerge } from './merge.ts'
import { addGroupsMove } from './move.ts'
import { addGroupsRestore } from './restore.ts'
import { addPlacement, stepText } from './placement.ts'

const aboutGroups = `
A cluster begins with one log. With groups, each of several logs serves a range of names. Applications need not change,
but they must use a version of the SDK that knows groups.
`

interface OnOptions {
  readonly membersMin?: number
  readonly zonesMin?: number
  readonly registryAge?: number
  readonly yes?: boolean
}

export function addClusterGroups(cluster: Command, io: Io): void {
  const groups = cluster
    .command('groups')
    .description('the logs of a cluster: ranges, members, leaders, sizes')
    .addHelpText('after', aboutGroups)
    .action(async (_options: unknown, command: Command) => {
      const context = contextOf(command, io)
      const { listGroups } = await import('@cipherlog/client/operator')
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
      if (ended > 0) context.output.note(`These have the data now. Logs that have ended: ${ended} (--json lists them).`)
    })

  groups
    .command('on')
    .description('let the cluster have many logs, for ever')
    .option('--members-min <number>', 'least number of members of a group; default: 3, or all', integer(1, 7))
    .option('--zones-min <number>', 'least number of zones in which they are; default: 1', integer(1, 7))
    .option('--registry-age <duration>', 'how long a group goes on without the root log; default: 1m', parseDuration)
    .option('--yes', 'do not ask')
    .action(async ({ membersMin, zonesMin, registryAge, yes = false }: OnOptions, command: Command) => {
      const context = contextOf(command, io)
      const enabled = await withOperator(context, async (operator, log) => {
        const isOn = log.view.current.registry.groups !== undefined
        if (!isOn) {
          context.output.note(
            'The present log hands its data over to a group, and keeps key events only. Clients that do not know groups, such as those of the released version, can then neither read nor write (ERR_GROUP_ENDED) until they are updated. This cannot be undone.',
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
    .argument('<group>', 'its id, or the beginning of it')
    .option('--at <namespace>', 'the second one begins with this namespace; default: near the middle')
    .action(async (name: string, { at }: { readonly at?: string }, command: Command) => {
      const context = contextOf(command, io)
      const halves = await asGuest(context, (admin, log) => split(context, admin, log, { name, at }))
      context.output.result(halves.map(printed), rows(halves))
    })

  addGroupsMerge(groups, io, groupNamed)
  addGroupsMove(groups, io, groupNamed)
  addGroupsRestore(groups, io, groupNamed)
  addPlacement(groups, io, groupNamed)
}

interface PlacedInfo extends GroupInfo {
  /** What its leader does for it, as a share of what a node can do. */
  readonly load?: number
  /** What it was ordered to do. */
  readonly order?: string
}

/** Only the leader knows loads and orders, and only who has a node's keys may ask it. */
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

/** Time for a group to hand its data over, and for its halves to begin. */
const splitMsMax = 60_000
const pollMs = 250

/** @returns the two groups that have the data now. */
async function split(
  { output }: Context,
  admin: Pick<ClusterAdmin, 'splitGroup'>,
  log: Cipherlog,
  { name, at }: { readonly name: string; readonly at: string | undefined },
): Promise<GroupInfo[]> {
  const { listGroups } = await import('@cipherlog/client/operator')
  const { routingKeyOf } = await import('@cipherlog/registry')
  const { group } = groupNamed(name, await listGroups(log))
  await admin.splitGroup(fromHex(group), at === undefined ? undefined : routingKeyOf(at))
  output.progress('The group hands its data over …')
  const end = performance.now() + splitMsMax
  for (;;) {
    const groups = await listGroups(log)
    const successors = groups.find((each) => each.group === group)?.successors ?? []
    const halves = groups.filter((each) => successors.includes(each.group))
    if (halves.length > 0 && halves.every(({ leaderId }) => leaderId !== undefined)) return halves
    if (performance.now() > end) {
      throw new CipherlogError(
        'ERR_TIMEOUT',
        'The group was told to split and has not answered yet. `cipherlog cluster groups` shows when it has.',
      )
    }
    await sleep(pollMs)
  }
}

/** The serving group whose id begins with `name`. */
export function groupNamed(name: string, groups: readonly GroupInfo[]): GroupInfo {
  const named = groups.filter(
    ({ group, successors }) => group.startsWith(name.toLowerCase()) && successors.length === 0,
  )
  if (named.length === 1) return named[0]!
  const which = named.length === 0 ? 'No group that serves data has' : 'Several groups have'
  throw new UsageError(`${which} an id that begins with ${name}; \`cipherlog cluster groups\` lists them.`)
}

function rows(groups: readonly PlacedInfo[]): string {
  return table(
    ['group', 'from', 'to', 'members', 'leader', 'leaves', 'load', 'order'],
    groups.map(({ group, from, to, members, leaderId, treeSize, load, order = '' }) => [
      group,
      placeText(from),
      to === undefined ? 'the end' : placeText(to),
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
function placeText(place: Uint8Array): string {
  if (place.length === 0) return 'the beginning'
  const end = place.indexOf(0)
  const [namespace, key] = end === -1 ? [place, new Uint8Array(0)] : [place.subarray(0, end), place.subarray(end + 1)]
  return `${new TextDecoder().decode(namespace)} ${toHex(key.subarray(0, 8))}`.trimEnd()
}
