import { systemRandom } from '@cipherlog/core'
import { expect, onTestFinished, test } from 'vitest'
import { dialManyValues } from '../fixtures/many-values.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'
import { LeafVerifier } from './leaf-verifier.ts'

/** A log with one bundle of each size, and a function that fetches their leaves in order. */
async function withBundles(sizes: readonly number[]) {
  const { testLog, connect } = await testWorld()
  const log = await connect({ dial: dialManyValues(testLog) })
  onTestFinished(() => log.close())
  await log.log('audit').append('the envelope')
  testLog.closeAtOnce = false
  for (const [bundle, length] of sizes.entries()) {
    await Promise.all(Array.from({ length }, (_, i) => log.kv('orders').put(`${bundle}/${i}`, i)))
  }
  const connection = log.replicas.connection()
  const fetchLeaves = async () => {
    const [prefix, after] = [new Uint8Array(0), new Uint8Array(0)]
    const { values } = await connection.list({ namespace: 'orders', prefix, after, max: 256, linearizable: true })
    return [...new Set(values.map(({ leaf }) => leaf))].sort((a, b) => a.leaf - b.leaf)
  }
  return { testLog, view: log.view, connection, fetchLeaves }
}

test('concurrent reads of a new leaf share one request for its receipt', async () => {
  const { testLog, view, connection, fetchLeaves } = await withBundles([1])
  const verifier = new LeafVerifier({ view, random: systemRandom })
  const leaves = [...(await fetchLeaves()), ...(await fetchLeaves())]
  testLog.calls.length = 0
  await Promise.all(leaves.map((leaf) => verifier.verify(connection, 'orders', leaf)))
  expect(testLog.calls.filter(({ method }) => method === 'receipt')).toHaveLength(1)
})

test('small bundles do not evict a large one from the known leaves that a get sends', async () => {
  const { view, connection, fetchLeaves } = await withBundles([20, 8, 8, 8])
  const verifier = new LeafVerifier({ view, random: systemRandom }, undefined, 2)
  const leaves = await fetchLeaves()
  for (const leaf of leaves) await verifier.verify(connection, 'orders', leaf)
  const { listed } = await verifier.ask('orders', (listed) => Promise.resolve({ values: [], listed }), [undefined])
  expect(listed).toEqual([leaves[0]!.leaf, leaves[3]!.leaf])
})

test('the cache holds a full bundle in little more than the bytes of its heads', async () => {
  const { view, connection, fetchLeaves } = await withBundles([256])
  const [leaf] = await fetchLeaves()
  const verifier = new LeafVerifier({ view, random: systemRandom }, 1.07 * leaf!.signed.length)
  expect((await verifier.verify(connection, 'orders', leaf!))!.record.verdicts).toHaveLength(256)
  const { listed } = await verifier.ask('orders', (listed) => Promise.resolve({ values: [], listed }), [undefined])
  expect([listed, verifier.usesExcerpts]).toEqual([[leaf!.leaf], false])
})
