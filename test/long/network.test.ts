/**
 * Promise 4 with real links that are cut, both ways and one way, while clients go on. Each node lives in a network
 * namespace of its own; without root or the right to make them there is nothing to run.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { describeUnless } from '@cipherlog/testkit/skipping'
import { seed } from '@cipherlog/testkit/seed'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { Load } from '../support/load.ts'
import { Namespaces, noNamespaces } from '../support/namespaces.ts'
import { caughtUp, expectCleanAudits, statusOf, waitForLeader } from '../support/observe.ts'
import { startProcesses, type ProcessCluster } from '../integration/processes.ts'

const everyone = [1, 2, 3]
const reason = noNamespaces()

describeUnless(reason)(`links that are cut (seed ${seed}; in network namespaces)`, () => {
  let namespaces: Namespaces
  let cluster: ProcessCluster
  let load: Load
  beforeAll(async () => {
    namespaces = Namespaces.create(everyone)
    try {
      cluster = await startProcesses({
        prepare: (nodes) => namespaces.prepare(nodes),
        startWith: namespaces.startWith,
      })
    } catch (error) {
      namespaces.remove()
      throw error
    }
  })
  afterEach(() => namespaces.heal())
  afterAll(async () => {
    await load.close()
    await cluster.close()
    namespaces.remove()
  })

  test('a leader whose messages are lost is deposed, and answers no stale read', async () => {
    load = await Load.start(cluster, { seed, name: 'cut' })
    await load.progress()
    const leader = await waitForLeader(cluster, everyone)
    const others = everyone.filter((node) => node !== leader)
    // Clients still reach it, so that whatever it would answer is in their histories.
    namespaces.part([leader], others)
    await waitForLeader(cluster, others)
    await load.progress(20)
    await expect.poll(async () => (await statusOf(cluster, leader))?.role).not.toBe('leader')
    namespaces.heal()
    await caughtUp(cluster, leader)
    await load.progress()
  })

  test('one-way partition: a leader that can send but not receive', async () => {
    const leader = await waitForLeader(cluster, everyone)
    const others = everyone.filter((node) => node !== leader)
    for (const other of others) namespaces.cutOneWay(other, leader)
    await expect.poll(async () => (await statusOf(cluster, leader))?.role).not.toBe('leader')
    await load.progress(20)
    namespaces.heal()
    await caughtUp(cluster, leader)
    await load.progress()
  })

  test('one-way partition: a follower that cannot hear its leader does not depose it', async () => {
    const leader = await waitForLeader(cluster, everyone)
    const deaf = everyone.find((node) => node !== leader)!
    const { term } = (await statusOf(cluster, leader))!
    namespaces.cutOneWay(leader, deaf)
    await load.progress(20)
    await sleep(2000)
    // Pre-votes and leases: its campaigns reach nobody's term.
    expect(await statusOf(cluster, leader)).toMatchObject({ role: 'leader', term })
    namespaces.heal()
    await caughtUp(cluster, deaf)
  })

  test('partial partition: two nodes that are connected only through the third keep serving, whichever link is cut', async () => {
    const leader = await waitForLeader(cluster, everyone)
    const [a, b] = everyone.filter((node) => node !== leader)
    namespaces.part([a!], [b!])
    await load.progress(10)
    namespaces.heal()
    for (const node of everyone) {
      namespaces.setLink(node, 'down')
      await waitForLeader(
        cluster,
        everyone.filter((other) => other !== node),
      )
      await load.progress(5)
      namespaces.setLink(node, 'up')
      await caughtUp(cluster, node)
    }
    await load.finish()
    await expectCleanAudits(cluster)
  })
})
