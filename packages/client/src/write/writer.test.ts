/** Single cases of sealing again and of waiting. order.test.ts has their combinations. */
import { entryKinds } from '@cipherlog/format'
import { expect, onTestFinished, test } from 'vitest'
import { onNextProposal, reportVerdict } from '../fixtures/test-bank.fixture.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

async function start() {
  const world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const log = await world.connect()
  onTestFinished(() => log.close())
  const orders = log.kv<number>('orders')
  await orders.put('a', 0)
  return { ...world, log, orders }
}

test('a write that is rejected for a new name key waits until the key is published', async () => {
  const { testLog, operator, orders } = await start()
  testLog.closeAtOnce = false
  let written: Promise<unknown> | undefined
  onNextProposal(testLog, entryKinds.keyEvent, async (propose) => {
    const answer = await propose()
    await (written = orders.put('a', 1))
    return answer
  })
  await operator.replaceNameKey()
  await expect(written).resolves.toMatchObject({ verdict: 'applied' })
})

test('a rejection for the name key goes to the caller if no newer name key exists', async () => {
  const { testLog, orders } = await start()
  reportVerdict(testLog, entryKinds.commandBundle, 'nameKey')
  await expect(orders.put('a', 1)).rejects.toMatchObject({ code: 'ERR_REJECTED_NAME_KEY' })
})

test('a write that times out during its look-up no longer delays later writes', async () => {
  const { testLog, orders } = await start()
  const answered = Promise.withResolvers<void>()
  onTestFinished(() => answered.resolve())
  testLog.intercept = ({ method }, next) => (method === 'findCommand' ? answered.promise.then(next) : next())
  const [first, second] = [orders.put('a', 1, { idempotencyKey: 'job', timeoutMs: 20 }), orders.put('a', 2)]
  await expect(first).rejects.toMatchObject({ code: 'ERR_TIMEOUT' })
  await second
  expect((await orders.get('a'))?.value).toBe(2)
})

test('a write is sealed again while a later one under the same idempotency key waits for its result', async () => {
  const { testLog, operator, keyset, keyring, orders } = await start()
  await operator.enableGroups()
  await orders.put('a', 1)
  testLog.intercept = async ({ method, group }, next) => {
    const answer = await next()
    if (method === 'propose' && group === undefined) await testLog.groups[0]!.follow()
    return answer
  }
  testLog.calls.length = 0
  onNextProposal(testLog, entryKinds.commandBundle, async (propose) => {
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
    return propose()
  })
  const [first, second] = await Promise.all([1, 2].map(() => orders.put('a', 2, { idempotencyKey: 'job' })))
  expect(second).toMatchObject({ position: first!.position, duplicate: true })
  expect(testLog.proposals(entryKinds.commandBundle)).toHaveLength(2)
})
