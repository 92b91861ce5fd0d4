/** A test of an application against a real cluster, in one process. Run it with `node --test`. */
import { equal } from 'node:assert/strict'
import { after, test } from 'node:test'
import { connectToNewCluster, startTestCluster } from 'cipherlog/testing'

const cluster = await startTestCluster()
const log = await connectToNewCluster(cluster, { orders: 'kv' })
after(async () => {
  await log.close()
  await cluster.stop()
})

await test('an order that was written can be read back', async () => {
  await log.kv('orders').put('order-42', { total: 1999 })
  equal((await log.kv<{ total: number }>('orders').get('order-42'))?.value.total, 1999)
})
