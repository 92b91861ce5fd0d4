/**
 * The cost of many logs: puts, more nodes, groups that sleep, pauses when they are split and merged, and starts.
 *
 * Callers share a bundle only within a group. Closing a batch costs each replica signatures and more than ten synced writes, so
 * the groups of a node close idle batches one at a time.
 */
import { join } from 'node:path'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { haveGroups } from './group-cluster.ts'
import { measureChanges } from './group-changes.ts'
import { putWindow, type PutWindow } from './group-puts.ts'
import { measureStarts } from './group-starts.ts'
import { measureNodes } from './more-nodes.ts'
import { logBytesUnlimited, logLimiter } from '../log-limit.ts'
import { measured, ratio, type Cell, type Measured, type Table } from '../report.ts'
import { SealedCluster } from '../sealed.ts'
import { loadSoftware, type Software } from '../size/software.ts'
import { measureSleeping } from './sleeping-groups.ts'

const parts: Readonly<Record<string, (context: BenchContext) => Promise<Table>>> = {
  puts: measurePuts,
  nodes: measureNodes,
  sleeping: measureSleeping,
  changes: measureChanges,
  starts: measureStarts,
}

export const groups: Bench = {
  name: 'groups',
  about: 'what many logs cost: puts, more nodes, sleeping groups, pauses when groups change, and starts',
  takes: ['callers', 'entries', 'groups', 'only', 'release'],
  rows: Object.keys(parts),
  async run(context) {
    const { only = Object.keys(parts), release } = context.choices
    if (release !== undefined && !only.includes('puts')) throw new RangeError('--release applies only to puts')
    const tables: Table[] = []
    for (const name of only) tables.push(await alone(context, parts[name]!))
    return tables
  },
}

/** Long enough for the compiler, which needs more time for the many small bundles of groups than for one log. */
const warmUpMs = 15_000

async function measurePuts(context: BenchContext): Promise<Table> {
  const { callers = 256, groups: chosen } = context.choices
  const counts = chosen !== undefined ? [chosen] : context.quick ? [2] : [4, 16]
  const rows: Cell[][] = []
  const versions = await loadSoftware(context)
  for (const count of counts) rows.push(...(await alone(context, (own) => comparePuts(own, versions, callers, count))))
  return {
    title: `Puts by ${callers} callers, by number of groups`,
    columns: [
      'groups',
      'puts per second',
      'to one log',
      'latency, median, ms',
      'latency, 99th percentile, ms',
      'puts per bundle',
      'CPU of the nodes, µs per put',
      'to one log',
      'CPU with the client, to one log',
    ],
    rows,
    notes: [
      'Two clusters of three nodes take turns. One has one log, and in the other all nodes have all groups. Neither takes snapshots.',
      ...versions
        .slice(1)
        .map(
          ({ name }) =>
            `Two clusters of ${name} take the same turns. The last row of a count divides the checkout's figures by theirs.`,
        ),
    ],
  }
}

/**
 * Each comparison has new clusters, and splits one while it is empty. A split of a full log is followed by snapshots and
 * deletions, which are not a cost of puts.
 */
async function comparePuts(
  context: BenchContext,
  versions: readonly Software[],
  callers: number,
  count: number,
): Promise<Cell[][]> {
  const { quick, rounds, folder, say } = context
  const sides: { readonly cluster: SealedCluster; readonly windows: PutWindow[] }[] = []
  for (const software of versions) {
    say(`puts: starting two clusters of ${software.name}, and splitting one into ${count}`)
    for (const kind of ['one', 'many']) {
      const cluster = await SealedCluster.create(join(folder, `${software.name}-${kind}-${count}`), context, {
        software,
      })
      if (kind === 'many') await haveGroups(cluster, count)
      // A snapshot would fall into the windows of one cluster and not into those of the other.
      const limitLog = await logLimiter(cluster)
      await limitLog(logBytesUnlimited)
      sides.push({ cluster, windows: [] })
    }
  }
  // Round 0 is the warm-up.
  for (let round = quick ? 1 : 0; round <= rounds; round++) {
    say(`puts: ${count} groups, round ${round} of ${rounds}`)
    const turns = sides.map(({ cluster, windows }) => async (): Promise<void> => {
      const window = await putWindow(cluster, callers, String(round), quick ? 100 : round === 0 ? warmUpMs : 3_000)
      if (round > 0) windows.push(window)
    })
    await inTurns(round, turns)
  }
  const [own, released] = versions.map((_, i) => figuresOf(sides[2 * i]!.windows, sides[2 * i + 1]!.windows))
  if (released === undefined) return [[String(count), ...own!]]
  return [
    [String(count), ...own!],
    [`${count}, ${versions[1]!.name}`, ...released],
    [`${count}, ratio`, ...own!.map((figure, i) => ratio(figure, released[i]!))],
  ]
}

function figuresOf(one: readonly PutWindow[], many: readonly PutWindow[]): Measured[] {
  const of = (all: readonly PutWindow[], key: keyof PutWindow): Measured => measured(all.map((each) => each[key]))
  const toOne = (key: keyof PutWindow): Measured => ratio(of(many, key), of(one, key))
  return [
    of(many, 'callsPerSecond'),
    toOne('callsPerSecond'),
    of(many, 'p50Ms'),
    of(many, 'p99Ms'),
    of(many, 'putsPerBundle'),
    of(many, 'nodeMicros'),
    toOne('nodeMicros'),
    toOne('allMicros'),
  ]
}
