/** Sums move to a new key on a cluster of real nodes, and an auditor without a secret agrees. */
import { auditTrail } from '@cipherlog/audit'
import { createWorkerVerifier, trailDirectory } from '@cipherlog/audit/node'
import { Keyring } from '@cipherlog/client'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createWorld, type World } from '../support/world.ts'

let world: World
beforeAll(async () => {
  world = await createWorld({ counters: true })
})
afterAll(async () => world.close())

test('amounts and vectors are rekeyed by their readers; restarts, replays and audits agree', async () => {
  const { cluster, operator, keyring, keysets } = world
  const { amounts } = keysets
  const ben = new Keyring(keyring.of('nameKey', world.log.cluster))
  await operator.addClient({ grants: [{ namespaces: '*', operations: ['add', 'rekey'] }], keyring: ben })
  const suite = suites.bfv4096
  const { keyset: vectors } = await operator.createKeyset({ suite, readers: [keyring, ben] })
  const vector = { length: 2, maxAbs: 1000, maxCount: 1000 }
  await operator.createNamespace({ name: 'latency', machine: 'vector', suite, keyset: vectors, vector })

  await world.log.counter('revenue').add(1999n, { cell: 'north' })
  await world.log.vector('latency').add([3, -4], { cell: 'north' })
  for (const keyset of [amounts!, vectors]) await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await world.log.counter('revenue').add(1n, { cell: 'north' })

  // Ben reads vectors only, so the secrets of the amounts come to him by hand.
  for (const entry of keyring.of('keyVersion', world.log.cluster)) if (entry.suite === suites.elgamalBjj) ben.add(entry)
  const second = await world.connect({ keyring: ben })
  expect(await second.rekey(amounts!)).toEqual({ keyEpoch: 2, moved: 1, left: [] })
  const keySwitches = await world.log.makeKeySwitches(vectors)
  expect(await second.rekey(vectors, { keySwitches })).toEqual({ keyEpoch: 2, moved: 1, left: [] })

  const [replica] = cluster.replicas
  await replica!.stop()
  const verifier = await createWorkerVerifier({ threads: 1 })
  try {
    const trail = trailDirectory(replica!.trailDirectory)
    const report = await auditTrail(trail, { trustPolicy: cluster.trustPolicy, verifier })
    expect(report.problems).toEqual([])
  } finally {
    await verifier.close()
  }
  await replica!.start()
  const newer = keyring.entries.filter((entry) =>
    entry.type === 'keyVersion' ? entry.keyEpoch === 2 : entry.type !== 'reader',
  )
  const reader = await world.connect({ keyring: new Keyring(newer) })
  expect(await reader.counter('revenue').read({ cell: 'north' })).toMatchObject({ value: 2000n, count: 2 })
  expect(await reader.vector('latency').read({ cell: 'north' })).toMatchObject({ values: [3, -4], count: 1 })
})
