/** A node that gets its groups after a snapshot of the root log. */
import type { KeyOperation } from '@cipherlog/format'
import { until } from '@cipherlog/testkit/eventually'
import { afterEach, expect, vi, it } from 'vitest'
import type { GroupMember } from '../../pipeline/group-member.ts'
import { NodeCluster } from '../cluster.fixture.ts'
import type { RunningNode } from '../node.ts'

let cluster: NodeCluster | undefined
afterEach(async () => {
  await cluster?.stop()
  cluster = undefined
  vi.restoreAllMocks()
})

const groupOf = ({ groups }: RunningNode): GroupMember | undefined => groups.members[1]
const publishes = (node: RunningNode): boolean => (groupOf(node)?.replica.status().publishedSize ?? 0) >= 2

const manyLogs: KeyOperation = { type: 'groups', membersMin: 1, zonesMin: 1, registryAgeMsMax: 60_000 }

it('fetches a group from the others on a node that has the root log from a later snapshot', async () => {
  cluster = await NodeCluster.create(3, { snapshotEveryLeaves: 4 }, 3)
  await cluster.startAll()
  const away = cluster.places[2]!
  await cluster.addClient(true)
  await cluster.halt(away)
  await cluster.event(manyLogs)
  const compacted = () => [...cluster!.running.values()].map(({ replica }) => replica.status().compactedIndex)
  const end = (await cluster.ready()).replica.status().appliedIndex
  while (compacted().some((index) => index <= end)) await cluster.addLeaves(4)
  let back = await cluster.start(away)
  await until(() => publishes(back), 'it has the group')
  expect((await back.metrics.snapshotsInstalled.get()).values[0]!.value).toBeGreaterThanOrEqual(1)
  await cluster.halt(away)
  back = await cluster.start(away)
  expect(groupOf(back)).toBeDefined()
  expect(cluster.faults).toEqual([])
})
