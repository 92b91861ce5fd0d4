/** Whether more nodes share the work: the same groups and callers on three nodes and on six. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { addLocal, listNodes, openAdmin, stopRunning } from '@cipherlog/cluster'
import { Operator } from '@cipherlog/operator'
import { fromHex } from '@cipherlog/core'
import { inTurns, type BenchContext } from '../bench.ts'
import { measured, ratio, type Measured, type Table } from '../report.ts'
import { SealedCluster } from '../sealed.ts'
import { haveGroups, servingGroups, untilServing } from './group-cluster.ts'
import { putWindow, type PutWindow } from './group-puts.ts'

/** The members of each group, by the numbers of the nodes. Each node has two of the four groups. */
const sixNodes = [
  [0, 1, 2],
  [2, 3, 4],
  [4, 5, 0],
  [1, 3, 5],
]
/** A quick run has groups of one replica. */
const twoNodes = [[0], [1]]

export async function measureNodes(context: BenchContext): Promise<Table> {
  const { quick, rounds, choices, folder, say } = context
  const { callers = 256 } = choices
  const layout = quick ? twoNodes : sixNodes
  say('nodes: starting two clusters')
  const few = await SealedCluster.create(join(folder, 'few-nodes'), context)
  const more = await SealedCluster.create(join(folder, 'more-nodes'), context)
  for (const cluster of [few, more]) {
    await haveGroups(cluster, layout.length)
    // The driver would move groups during the measurement.
    await new Operator(cluster.log).setPlacement({ paused: true })
  }
  say('nodes: adding nodes, and moving groups to them')
  const added = await spread(more, layout, context.scope)
  const sides = [few, { log: more.log, pids: [...more.pids, ...added] }].map(({ log, pids }) => {
    return { log, pids, windows: [] as PutWindow[] }
  })
  // Round 0 is the warm-up.
  for (let round = quick ? 1 : 0; round <= rounds; round++) {
    say(`nodes: round ${round} of ${rounds}`)
    const turns = sides.map((side) => async (): Promise<void> => {
      const window = await putWindow(side, callers, String(round), quick ? 100 : round === 0 ? 6_000 : 3_000)
      if (round > 0) side.windows.push(window)
    })
    await inTurns(round, turns)
  }
  const figures = sides.map(({ pids, windows }) => {
    const of = (figure: (window: PutWindow) => number): Measured => measured(windows.map(figure))
    return {
      nodes: String(pids.length),
      rate: of((each) => each.callsPerSecond),
      busiest: of((each) => each.busiestMicros),
      mean: of((each) => each.nodeMicros / pids.length),
    }
  })
  const first = figures[0]!
  return {
    title: `Puts by ${callers} callers to ${layout.length} groups, by number of nodes`,
    columns: [
      'nodes',
      'puts per second',
      'CPU of the busiest node, µs per put',
      `to ${first.nodes}`,
      'CPU of the mean node, µs per put',
      `to ${first.nodes}`,
    ],
    rows: figures.map(({ nodes, rate, busiest, mean }) => {
      return [nodes, rate, busiest, ratio(busiest, first.busiest), mean, ratio(mean, first.mean)]
    }),
    notes: [
      'Two clusters take turns. Groups have as many replicas in both. All nodes share this machine, so more nodes cannot raise the rate.',
    ],
  }
}

/**
 * Doubles the nodes of a cluster, and moves its groups to the given members.
 * @returns the process ids of the new nodes, which stop when `scope` is disposed.
 */
async function spread(
  cluster: SealedCluster,
  layout: readonly (readonly number[])[],
  scope: AsyncDisposableStack,
): Promise<number[]> {
  const { log, nodes, profile } = cluster
  const addedFiles = async () => (await listNodes(profile.directory)).slice(nodes.length)
  scope.defer(async () => void (await Promise.all((await addedFiles()).map((files) => stopRunning(files)))))
  const groups = await servingGroups(cluster)
  const ids = [...groups[0]!.members]
  const admin = await openAdmin(profile.directory, log)
  try {
    while (ids.length < 2 * nodes.length) {
      ids.push((await addLocal(profile.directory, log, admin, () => undefined, { forGroups: true })).peerId)
    }
    const wantedBy = new Map(groups.map(({ group }, i) => [group, layout[i]!.map((node) => ids[node]!)]))
    // A group exchanges one member at a time.
    for (let step = 0; step < nodes.length; step++) {
      const joining = new Map<string, string>()
      for (const { group, members } of await servingGroups(cluster)) {
        const wanted = wantedBy.get(group)!
        const [comes, goes] = [wanted.find((id) => !members.includes(id)), members.find((id) => !wanted.includes(id))]
        if (comes === undefined || goes === undefined) continue
        await admin.moveGroup(fromHex(group), { comes: fromHex(comes), goes: fromHex(goes) })
        joining.set(group, comes)
      }
      await untilServing(cluster, (now) =>
        now.every(({ group, members }) => !joining.has(group) || members.includes(joining.get(group)!)),
      )
    }
  } finally {
    admin.close()
  }
  return Promise.all((await addedFiles()).map(async ({ pidFile }) => Number(await readFile(pidFile, 'utf8'))))
}
