import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect()
})
afterEach(() => log.close())

const changed = { code: 'ERR_REJECTED_CHANGED' }

describe('a conditional write', () => {
  test('replaces the value that was read, but not a newer one', async () => {
    const orders = log.kv('orders')
    const first = await orders.put('order-1', { total: 5 })
    const read = (await orders.get('order-1'))!
    expect(read.position).toBe(first.position)
    const second = await orders.put('order-1', { total: 6 }, { ifPosition: read.position })
    await expect(orders.put('order-1', { total: 7 }, { ifPosition: read.position })).rejects.toThrow(
      expect.objectContaining({ ...changed, message: expect.stringContaining('read the name again') }),
    )
    expect((await orders.get('order-1'))!.value).toEqual({ total: 6 })
    await expect(orders.delete('order-1', { ifPosition: first.position })).rejects.toMatchObject(changed)
    await orders.delete('order-1', { ifPosition: second.position })
    expect(await orders.get('order-1')).toBeUndefined()
  })

  test('succeeds for an absent name, also with the position of a read that found nothing', async () => {
    const orders = log.kv('orders')
    await orders.put('a', 1, { ifAbsent: true })
    await expect(orders.put('a', 2, { ifAbsent: true })).rejects.toMatchObject(changed)
    await orders.put('b', 1, { ifPosition: (await orders.get('b'))?.position })
    await expect(orders.put('b', 2, { ifPosition: undefined })).rejects.toMatchObject(changed)
    await orders.put('b', 3, { ifAbsent: false })
    expect([(await orders.get('a'))!.value, (await orders.get('b'))!.value]).toEqual([1, 3])
  })

  test('reports that the name exists if it had to be absent, also in an atomic call', async () => {
    const orders = log.kv('orders', { partition: 'web' })
    await orders.put('a', 1)
    const exists = { ...changed, message: expect.stringContaining('The name already exists (ifAbsent)') }
    await expect(orders.put('a', 2, { ifAbsent: true })).rejects.toMatchObject(exists)
    await expect(log.atomic([orders.toPut('a', 2, { ifAbsent: true })])).rejects.toMatchObject(exists)
  })

  test('lets exactly one of many processes win each round', async () => {
    const handles = await Promise.all(Array.from({ length: 4 }, () => world.connect()))
    for (let round = 0; round < 5; round++) {
      const ifPosition = (await log.kv('orders').get('lock'))?.position
      const results = await Promise.allSettled(
        handles.map((handle, i) => handle.kv('orders').put('lock', i, { ifPosition })),
      )
      const winners = results.flatMap(({ status }, i) => (status === 'fulfilled' ? [i] : []))
      expect(winners).toHaveLength(1)
      expect((await log.kv('orders').get('lock'))!.value).toBe(winners[0])
    }
    await Promise.all(handles.map((handle) => handle.close()))
  })

  test('with an idempotency key returns the first result to a job that runs again', async () => {
    const run = async (handle: Cipherlog) => {
      const read = await handle.kv('orders').get('stock')
      const left = ((read?.value ?? 10) as number) - 1
      return handle.kv('orders').put('stock', left, { ifPosition: read?.position, idempotencyKey: 'sale 1' })
    }
    // The same content: the job's input decides it.
    const write = (ifPosition: string | undefined) =>
      log.kv('orders').put('stock', 9, { ifPosition, idempotencyKey: 'sale 1' })
    const first = await run(log)
    expect(first.duplicate).toBe(false)
    const again = await write((await log.kv('orders').get('stock'))!.position)
    expect(again).toMatchObject({ duplicate: true, position: first.position })
  })

  test('keeps the order of calls', async () => {
    const orders = log.kv('orders')
    const done = await Promise.all([orders.put('a', 1, { ifAbsent: true }), orders.put('a', 2), orders.put('b', 3)])
    const places = done.map(({ leaf, command }) => leaf * 256 + command)
    expect(places).toEqual(places.toSorted((a, b) => a - b))
    expect((await orders.get('a'))!.value).toBe(2)
  })

  test('finds a value that an earlier version stored under another Unicode form, as a read does', async () => {
    const orders = log.kv('orders')
    const name = 'Köln'.normalize('NFD')
    const normalize = vi.spyOn(String.prototype, 'normalize').mockImplementation(function (this: string) {
      return String(this)
    })
    await orders.put(name, 'old')
    normalize.mockRestore()
    const old = (await orders.get(name))!
    await expect(orders.put(name, 'new', { ifAbsent: true })).rejects.toMatchObject(changed)
    await orders.put(name, 'new', { ifPosition: old.position })
    await expect(orders.delete(name, { ifPosition: old.position })).rejects.toMatchObject(changed)
    expect((await orders.get(name))!.value).toBe('new')
    await orders.delete(name, { ifPosition: (await orders.get(name))!.position })
    expect(await orders.get(name)).toBeUndefined()
  })

  test('is refused before anything is sent if its options are invalid or the position is of another log', async () => {
    const orders = log.kv('orders')
    const { position } = await orders.put('a', 1)
    world.testLog.calls.length = 0
    const options = [
      { ifPosition: position, ifAbsent: true },
      { ifPosition: position.replace(/\.\d+$/, '') },
      { ifPosition: '17' },
      { ifPosition: position.replace('test.example', 'other.example') },
      { ifAbsent: 'yes' as unknown as boolean },
    ]
    for (const each of options) await expect(orders.put('a', 2, each)).rejects.toThrow(/./)
    expect(world.testLog.calls.filter(({ method }) => method === 'propose')).toEqual([])
  })
})

describe('update()', () => {
  test('loses no change, however many processes make one at once', async () => {
    const handles = await Promise.all(Array.from({ length: 4 }, () => world.connect()))
    const add = (handle: Cipherlog) => handle.kv<number>('orders').update('visits', (visits = 0) => visits + 1)
    await Promise.all([...handles, ...handles].map(add))
    expect((await log.kv('orders').get('visits'))!.value).toBe(8)
    await Promise.all(handles.map((handle) => handle.close()))
  })

  test('writes nothing if there is nothing to write, and passes on the errors of the callback', async () => {
    const orders = log.kv<number>('orders')
    expect(await orders.update('none', (value) => value)).toBeUndefined()
    expect(await orders.get('none')).toBeUndefined()
    await expect(orders.update('none', () => Promise.reject(new Error('sold out')))).rejects.toThrow('sold out')
    await orders.update('short', () => 1, { expiresIn: '1m' })
    expect((await orders.get('short'))!.expiresAt).toBeDefined()
  })
})

describe('a value that expires', () => {
  test('is absent from its expiry time on, and reports that time', async () => {
    const sessions = log.kv('orders')
    const { clock } = world.testLog
    const done = await sessions.put('s-1', 'ada', { expiresIn: '15m' })
    const read = (await sessions.get('s-1'))!
    expect(read).toMatchObject({ position: done.position, value: 'ada' })
    expect(read.expiresAt! - clock.time).toBeLessThanOrEqual(900_000)
    const tomorrow = clock.time + 86_400_000
    await sessions.put('s-2', 'bob', { expiresAt: new Date(tomorrow) })
    expect((await sessions.get('s-2'))!.expiresAt).toBe(tomorrow)
    clock.time = read.expiresAt!
    await sessions.put('s-1', 'kim', { ifAbsent: true })
    expect(await sessions.get('s-1')).toMatchObject({ value: 'kim' })
    expect((await sessions.get('s-1'))!.expiresAt).toBeUndefined()
    clock.time = tomorrow
    await sessions.put('s-3', 'eve')
    expect(await sessions.get('s-2')).toBeUndefined()
  })

  test('is refused before anything is sent if the time is invalid', async () => {
    const put = (options: object) => log.kv('orders').put('a', 1, options)
    world.testLog.calls.length = 0
    for (const expiresIn of ['15', '1.5h', '0s', 0, -1, 1.5, Number.NaN])
      await expect(put({ expiresIn })).rejects.toThrow()
    for (const expiresAt of [new Date(Number.NaN), -1, 0.5, Infinity])
      await expect(put({ expiresAt })).rejects.toThrow()
    await expect(put({ expiresIn: 1, expiresAt: 1 })).rejects.toThrow('not both')
    expect(world.testLog.calls).toEqual([])
  })
})
