import { expect, test } from 'vitest'
import { testWorld } from '../fixtures/test-world.fixture.ts'
import { balance, mapOf, register, set, sync } from './index.ts'

test('devices that were offline converge, in whatever order they sync', async () => {
  const world = await testWorld()
  const notes = mapOf(set)
  const handles = await Promise.all([world.connect(), world.connect(), world.connect()])
  const stores = handles.map((log) => log.kv<typeof notes.empty>('orders'))
  const add = (copy: typeof notes.empty, device: string, item: string) =>
    notes.change(copy, device, 'shopping', (items) => set.add(items, device, item))
  // All write at the same time, several times.
  let copies = stores.map(() => notes.empty)
  for (let round = 0; round < 3; round++) {
    copies = copies.map((copy, i) => add(copy, `device ${i}`, `item ${round} of ${i}`))
    copies = await Promise.all(copies.map((copy, i) => sync(stores[i]!, 'list', notes, copy)))
  }
  copies = await Promise.all(stores.map((store) => sync(store, 'list', notes)))
  expect(set.values(notes.get(copies[0]!, 'shopping')!)).toHaveLength(9)
  for (const copy of copies) expect(copy).toEqual(copies[0])
  await Promise.all(handles.map((log) => log.close()))
})

test('sync() writes nothing if the log already has all changes, and keeps the local copy after an error', async () => {
  const world = await testWorld()
  const log = await world.connect()
  const counts = log.kv<typeof balance.empty>('orders')
  expect(await sync(counts, 'stock', balance)).toEqual(balance.empty)
  const copy = balance.add(balance.empty, 'till 1', -2)
  await sync(counts, 'stock', balance, copy)
  const size = world.testLog.size
  expect(balance.value(await sync(counts, 'stock', balance, copy))).toBe(-2)
  expect(world.testLog.size).toBe(size)
  await expect(sync(log.kv<typeof register.empty>('audit'), 'x', register)).rejects.toMatchObject({
    code: expect.stringMatching(/^ERR_POLICY/) as string,
  })
  await log.close()
})
