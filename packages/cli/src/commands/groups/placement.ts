/** `cipherlog cluster groups pause`, `resume`, `limits` and `explain`: the placement driver of a cluster with many logs. */
import type { GetPlacementResponse, PlacementStep } from '@cipherlog/api'
import { groupNamed } from '@cipherlog/cluster/groups/group-named'
import { formatDuration, parseDuration } from '@cipherlog/common/units'
import type { PlacementLimits } from '@cipherlog/format'
import { integer } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withOperator, withReadOnlyLog } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { withAnonymousAdmin } from '../../session/admin-session.ts'
import { listGroups } from '../../session/lookups.ts'

const aboutLimits = `
Without options, the command shows the current limits. They are recorded on the
log, so they stay valid when the leader changes.
`

interface LimitOptions {
  readonly lost?: number
  readonly settle?: number
  readonly moveAgain?: number
  readonly cold?: number
  readonly nodeMillicores?: number
  readonly stateMib?: number
  readonly ordersMax?: number
}

export function addPlacement(groups: CliCommand): void {
  const pause = (paused: boolean, done: string) => async (context: Context) => {
    const { number } = await withOperator(context, (operator) => operator.setPlacement({ paused }))
    context.output.result({ paused, event: number }, done)
  }
  groups
    .command('pause')
    .description('pause automatic splitting, moving and merging')
    .handle(
      pause(
        true,
        'Automatic placement is paused; manual commands still work. `cipherlog cluster groups resume` resumes it.',
      ),
    )
  groups
    .command('resume')
    .description('resume automatic splitting, moving and merging')
    .handle(pause(false, 'The cluster splits, moves and merges groups by itself.'))

  groups
    .command('limits')
    .description('show or set the thresholds of automatic placement')
    .option('--lost <duration>', 'a node that is silent for this long is replaced; default: 10m', parseDuration)
    .option('--settle <duration>', 'load is measured over this time; default: 20s', parseDuration)
    .option(
      '--move-again <duration>',
      'a group is moved for load at most once in this time; default: 30m',
      parseDuration,
    )
    .option('--cold <duration>', 'groups without load for this long are merged; default: 1d', parseDuration)
    .option(
      '--node-millicores <number>',
      'the capacity of a node, in thousandths of a core; default: 1000',
      integer(1, 1_000_000),
    )
    .option('--state-mib <number>', 'a group with a larger state is split; default: 2048', integer(1, 2 ** 40))
    .option('--orders-max <number>', 'the number of concurrent placement orders; default: 16', integer(1, 64))
    .addHelpText('after', aboutLimits)
    .onClosedPipe('finish')
    .handle(async (context, { lost, settle, moveAgain, cold, stateMib, ...rest }: LimitOptions) => {
      const given: PlacementLimits = {
        ...rest,
        ...(lost === undefined ? {} : { lostMs: lost }),
        ...(settle === undefined ? {} : { settleMs: settle }),
        ...(moveAgain === undefined ? {} : { moveAgainMs: moveAgain }),
        ...(cold === undefined ? {} : { coldMs: cold }),
        ...(stateMib === undefined ? {} : { stateBytesMax: stateMib * 2 ** 20 }),
      }
      const present = await (Object.keys(given).length === 0
        ? withReadOnlyLog(context, ({ view }) => Promise.resolve(view.current.registry.groups?.placement ?? {}))
        : withOperator(context, async (operator, { view }) => {
            await operator.setPlacement(given)
            return { ...view.current.registry.groups?.placement, ...given }
          }))
      context.output.result(present, limitLines(present))
    })

  groups
    .command('explain')
    .description('explain the decisions of automatic placement')
    .argument('[group]', "the group's id, or a prefix of it; default: all groups")
    .onClosedPipe('stop')
    .handle(async (context, name: string | undefined) => {
      const { found, choices } = await withAnonymousAdmin(context, async (admin, log) => {
        const group = name === undefined ? undefined : groupNamed(name, await listGroups(log)).group
        const placement = await admin.placement()
        const found = about(placement, group)
        return { found, choices: await admin.placementChoices() }
      })
      context.output.result({ ...printed(found), choices }, `${choiceText(found, choices)}\n\n${explained(found)}`)
    })
}

function limitLines(limits: PlacementLimits): string {
  const lines = Object.entries(limits).map(([name, value]) => [
    name,
    name.endsWith('Ms') && typeof value === 'number' ? formatDuration(value) : String(value),
  ])
  return lines.length === 0 ? 'All limits have their defaults; see --help.' : table(['limit', 'value'], lines)
}

/** Narrows the placement to one group: its orders, and the load of its nodes. */
export function about(placement: GetPlacementResponse, group: string | undefined): GetPlacementResponse {
  if (group === undefined) return placement
  const groups = placement.groups.filter((each) => each.group === group)
  const leaders = groups.map(({ leaderId }) => leaderId)
  return {
    ...placement,
    groups,
    nodes: placement.nodes.filter(({ peerId }) => leaders.includes(peerId)),
    steps: placement.steps.filter((step) => step.group === group || step.with === group),
    reasons: placement.reasons.filter((reason) => reason.group === group || leaders.includes(reason.peerId)),
  }
}

/** Protobuf's own fields left out, and 64-bit numbers as numbers. */
const printed = (placement: GetPlacementResponse): object =>
  JSON.parse(
    JSON.stringify(placement, (key, value: unknown) =>
      key === '$typeName' ? undefined : typeof value === 'bigint' ? Number(value) : value,
    ),
  ) as object

const percent = (share: number): string => `${Math.round(share * 100)} %`
const gigabytes = (bytes: bigint): string => `${(Number(bytes) / 1e9).toFixed(1)} GB`
/** Ids are long, and their beginning is enough for every command. */
const shortIds = (text: string): string => text.replaceAll(/\b([0-9a-f]{8})[0-9a-f]{24}\b/g, '$1')

const choiceNames = new Map([
  ['rendezvous', 'rendezvous hashing'],
  ['ring', 'the hash ring'],
  ['jump', 'jump hashing'],
  ['own', "the application's own function"],
])

/** @param choices - the choice of each node, by peer id. */
export function choiceText(
  { choice, choiceFault }: Pick<GetPlacementResponse, 'choice' | 'choiceFault'>,
  choices: Readonly<Record<string, string>>,
): string {
  const nameOf = (name: string): string => choiceNames.get(name) ?? name
  const others = Object.entries(choices).filter(([, each]) => each !== choice)
  const uses = others.map(([peerId, each]) => `${shortIds(peerId)} would use ${nameOf(each)}`)
  return [
    `New members are chosen by ${nameOf(choice)}.`,
    ...(choiceFault === '' ? [] : [`That function has failed, so rendezvous hashing is used instead: ${choiceFault}`]),
    ...(uses.length === 0 ? [] : [`As leader of the root log, ${uses.join(', ')}. Give all nodes the same choice.`]),
  ].join('\n')
}

export function explained({ paused, nodes, groups, steps, reasons }: GetPlacementResponse): string {
  const busy = groups.flatMap(({ order }) => (order === undefined ? [] : [`${stepText(order)}: under way`]))
  const begun = steps.map((step) => `${stepText(step)}: ${step.why}`)
  const not = reasons.map(({ group, peerId, says }) => `${group || peerId}: ${says}`)
  const list = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : ['', title, ...lines.map((line) => `  ${line}`)]
  const rest = [...list('Done now:', [...busy, ...begun]), ...list('Not done:', not)]
  return shortIds(
    [
      ...(paused ? ['Placement is paused: `cipherlog cluster groups resume` resumes it.', ''] : []),
      table(
        ['node', 'zone', 'load', 'groups', 'leads', 'free', 'last contact'],
        nodes.map((node) => [
          shortIds(node.peerId),
          node.zone,
          percent(node.load),
          String(node.groups),
          String(node.leads),
          gigabytes(node.freeBytes),
          `${Math.round(Number(node.silentMs) / 1000)}s ago`,
        ]),
      ),
      ...(rest.length === 0 ? ['', 'There is nothing to do.'] : rest),
    ].join('\n'),
  )
}

export function stepText({ kind, group, with: other, comes, goes }: PlacementStep): string {
  if (kind === 'transfer') return `${comes} is to lead ${group}`
  if (kind === 'merge') return `merge ${group} with ${other}`
  if (kind === 'split') return `split ${group}`
  if (goes === '') return `add ${comes} to ${group}`
  return comes === '' ? `take ${goes} out of ${group}` : `put ${comes} in the place of ${goes} in ${group}`
}
