import { until } from '@cipherlog/testkit/eventually'
import { afterEach, expect, it, vi } from 'vitest'
import { NodeCluster } from '../../../../packages/server/src/host/cluster.fixture.ts'

/** Pings of a second, between three nodes, are fewer; heartbeats of 50 ticks are many times more. */
const silentBytesMax = 400

let cluster: NodeCluster
afterEach(() => cluster.stop())

async function sentBytes(): Promise<number> {
  const counters = await Promise.all([...cluster.running.values()].map(({ metrics }) => metrics.peerSentBytes.get()))
  return counters.flatMap(({ values }) => values).reduce((sum, { value }) => sum + value, 0)
}

/** Waits for a second in which nodes only keep their connections. */
async function silence(): Promise<void> {
  for (let tries = 0; tries < 20; tries++) {
    const before = await sentBytes()
    await new Promise((resolve) => setTimeout(resolve, 1000))
    if ((await sentBytes()) - before <= silentBytesMax) return
  }
  throw new Error('heartbeats do not stop')
}

it('an idle cluster sends no heartbeats, wakes for a proposal, and replaces a leader that died while quiescent', async () => {
  cluster = await NodeCluster.create(3)
  for (const place of cluster.places) {
    const { tuning } = cluster.config(place)
    await cluster.start(place, { tuning: { ...tuning, quiesceTicks: 20 } })
  }
  await cluster.ready()
  await silence()
  const { term } = cluster.leader!.replica.status()

  const leaf = await cluster.addClient(true)
  const replicas = () => [...cluster.running.values()].map(({ replica }) => replica.status())
  await until(() => replicas().every(({ publishedSize }) => publishedSize > leaf), 'the new leaf is published')
  await silence()
  expect(replicas().map((status) => status.term)).toEqual([term, term, term])

  const leader = cluster.leader!
  cluster.running.delete(leader.peerId)
  await leader.stop()
  await cluster.ready()
  expect(cluster.leader!.replica.status().term).toBeGreaterThan(term)
  await cluster.addClient()
  expect(cluster.faults).toEqual([])
})

it('a group without work sends nothing, while the root log keeps its heartbeats', async () => {
  cluster = await NodeCluster.create(2, {}, 3)
  await cluster.startAll()
  await cluster.event({ type: 'groups', membersMin: 1, zonesMin: 1, registryAgeMsMax: 60_000 })
  const nodes = [...cluster.running.values()]
  const groups = () => nodes.flatMap((node) => node.groups.members[1] ?? [])
  await until(() => groups().filter(({ replica }) => replica.status().publishedSize >= 2).length === 2, 'it publishes')
  const heard = groups().map((group) => vi.spyOn(group, 'receive'))
  const heartbeats = vi.spyOn(cluster.leader!.member, 'receive')
  const second = async (): Promise<number> => {
    for (const spy of [...heard, heartbeats]) spy.mockClear()
    await new Promise((resolve) => setTimeout(resolve, 1000))
    return heard.flatMap(({ mock }) => mock.calls).length
  }
  await expect.poll(second).toBe(0)
  expect(heartbeats.mock.calls.length).toBeGreaterThan(0)
})
