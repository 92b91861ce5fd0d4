/** A cluster gets many logs, and then a group is split, while a program writes and nodes crash. It goes on unchanged. */
import { setTimeout } from 'node:timers/promises'
import { concatBytes, fromHex, utf8 } from '@cipherlog/core'
import { listGroups } from '@cipherlog/operator'
import { connectCluster, readNodeKeys } from '@cipherlog/server'
import { afterEach, expect, test } from 'vitest'
import { createKv, startProcesses, type ProcessCluster } from '../integration/processes.ts'

let cluster: ProcessCluster | undefined
afterEach(async () => {
  await cluster?.close()
})

/** The groups that serve data now. */
const serving = async ({ log }: ProcessCluster) =>
  (await listGroups(log)).filter(({ successors }) => successors.length === 0)

/**
 * Orders the leader of the root log to split a group in the middle of the hidden keys of a namespace. They begin with the
 * version of the name key.
 */
async function split({ log, nodes, profile }: ProcessCluster, group: string, namespace: string): Promise<void> {
  const { peers, leaderId } = await log.replicas.connection(profile.endpoints[0]!).status()
  const { peersAddress = '' } = peers.find(({ peerId }) => peerId === leaderId) ?? {}
  const { hostname: host, port } = new URL(`https://${peersAddress}`)
  const { registry } = await log.view.refresh()
  const leader = await connectCluster({
    address: { host, port: Number(port) },
    keys: await readNodeKeys(nodes[0]!.keysFile),
    accept: registry.cosignerSets.at(-1)!.set.members.map(({ tlsKey }) => tlsKey),
  })
  await leader.splitGroup(fromHex(group), concatBytes(utf8(namespace), Uint8Array.of(0, 1, 0x80)))
  leader.close()
}

test('no acknowledged value is lost when the root log hands its data over, a group is split, and nodes are killed', async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'orders')
  const orders = cluster.log.kv('orders')
  const acknowledged = new Map<string, number>()
  let isWriting = true
  let failure: unknown
  const writes = (async () => {
    for (let n = 0; isWriting; n++) {
      const name = `order ${n % 20}`
      await orders.put(name, n)
      acknowledged.set(name, n)
    }
  })().catch((error: unknown) => (failure = error))
  // A linearizable read gives what was acknowledged before it, or something newer.
  const reads = (async () => {
    while (isWriting) {
      const [name, value] = [...acknowledged].at(-1) ?? []
      if (name !== undefined) {
        const found = await orders.get(name, { linearizable: true })
        expect(found?.value).toBeGreaterThanOrEqual(value!)
      }
      await setTimeout(200)
    }
  })().catch((error: unknown) => (failure = error))
  const newest = (): unknown => failure ?? Math.max(0, ...acknowledged.values())
  const goesOn = async (): Promise<void> => {
    const goal = Number(newest()) + 20
    await expect.poll(newest, { timeout: 60_000 }).toBeGreaterThan(goal)
  }

  await goesOn()
  await cluster.operator.enableGroups()
  await cluster.kill(3)
  await goesOn()
  await cluster.start(3)
  const [group] = await serving(cluster)
  await split(cluster, group!.group, 'orders')
  await cluster.kill(2)
  const count = async (): Promise<number> => (await serving(cluster!)).length
  await expect.poll(count, { timeout: 60_000 }).toBe(2)
  await goesOn()
  isWriting = false
  await Promise.all([writes, reads])
  expect(failure).toBeUndefined()
  for (const [name, value] of acknowledged) expect((await orders.get(name))?.value).toBe(value)
})
