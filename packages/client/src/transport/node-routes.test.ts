import { setImmediate } from 'node:timers/promises'
import { CipherlogError, timed } from '@cipherlog/core'
import { expect, test } from 'vitest'
import type { ReplicaStatus } from './connection.ts'
import { NodeRoutes } from './node-routes.ts'

const nodes = ['a', 'b', 'c'].map((name) => ({ peerId: name.repeat(32), apiAddress: `https://${name}` }))
const [a, b, c] = nodes.map(({ apiAddress }) => apiAddress) as [string, string, string]
const alias = 'https://alias'

/** Three nodes. The alias leads to the first. Unlike one that is down, dead nodes are still reported as connected. */
async function network(endpoints: string[], blocked: string[] = [], forwards = true, dead: string[] = []) {
  const world = { ms: 0, blocked, down: '', dead, dialled: [] as string[] }
  const status = async (route: string) => {
    const [address, peerId] = route.split('#') as [string, string?]
    const node =
      nodes.find((each) => (peerId && forwards ? each.peerId === peerId : each.apiAddress === address)) ?? nodes[0]!
    if (world.blocked.includes(address) || [world.down, ...world.dead].includes(node.apiAddress))
      throw new CipherlogError('ERR_UNAVAILABLE', 'No answer.')
    const peers = nodes.map((each) => ({ ...each, connected: each.apiAddress !== world.down }))
    return { peerId: node.peerId, peers } as unknown as ReplicaStatus
  }
  const routes: NodeRoutes = new NodeRoutes({
    endpoints,
    clock: timed({ now: () => 0, monotonic: () => world.ms }),
    connection: (address) => ({ status: () => status(routes.routeTo(address)) }),
    dial(route) {
      world.dialled.push(route)
      return { status: () => status(route), close() {} }
    },
    onChanged() {},
  })
  routes.survey(endpoints[0]!, status(endpoints[0]!))
  await routes.settled
  return { world, routes, all: () => setImmediate().then(() => [a, b, c].map((address) => routes.routeTo(address))) }
}

test('a node that is down causes no new connections to the others', async () => {
  const { world, routes, all } = await network([a, b, c])
  world.down = b
  routes.lost(b)
  expect([await all(), world.dialled]).toEqual([[a, b, c], []])
})

test('a node that is cut off is reached through another one, until it answers directly again', async () => {
  const { world, routes, all } = await network([a, b, c], [b])
  routes.lost(b)
  expect(await all()).toEqual([a, `${a}#${nodes[1]!.peerId}`, c])
  Object.assign(world, { ms: 60_000, blocked: [] })
  routes.used(b)
  expect(await all()).toEqual([a, b, c])
})

test("requests are forwarded through a node's alias only if the advertised addresses fail", async () => {
  expect(await (await network([alias])).all()).toEqual([a, b, c])
  expect(await (await network([alias], [a, b, c])).all()).toEqual(nodes.map(({ peerId }) => `${alias}#${peerId}`))
})

test('a node of an earlier release, which answers in place of the named one, is not used to forward', async () => {
  const { routes, all } = await network([alias], [a, b, c], false)
  routes.lost(b)
  expect(await all()).toEqual([a, b, c])
})

const forwarded = nodes.map(({ peerId }) => `${alias}#${peerId}`)

test('hidden nodes are found although one has just died', async () => {
  expect(await (await network([alias], [a, b, c], true, [b])).all()).toEqual(forwarded)
})

test('a survey that reached no other node is repeated with growing pauses, until one answers', async () => {
  const { world, routes, all } = await network([alias], [a, b, c], true, [b, c])
  const probedAt: number[] = []
  for (; world.ms < 15_000; world.ms += 500) {
    world.dialled = []
    routes.used(alias)
    expect(await all()).toEqual([a, b, c])
    if (world.dialled.length > 0) probedAt.push(world.ms)
  }
  expect(probedAt).toEqual([1000, 3000, 7000])
  world.dead = [b]
  expect([routes.continueSurvey(), await all(), routes.continueSurvey()]).toEqual([true, forwarded, false])
})
