/** A deployed client gains the right to read namespaces that already have data. */
import { Keyring } from '@cipherlog/client'
import { encodeSecret } from '@cipherlog/operator'
import { connectToNewCluster, startTestCluster } from '@cipherlog/testkit/cluster'
import { expect, onTestFinished, test } from 'vitest'
import { applySchema, open, type Schema } from '../../../packages/app/src/index.ts'

const version = (...read: string[]): Schema => ({
  namespaces: { orders: { machine: 'kv' }, audit: { machine: 'log' }, prices: { machine: 'kv' } },
  clients: { shop: { read } },
})

test('in app.sql(), only the tables with older data fail, until that data is gone', async () => {
  const cluster = await startTestCluster()
  onTestFinished(() => cluster.stop())
  const owner = await connectToNewCluster(cluster, { unused: 'kv' })
  onTestFinished(() => owner.close())
  const [keyring, options] = [new Keyring(), { signers: [cluster.operator], onWarning() {} }]
  await applySchema(owner, version('orders'), { ...options, keyrings: { shop: keyring } })
  await owner.kv('orders').put('a', 1)
  await owner.log('audit').append('older')
  await owner.kv('prices').put('older', 1)
  const next = version('orders', 'audit', 'prices')
  await applySchema(owner, next, options)
  await owner.kv('prices').put('newer', 2)
  const { endpoints, trustPolicy } = cluster
  const app = await open(next, { secret: encodeSecret({ endpoints, trustPolicy, keyring }), onWarning() {} })
  onTestFinished(() => app.close())

  const [db, later] = [await app.sql(), await app.sql()]
  for (const namespace of ['audit', 'prices']) {
    await expect(db.query(`select count(*) from orders, ${namespace}`)).rejects.toMatchObject({
      code: 'ERR_KEY_MISSING',
      message: expect.stringContaining(`cipherlog keys rewrap ${namespace}`) as string,
      details: { namespace },
    })
    expect(await db.query('select name from orders')).toEqual([{ name: 'a' }])
  }
  await owner.kv('prices').delete('older')
  expect(await later.query('select name from prices')).toEqual([{ name: 'newer' }])
})
