/**
 * Overfills each cache that has a limit in bytes with bundles of one command, and prints its memory as a multiple of that limit.
 * It needs `--expose-gc`, and a process in which nothing else is freed meanwhile.
 */
import { setTimeout } from 'node:timers/promises'
import { systemRandom } from '@cipherlog/core'
import { openMemoryTrail } from '@cipherlog/storage'
import { dialManyValues } from '../../packages/client/src/fixtures/many-values.fixture.ts'
import { testWorld } from '../../packages/client/src/fixtures/test-world.fixture.ts'
import { LeafVerifier } from '../../packages/client/src/trust/leaf-verifier.ts'
import { PayloadCache } from '../../packages/server/src/pipeline/consensus/payload-cache.ts'
import { ValueCache } from '../../packages/server/src/pipeline/read/value-cache.ts'
import { fill } from '../../packages/server/src/pipeline/trail-index/trail.fixture.ts'

async function usedBytes(): Promise<number> {
  for (let round = 0; round < 3; round++) {
    await setTimeout(10)
    gc!()
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

/** Measures what is freed with a cache, so that compiled code and other caches do not count. */
async function measure(bytesMax: number, overfill: (bytesMax: number) => object | Promise<object>): Promise<number> {
  const held: object[] = []
  await Promise.resolve(overfill(bytesMax)).then((cache) => void held.push(cache))
  const withCache = await usedBytes()
  held.pop()
  return (withCache - (await usedBytes())) / bytesMax
}

const payloads = await measure(2 ** 22, (bytesMax) => {
  const cache = new PayloadCache(bytesMax)
  const ref = { term: 1, kind: 3, time: 0, bytes: 400, digest: new Uint8Array(32) }
  for (let index = 1; index <= 20_000; index++) cache.set({ ...ref, index }, new Uint8Array(ref.bytes))
  return cache
})

const puts = Array.from({ length: 4000 }, (_, key) => [{ namespace: 'a', key: `${key}`, value: new Uint8Array(100) }])
const trail = await fill(await openMemoryTrail(0), puts)
const values = await measure(3 * 2 ** 20, async (bytesMax) => {
  const cache = new ValueCache({ layoutBytesMax: bytesMax / 3, valueBytesMax: (bytesMax * 2) / 3 })
  for (const leaf of puts.keys()) await cache.readValue(await cache.readLeaf(trail, leaf), 0)
  return cache
})

const { testLog, connect } = await testWorld()
const log = await connect({ dial: dialManyValues(testLog) })
for (let key = 0; key < 800; key++) await log.kv('orders').put(`${key}`, key)
const bundles = await measure(2 ** 20, async (bytesMax) => {
  const [verifier, connection] = [
    new LeafVerifier({ view: log.view, random: systemRandom }, bytesMax),
    log.replicas.connection(),
  ]
  const query = { namespace: 'orders', prefix: new Uint8Array(0), max: 256, linearizable: true }
  for (let after: Uint8Array | undefined = query.prefix; after !== undefined;) {
    const page = await connection.list({ ...query, after })
    for (const { leaf } of page.values) await verifier.verify(connection, 'orders', leaf)
    after = page.next
  }
  return verifier
})
await Promise.all([log.close(), trail.close()])
console.log(JSON.stringify({ payloads, values, bundles }))
