/** The numbers of appends, as a program sees them. */
import { verifyReceipt } from '@cipherlog/registry'
import { expect, onTestFinished, test } from 'vitest'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

async function connected(rulesVersion = 8) {
  const world = await testWorld(await testGenesis({ rulesVersion }))
  const log = await world.connect()
  onTestFinished(() => log.close())
  return { ...world, log, acme: log.log('audit', { partition: 'acme' }) }
}

async function existing<T extends { readonly caughtUp?: true | undefined }>(entries: AsyncIterable<T>) {
  const found: Exclude<T, { caughtUp: true }>[] = []
  for await (const entry of entries) {
    if (entry.caughtUp === true) break
    found.push(entry as never)
  }
  return found
}

test('count() proves the appends of one partition, including erased ones and those that were just sent', async () => {
  const { log, acme, testLog } = await connected()
  const { receipt, command, ...empty } = await acme.count()
  expect(empty).toMatchObject({ count: 0, number: 0, position: receipt.position })
  const { trustPolicy } = testLog
  expect(verifyReceipt({ receipt: receipt.bytes, bundle: receipt.bundle, command, trustPolicy }).number).toBe(0)
  await log.log('audit').append('of nobody')
  const done = await Promise.all([acme.append(1), acme.append(2), log.kv('orders').put('a', 1)])
  expect(await Promise.all(done.map(async (each) => (await each.receipt()).number))).toEqual([1, 2, undefined])
  await log.erasePartition('acme', { namespaces: ['audit'] })
  const [, counted] = await Promise.all([acme.append(3), acme.count()])
  expect([counted.count, (await log.log('audit').count()).count]).toEqual([3, 1])
})

test('only proven streams show numbers, and no reader gets a count as an entry', async () => {
  const { log, acme } = await connected()
  await acme.append('first')
  await acme.count()
  await acme.append('second')
  const numbersOf = (entries: readonly { readonly number?: number }[]) => entries.map(({ number }) => number)
  expect(numbersOf(await existing(acme.watch({ caughtUp: true })))).toEqual([1, 2])
  expect(numbersOf(await existing(acme.changes({ caughtUp: true })))).toEqual([1, 2])
  expect(numbersOf(await existing(log.watch({ caughtUp: true })))).toEqual([1, 2])
  expect(numbersOf(await existing(acme.watch({ caughtUp: true, proven: false })))).toEqual([undefined, undefined])
  expect(numbersOf((await log.read()).entries)).toEqual([undefined, undefined])
})

test('count() needs rules 8, and gives no total for a log that is older than they are', async () => {
  const { acme, operator } = await connected(7)
  await acme.append('unnumbered')
  await expect(acme.count()).rejects.toMatchObject({ code: 'ERR_POLICY_RULES', details: { rulesNeeded: 8 } })
  await operator.submit({ type: 'setRules', rulesVersion: 8 })
  expect(await acme.count()).toMatchObject({ count: undefined, number: 1 })
  expect((await (await acme.append('numbered')).receipt()).number).toBe(2)
})

test('count() needs the grant read or append, and no usable key version', async () => {
  const { operator, connect, keyset } = await connected()
  await operator.submit({ type: 'compromiseKeyVersion', keyset, keyEpoch: 1, reason: '' })
  const countWith = async (operation: string) => {
    const identity = await operator.addClient({ grants: [{ namespaces: 'audit', operations: [operation] }] })
    await using log = await connect({ identity: { client: identity.client, secretKey: identity.secretKey } })
    return (await log.log('audit').count()).count
  }
  expect([await countWith('read'), await countWith('append')]).toEqual([0, 0])
  await expect(countWith('erase')).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
})
