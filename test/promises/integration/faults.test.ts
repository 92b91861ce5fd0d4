/**
 * Promise 4 with real processes: a kill, a partition and a damaged disk, each once, while clients write and read. After
 * each fault their history must be linearizable. processes.test.ts, network.test.ts and bits.test.ts in test/long go further.
 */
import { readFile } from 'node:fs/promises'
import { entryKinds } from '@cipherlog/format'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { startProcesses, type ProcessCluster } from '../../integration/processes.ts'
import { Load } from '../../support/load.ts'
import { allPublished, caughtUp, expectCleanAudits, statusOf, waitForLeader } from '../../support/observe.ts'
import { Relays } from '../../support/relays.ts'
import { entriesOnDisk, flipBit } from '../../support/wal-files.ts'

const everyone = [1, 2, 3]
const allBut = (node: number): number[] => everyone.filter((other) => other !== node)

const relays = new Relays()
let cluster: ProcessCluster
let load: Load
beforeAll(async () => (cluster = await startProcesses({ prepare: (nodes) => relays.prepare(nodes) })))
afterEach(async () => {
  relays.heal()
  await load.close()
})
afterAll(async () => {
  await cluster.close()
  relays.close()
})

/** @returns the leader, once the clients have written for a while. */
async function startLoad(name: string): Promise<number> {
  load = await Load.start(cluster, { seed: 1, name })
  await load.progress(20)
  return waitForLeader(cluster, everyone)
}

test('a killed leader loses no acknowledged write, and catches up after its restart', async () => {
  const leader = await startLoad('kill')
  await cluster.kill(leader)
  await waitForLeader(cluster, allBut(leader))
  await load.progress()
  await cluster.start(leader)
  await caughtUp(cluster, leader)
  await load.finish()
})

test('a leader that is cut off from its peers is replaced, and answers no stale read', async () => {
  const leader = await startLoad('partition')
  // Clients still reach it, so whatever it answers is in their history.
  relays.isolate(leader)
  const successor = await waitForLeader(cluster, allBut(leader))
  await load.progress(20)
  await expect.poll(async () => (await statusOf(cluster, leader))?.role ?? 'leader').not.toBe('leader')
  const commitIndexOf = async (node: number) => (await statusOf(cluster, node))!.commitIndex
  await expect.poll(async () => (await commitIndexOf(successor)) - (await commitIndexOf(leader))).toBeGreaterThan(0)
  relays.heal()
  await caughtUp(cluster, leader)
  await load.finish()
})

test('a flipped bit in a committed record of the log is repaired from a peer, and all trails stay equal', async () => {
  const follower = allBut(await startLoad('damage'))[0]!
  await caughtUp(cluster, follower)
  let commitIndex = 0
  await expect.poll(async () => (commitIndex = (await statusOf(cluster, follower))!.commitIndex)).toBeGreaterThan(0)
  await cluster.kill(follower)
  const entry = (await entriesOnDisk(cluster.nodes[follower - 1]!)).findLast(
    ({ header }) => header.entryKind === entryKinds.commandBundle && header.index <= commitIndex,
  )!
  const payload = async () => (await readFile(entry.file)).subarray(entry.offset, entry.offset + entry.header.bytes)
  const intact = await payload()
  await flipBit(entry)
  expect(await payload()).not.toEqual(intact)
  await cluster.start(follower)
  await caughtUp(cluster, follower)
  await expect.poll(payload).toEqual(intact)
  await load.progress()
  await load.finish()
  await allPublished(cluster)
  expect(new Set(await expectCleanAudits(cluster)).size).toBe(1)
})
