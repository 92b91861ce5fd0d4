/** Values with one subject each: readers fetch their envelopes together, and get only those that they may read. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { EnvelopeBytes, EnvelopesByIdQuery, ListQuery } from '@cipherlog/api'
import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { readPolicies, suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { interceptedDial, type Interceptor } from '../../support/intercept.ts'
import { createWorld, everything, type World } from '../../support/world.ts'

const numbers = Array.from({ length: 100 }, (_, i) => i)
let world: World
let identity: World['identity']
let keyset: Uint8Array

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  const { operator, keyring, log } = world
  const suite = suites.hpkeXwing
  keyset = (await operator.createKeyset({ suite, readers: [keyring] })).keyset
  await operator.createNamespace({ name: 'people', machine: 'kv', suite, keyset, readPolicy: readPolicies.granted })
  identity = await operator.addClient({ grants: [everything, { namespaces: '*', operations: ['read', 'erase'] }] })
  for (const i of numbers) await log.kv('people').put(`p${i}`, i, { subject: `p${i}` })
}, 60_000)
afterAll(() => world?.close())

async function connect(shared: Interceptor = (_, send) => send(), latencyMs = 0) {
  const requests = { envelope: 0, envelopesById: 0 }
  const dial = interceptedDial((call, send) => {
    const { method, args } = call
    if (method !== 'envelope' && method !== 'envelopesById') return send()
    // A single envelope is first requested without a signature.
    if (args[1] !== undefined) requests[method]++
    return sleep(latencyMs).then(() => (method === 'envelope' ? send() : shared(call, send)))
  })
  return { log: await world.connect({ identity, dial }), requests }
}

const sorted = (reads: readonly ({ value: unknown } | undefined)[]) =>
  reads.map((read) => read?.value as number).sort((a, b) => a - b)
const listed = async (log: Cipherlog) => sorted((await log.kv('people').page()).entries)

test('a page needs one request for its envelopes, and none when it is read again', async () => {
  const { log, requests } = await connect()
  expect([await listed(log), await listed(log)]).toEqual([numbers, numbers])
  expect(requests).toEqual({ envelope: 0, envelopesById: 1 })
})

test.each([
  ['concurrent gets', (log: Cipherlog) => Promise.all(numbers.map((i) => log.kv('people').get(`p${i}`)))],
  [
    'leaves that are read forwards',
    async (log: Cipherlog) => (await log.read({ namespace: 'people', limit: 100 })).entries,
  ],
  [
    'leaves that are read backwards',
    async (log: Cipherlog) => (await log.read({ namespace: 'people', limit: 100, backwards: true })).entries,
  ],
])('%s share requests for envelopes', async (_, read) => {
  // With some latency, the leaves arrive while an envelope is awaited.
  const { log, requests } = await connect(undefined, 100)
  expect(sorted(await read(log))).toEqual(numbers)
  expect(requests.envelope + requests.envelopesById).toBeLessThan(40)
})

test.each<[string, Interceptor, number, number]>([
  ['refuses the call', () => Promise.reject(new CipherlogError('ERR_REQUEST_INVALID', 'No.')), 100, 1],
  ['ends its answers early', async (_, send) => ((await send()) as EnvelopeBytes[]).slice(0, 25), 0, 4],
  [
    'damages one envelope',
    async (_, send) =>
      ((await send()) as EnvelopeBytes[]).map((each, i) => (i === 7 ? { ...each, wraps: Uint8Array.of(1) } : each)),
    1,
    1,
  ],
])('a list is complete if the replica %s', async (_, shared, envelope, envelopesById) => {
  const { log, requests } = await connect(shared)
  expect(await listed(log)).toEqual(numbers)
  expect(requests).toEqual({ envelope, envelopesById })
})

test.each([
  [undefined, 100],
  [0, 0],
])('with bundleCacheBytesMax %s, a repeated list names %i cached bundles', async (bundleCacheBytesMax, count) => {
  let known: ListQuery['knownLeaves']
  const dial = interceptedDial(({ method, args }, send) => {
    if (method === 'list') known = (args[0] as ListQuery).knownLeaves
    return send()
  })
  const log = await world.connect({ identity, dial, bundleCacheBytesMax })
  expect([await listed(log), await listed(log)]).toEqual([numbers, numbers])
  expect(known).toHaveLength(count)
})

test('a replica withholds envelopes without a grant, under another keyset, for unsigned ids, and after an erasure', async () => {
  const { log } = await connect()
  const { envelopes } = await log.replicas.connection().envelopes({
    namespace: 'people',
    after: new Uint8Array(0),
    max: 256,
    linearizable: true,
  })
  const ids = envelopes.map(({ fixed }) => labelledHash(labels.envelopeId, fixed))
  const fetch = (by: Cipherlog, namespace = 'people') => by.replicas.connection().envelopesById({ namespace, ids })
  await expect(fetch(world.log)).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  expect(await fetch(world.log, 'orders')).toEqual([])
  const altered = await connect(({ args: [query, sign] }, send) =>
    send([{ ...(query as EnvelopesByIdQuery), ids: ids.slice(1) }, sign]),
  )
  await expect(fetch(altered.log)).rejects.toMatchObject({ details: { reason: 'signature' } })
  expect(await fetch(log)).toHaveLength(100)
  await log.eraseSubject('p0')
  expect(await fetch(log)).toHaveLength(99)
})

test('a rewrap takes one request for the envelopes of a page', async () => {
  await world.operator.rotateKey({ keyset, readers: [world.keyring], graceMs: 0 })
  const { log, requests } = await connect()
  expect(await log.rewrap(keyset)).toMatchObject({ done: 99, lacking: 0 })
  expect(requests).toEqual({ envelope: 0, envelopesById: 1 })
})
