import { CipherlogError, toHex } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { beforeEach, expect, test } from 'vitest'
import { Cipherlog } from '../cipherlog.ts'
import type { ConnectOptions } from '../connect-options.ts'
import { allOf } from '../fixtures/many-values.fixture.ts'
import { everything, testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { encodeSecret } from './client-secret.ts'
import { Keyring } from './keyring.ts'

let world: TestWorld
beforeEach(async () => void (world = await testWorld()))

/** Runs in a new connection from a secret with the present keys of the client. */
async function request<T>(
  use: (log: Cipherlog) => Promise<T>,
  { keyring = world.keyring, random }: Pick<ConnectOptions, 'keyring' | 'random'> = {},
): Promise<T> {
  const { endpoints, trustPolicy, clock, dial } = world.testLog
  const keys = new Keyring(keyring.entries.filter(({ type }) => type !== 'contentKey'))
  const secret = encodeSecret({ endpoints, trustPolicy, keyring: keys })
  await using log = await Cipherlog.fromSecret(secret, { clock, dial, random })
  return await use(log)
}

const put = (name: string, subject?: string) => (log: Cipherlog) => log.kv('orders').put(name, name, { subject })
const valueOf = async (name: string) => (await request((log) => log.kv('orders').get(name)))?.value
const envelopeCount = async (log = world.testLog) => (await allOf(log.ledger.reads.envelopes(new Uint8Array(0)))).length
function answerHints(answer: () => Promise<number>): void {
  world.testLog.intercept = ({ method }, next) => (method === 'findEnvelope' ? answer() : next())
}

test('connections of a secret share one envelope for each key version and subject', async () => {
  for (const subject of [undefined, 'ada', 'bob', 'ada', undefined, 'bob']) await request(put(`of ${subject}`, subject))
  await request((log) => log.log('audit').append('same keyset'))
  expect(await envelopeCount()).toBe(3)
  await world.operator.rotateKey({ keyset: world.keyset, readers: [world.keyring], graceMs: 0 })
  for (const name of ['rotated', 'again']) await request(put(name))
  expect([await envelopeCount(), await valueOf('again'), await valueOf('of ada')]).toEqual([4, 'again', 'of ada'])
})

test('connections with the same random bytes, as in cloned machines, seal different values under different salts', async () => {
  await request(put('first'))
  const random = { bytes: (length: number) => new Uint8Array(length).fill(7) }
  const salts = new Set<string>()
  for (const value of ['yes', 'no!']) {
    const { leaf } = await request((log) => log.kv('orders').put('vote', value), { random })
    salts.add(toHex((await request((log) => log.replicas.connection().leaf(leaf))).body.subarray(0, 32)))
  }
  expect([salts.size, await envelopeCount()]).toEqual([2, 1])
})

test('an erasure reaches the values of all connections, and one that holds the erased envelope makes a new one', async () => {
  await request(put('first', 'ada'))
  await request(async (log) => {
    await put('second', 'ada')(log)
    await request((other) => other.eraseSubject('ada'))
    await put('third', 'ada')(log)
  })
  expect(await Promise.all(['first', 'second', 'third'].map(valueOf))).toEqual([undefined, undefined, 'third'])
})

test('an envelope that a former signing key has signed is not used', async () => {
  await request(put('by the former key'))
  await using owner = await world.connect()
  await owner.changeKey()
  for (const name of ['first', 'second']) await request(put(name))
  expect(await envelopeCount()).toBe(2)
})

test.each<[string, () => Promise<{ leaf: number }>]>([
  ['another subject', () => request(put('other', 'bob'))],
  ['no subject', () => request(put('other'))],
  [
    'another client',
    async () => {
      const keyring = new Keyring(world.keyring.entries.filter(({ type }) => type !== 'client'))
      await world.operator.addClient({ grants: [everything], keyring })
      return request(put('other', 'ada'), { keyring })
    },
  ],
  ['the genesis', async () => ({ leaf: 0 })],
])('a hint to the leaf of %s leads to a new envelope, and to no rejected write', async (_, write) => {
  const [{ leaf }, before] = [await write(), await envelopeCount()]
  answerHints(async () => leaf)
  await request(put('own', 'ada'))
  const { entries } = await request((log) => log.read({ namespace: 'orders' }))
  expect(entries.filter(({ verdictName }) => verdictName !== 'applied')).toEqual([])
  expect(await envelopeCount()).toBe(before + 1)
})

test.each(['ERR_UNIMPLEMENTED', 'ERR_NOT_FOUND'])(
  'a write succeeds if nodes answer the search with %s',
  async (code) => {
    answerHints(() => Promise.reject(new CipherlogError(code, 'No hint.')))
    await request(put('own'))
    expect(await valueOf('own')).toBe('own')
  },
)

test('a secret that cannot read asks for no envelope', async () => {
  const keyring = new Keyring(world.keyring.entries.filter(({ type }) => type === 'client' || type === 'nameKey'))
  for (const name of ['first', 'second']) await request(put(name), { keyring })
  expect(world.testLog.calls.filter(({ method }) => method === 'findEnvelope')).toEqual([])
  expect(await envelopeCount()).toBe(2)
})

test('with groups, a connection passes the shared envelope on to a group that lacks it', async () => {
  await world.operator.enableGroups()
  const { groups } = world.testLog
  await groups[0]!.split(routingKeyOf('orders'))
  await groups[0]!.record()
  await request(put('first'))
  const append = (log: Cipherlog) => log.log('audit').append('event')
  await request((log) => put('second')(log).then(() => append(log)))
  await request((log) => append(log).then(() => put('third')(log)))
  expect([await envelopeCount(groups[1]), await envelopeCount(groups[2])]).toEqual([1, 1])
  const { entries } = await request((log) => log.read({ namespace: 'audit' }))
  expect(entries.map(({ value }) => value)).toEqual(['event', 'event'])
})
