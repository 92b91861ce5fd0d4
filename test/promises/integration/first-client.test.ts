import { Operator } from '@cipherlog/operator'
import { connectToNewCluster, startTestCluster } from '@cipherlog/testkit/cluster'
import { expect, onTestFinished, test } from 'vitest'

test('the client of connectToNewCluster() may rekey', async () => {
  const cluster = await startTestCluster()
  onTestFinished(() => cluster.stop())
  await using log = await connectToNewCluster(cluster, { revenue: 'counter' })
  await log.counter('revenue').add(5n)
  const { keyset } = log.view.current.registry.namespace('revenue')!
  const operator = new Operator(log, { signers: [cluster.operator], onWarning: () => undefined })
  await operator.rotateKey({ keyset, readers: [log.keyring], graceMs: 0 })
  expect(await log.rekey(keyset)).toEqual({ keyEpoch: 2, moved: 1, left: [] })
})
