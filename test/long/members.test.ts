/** Promise 4 while leadership is handed on and nodes are restarted in turn, under load. */
import { entryKinds } from '@cipherlog/format'
import { seed } from '@cipherlog/testkit/seed'
import { afterAll, afterEach, beforeAll, test } from 'vitest'
import { Load } from '../support/load.ts'
import { caughtUp, statusOf, transferLeadership, waitForLeader } from '../support/observe.ts'
import { startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { entriesOnDisk, flipBit } from '../support/wal-files.ts'

const everyone = [1, 2, 3]

let cluster: ProcessCluster
let load: Load
beforeAll(async () => (cluster = await startProcesses()))
afterEach(() => load.close())
afterAll(() => cluster.close())

test('leadership goes to a node whose last acknowledged record has a flipped bit, and nothing is lost', async () => {
  load = await Load.start(cluster, { seed, name: 'transfer' })
  await load.progress(20)
  const leader = await waitForLeader(cluster, everyone)
  const successor = everyone.find((node) => node !== leader)!
  const files = cluster.nodes[successor - 1]!
  await cluster.kill(successor)
  const { commitIndex } = (await statusOf(cluster, leader))!
  const last = (await entriesOnDisk(files)).findLast(
    ({ header }) => header.entryKind === entryKinds.commandBundle && header.index <= commitIndex,
  )!
  await flipBit(last)
  await cluster.start(successor)
  await transferLeadership(cluster, successor)
  await load.progress(20)
  await caughtUp(cluster, successor)
  await load.finish()
})

// Reported elsewhere: a client never got through again after its server had restarted.
// https://github.com/connectrpc/connect-es/issues/680 https://github.com/tulios/kafkajs/issues/47
test('a rolling restart causes no outage if the leader goes last and transfers leadership first', async () => {
  load = await Load.start(cluster, { seed, name: 'rolling' })
  await load.progress()
  const leader = await waitForLeader(cluster, everyone)
  for (const node of [...everyone.filter((each) => each !== leader), leader]) {
    if ((await waitForLeader(cluster, everyone)) === node) {
      await transferLeadership(
        cluster,
        everyone.find((each) => each !== node)!,
      )
    }
    await cluster.stop(node)
    await load.progress(5)
    await cluster.start(node)
    await caughtUp(cluster, node)
  }
  await load.finish()
})
