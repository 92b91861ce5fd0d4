import { Prng } from '@cipherlog/testkit'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect()
})
afterEach(() => log.close())

const bank = (handle = log, partition = 'bank-1') => handle.kv<number>('orders', { partition })

describe('a partition', () => {
  test('has its own names, whose stored keys share a prefix', async () => {
    await log.kv('orders').put('ada', 1)
    await bank().put('ada', 2)
    await bank(log, 'bank-2').put('ada', 3)
    const values = await Promise.all([log.kv('orders'), bank(), bank(log, 'bank-2')].map((kv) => kv.get('ada')))
    expect(values.map((read) => read?.value)).toEqual([1, 2, 3])
    const keyOf = (partition: string, name: string) => bank(log, partition).toDelete(name).place.key!
    expect(keyOf('bank-1', 'ada').subarray(0, 16)).toEqual(keyOf('bank-1', 'bob').subarray(0, 16))
    expect(keyOf('bank-1', 'ada').subarray(0, 16)).not.toEqual(keyOf('bank-2', 'ada').subarray(0, 16))
    await bank().delete('ada')
    expect(await bank().get('ada')).toBeUndefined()
    expect((await log.kv('orders').get('ada'))!.value).toBe(1)
  })

  test('is shown by watch, and all Unicode normalizations of its name are the same partition', async () => {
    await bank(log, 'Köln'.normalize('NFD')).put('Zoë'.normalize('NFD'), 1)
    expect((await bank(log, 'Köln').get('Zoë'))!.value).toBe(1)
    for await (const entry of log.watch({ namespace: 'orders' })) {
      if (entry.op !== 'put') continue
      expect(entry).toMatchObject({ name: 'Zoë', partition: 'Köln', value: 1 })
      break
    }
  })

  test('needs a name', () => {
    expect(() => bank(log, '')).toThrow(RangeError)
    expect(() => bank(log, 7 as unknown as string)).toThrow('partition of kv() must be a string')
  })
})

describe('log.atomic()', () => {
  test('applies all writes, in one bundle', async () => {
    const accounts = bank()
    await accounts.put('old', 1)
    const done = await log.atomic([accounts.toPut('ada', 80), accounts.toPut('bob', 20), accounts.toDelete('old')])
    expect(done.map(({ command }) => command)).toEqual([0, 1, 2])
    expect(new Set(done.map(({ leaf }) => leaf)).size).toBe(1)
    expect((await done[1]!.receipt()).position).toBe(done[1]!.position)
    const values = await Promise.all(['ada', 'bob', 'old'].map((name) => accounts.get(name)))
    expect(values.map((read) => read?.value)).toEqual([80, 20, undefined])
  })

  test('applies no write if one is rejected, and names the rejected write', async () => {
    const accounts = bank()
    const { position } = await accounts.put('ada', 100)
    await accounts.put('ada', 50)
    const transfer = log.atomic([accounts.toPut('bob', 20), accounts.toPut('ada', 80, { ifPosition: position })])
    await expect(transfer).rejects.toMatchObject({
      code: 'ERR_REJECTED_CHANGED',
      message: expect.stringContaining('the put of "ada"') as string,
      details: { write: { index: 1, op: 'put', name: 'ada' } },
    })
    expect((await accounts.get('ada'))!.value).toBe(50)
    expect(await accounts.get('bob')).toBeUndefined()
  })

  test('returns the first results when it is repeated under its idempotency key', async () => {
    const accounts = bank()
    const run = (amount: number) =>
      log.atomic([accounts.toPut('ada', 100 - amount), accounts.toPut('bob', amount, { ifAbsent: true })], {
        idempotencyKey: 'transfer 17',
      })
    const first = await run(20)
    const again = await run(20)
    expect(again.map(({ position, duplicate }) => [position, duplicate])).toEqual(
      first.map(({ position }) => [position, true]),
    )
    expect((await again[1]!.receipt()).position).toBe(first[1]!.position)
    await expect(run(30)).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
  })

  test('keeps the order of calls, and works alongside writes that are not atomic', async () => {
    const accounts = bank()
    const calls = [
      accounts.put('a', 1),
      log.atomic([accounts.toPut('a', 2), accounts.toPut('b', 2)]),
      accounts.put('b', 3),
      log.atomic([accounts.toPut('c', 4, { ifAbsent: true }), accounts.toPut('a', 4)]),
      accounts.put('c', 5),
    ]
    const places = (await Promise.all(calls)).flat().map(({ leaf, command }) => leaf * 256 + command)
    expect(places).toEqual(places.toSorted((a, b) => a - b))
    expect(await Promise.all(['a', 'b', 'c'].map(async (name) => (await accounts.get(name))!.value))).toEqual([4, 3, 5])
  })

  test('refuses, before sending, writes that do not all belong to one log', async () => {
    const [accounts, others, plain] = [bank(), bank(log, 'bank-2'), log.kv('orders')]
    world.testLog.calls.length = 0
    const wrong = [
      [[], 'there is nothing to write'],
      [[plain.toPut('a', 1)], 'a has no partition'],
      [[accounts.toPut('a', 1), others.toPut('b', 1)], 'b is in partition bank-2 of orders, and a in bank-1 of orders'],
      [[accounts.toPut('a', 1), accounts.toDelete('a')], 'a is written twice'],
      [Array.from({ length: 257 }, (_, i) => accounts.toPut(`${i}`, i)), '257 writes are too many'],
    ] as const
    for (const [writes, message] of wrong) await expect(log.atomic(writes)).rejects.toThrow(message)
    expect(world.testLog.calls).toEqual([])
    await log.atomic(Array.from({ length: 256 }, (_, i) => accounts.toPut(`${i}`, i)))
  })

  test('preserves the total balance, however many processes transfer money at once', async () => {
    const names = ['ada', 'bob', 'eve', 'kim']
    const handles = [log, await world.connect(), await world.connect()]
    await log.atomic(names.map((name) => bank().toPut(name, 100)))
    let [moved, lost] = [0, 0]
    const move = async (handle: Cipherlog, seed: number) => {
      const random = new Prng(seed)
      const accounts = bank(handle)
      for (let i = 0; i < 12; i++) {
        const from = random.pick(names)
        const to = random.pick(names.filter((name) => name !== from))
        const [a, b] = [(await accounts.get(from))!, (await accounts.get(to))!]
        const amount = random.between(1, 30)
        try {
          await handle.atomic([
            accounts.toPut(from, a.value - amount, { ifPosition: a.position }),
            accounts.toPut(to, b.value + amount, { ifPosition: b.position }),
          ])
          moved++
        } catch (error) {
          expect(error).toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
          lost++
        }
      }
    }
    await Promise.all(handles.map(move))
    const balances = await Promise.all(names.map(async (name) => (await bank().get(name))!.value))
    expect(balances.reduce((sum, value) => sum + value, 0)).toBe(400)
    expect(moved).toBeGreaterThan(0)
    expect(lost).toBeGreaterThan(0)
    await Promise.all(handles.slice(1).map((handle) => handle.close()))
  })
})
