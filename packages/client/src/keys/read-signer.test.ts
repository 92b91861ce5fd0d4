import type { WatchedLeaf } from '@cipherlog/api'
import { CipherlogError, PolicyError, systemRandom } from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { Call, Intercept } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect()
  await log.kv('orders').put('order-9', 'nine')
  world.testLog.calls.length = 0
})
afterEach(() => log.close())

const isSigned = ({ args }: Call): boolean => args[1] !== undefined
const valuesAsked = () => world.testLog.calls.filter(({ method }) => method === 'value')

/** Replicas that know more than the client: by their registry the namespace is not public. */
const wantSignatures: Intercept = (call, next) =>
  call.method === 'value' && !isSigned(call)
    ? Promise.reject(new PolicyError('ERR_POLICY_READ', 'Sign it.', { details: { reason: 'unsigned' } }))
    : next()

test('public data is requested without a signature', async () => {
  expect(await log.kv('orders').get('order-9')).toMatchObject({ value: 'nine' })
  expect(valuesAsked().map(isSigned)).toEqual([false])
})

test('a request is signed once a replica requires it, whatever the client knows of the namespace', async () => {
  world.testLog.intercept = wantSignatures
  expect(await log.kv('orders').get('order-9')).toMatchObject({ value: 'nine' })
  expect(valuesAsked().map(isSigned)).toEqual([false, true])
})

test('a read waits for replicas that do not know a namespace yet, if the client has proof of it', async () => {
  const unknown = new CipherlogError('ERR_NOT_FOUND', 'There is no such namespace.', {
    details: { namespace: 'orders' },
  })
  world.testLog.intercept = (call, next) =>
    call.method === 'value' && valuesAsked().length <= 4 ? Promise.reject(unknown) : next()
  expect(await log.kv('orders').get('order-9')).toMatchObject({ value: 'nine' })
})

/** Replicas by whose registry the leaf is of a namespace that is not public. */
const withholdUnsigned: Intercept = async (call, next) => {
  const answer = await next()
  if (call.method !== 'watched' || isSigned(call)) return answer
  return { ...(answer as WatchedLeaf), body: new Uint8Array(0), withheld: [0, 1] }
}

test('a watch starts signing its requests at the first leaf whose content is withheld', async () => {
  const signed: boolean[] = []
  world.testLog.intercept = (call, next) => {
    if (call.method === 'watched') signed.push(isSigned(call))
    return withholdUnsigned(call, next)
  }
  const { value: entry } = await log.watch({ from: 1, proven: false }).next()
  expect(entry).toMatchObject({ value: 'nine', problem: undefined })
  expect(signed).toEqual([false, ...signed.slice(1).fill(true)])
})

test('a watch of a public namespace is never signed, even if other namespaces are withheld', async () => {
  world.testLog.intercept = withholdUnsigned
  const { value: entry } = await log.watch({ namespace: 'orders', proven: false }).next()
  expect(entry).toMatchObject({ value: undefined, problem: 'ERR_ERASED' })
})

test("an unregistered client signs nothing, and gets the replica's error", async () => {
  const { secretKey } = generateSigningKey(systemRandom)
  const guest = await world.connect({ identity: { client: systemRandom.bytes(16), secretKey } })
  world.testLog.intercept = wantSignatures
  await expect(guest.kv('orders').get('order-9')).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  expect(valuesAsked().some(isSigned)).toBe(false)
  await guest.close()
})
