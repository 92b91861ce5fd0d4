import { testWorld } from '@cipherlog/client/test-world'
import { expect, test } from 'vitest'
import { balance, createCopy, mapOf, register, set, sync, tally, type MergingSet, type Tally } from './index.ts'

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

test('sync() refuses the second run of a program with a fixed writer name, and keeps the first item', async () => {
  const world = await testWorld()
  await using log = await world.connect()
  const lists = log.kv<MergingSet>('orders')
  const run = (item: string) => sync(lists, 'list', set, set.add(set.empty, 'laptop', item))
  await run('tea')
  const size = world.testLog.size
  await expect(run('milk')).rejects.toMatchObject({ code: 'ERR_WRITER_REUSED', details: { writer: 'laptop' } })
  expect(world.testLog.size).toBe(size)
  expect(set.values(await run('tea'))).toEqual(['tea'])
})

test('a program that creates its copy keeps the items and the counts of all its runs', async () => {
  await using log = await (await testWorld()).connect()
  const [lists, counts] = [log.kv<MergingSet>('orders'), log.kv<Tally>('orders')]
  for (const item of ['tea', 'milk', 'jam']) {
    const [list, runs] = [createCopy(set), createCopy(tally)]
    list.change((state, writer) => set.add(state, writer, item))
    runs.change((state, writer) => tally.increment(state, writer))
    await Promise.all([list.sync(lists, 'list'), runs.sync(counts, 'runs')])
  }
  expect(set.values(await createCopy(set).sync(lists, 'list')).sort()).toEqual(['jam', 'milk', 'tea'])
  expect(tally.value(await createCopy(tally).sync(counts, 'runs'))).toBe(3)
})

test('a copy of a state that was saved before the last sync counts each change once', async () => {
  await using log = await (await testWorld()).connect()
  const counts = log.kv<Tally>('orders')
  const first = createCopy(tally)
  const saved = first.change((state, writer) => tally.increment(state, writer))
  first.change((state, writer) => tally.increment(state, writer, 10))
  await first.sync(counts, 'runs')
  const second = createCopy(tally, saved)
  second.change((state, writer) => tally.increment(state, writer, 100))
  expect(tally.value(await second.sync(counts, 'runs'))).toBe(111)
})

test('a copy keeps the changes that are made during a sync, or before one that fails', async () => {
  await using log = await (await testWorld()).connect()
  const lists = log.kv<MergingSet>('orders')
  await sync(lists, 'list', set, set.add(set.empty, 'phone', 'jam'))
  const copy = createCopy(set)
  copy.change((state, writer) => set.add(state, writer, 'tea'))
  await expect(copy.sync(lists, 'list', { signal: AbortSignal.abort() })).rejects.toThrow(/abort/i)
  const syncing = copy.sync(lists, 'list')
  copy.change((state, writer) => set.add(set.remove(state, 'tea'), writer, 'milk'))
  expect(set.values(await syncing).sort()).toEqual(['jam', 'milk'])
  await copy.sync(lists, 'list')
  expect(set.values(await sync(lists, 'list', set)).sort()).toEqual(['jam', 'milk'])
})

test('a copy refuses a change that returns no state, and an unknown option', async () => {
  await using log = await (await testWorld()).connect()
  const copy = createCopy(set)
  expect(() => copy.change((() => {}) as never)).toThrow('must return the new state')
  expect(() => copy.change((async () => set.empty) as never)).toThrow('cannot be async')
  expect(copy.state).toBe(set.empty)
  await expect(copy.sync(log.kv('orders'), 'list', { colour: 1 } as object)).rejects.toThrow('has no option colour')
})

test('a copy neither brings a value back that is gone, nor carries its items to another name', async () => {
  const log = await (await testWorld()).connect()
  const [lists, copy] = [log.kv<MergingSet>('orders'), createCopy(set)]
  await copy.sync(lists, 'ada')
  copy.change((list, writer) => set.add(list, writer, 'tea'))
  await copy.sync(lists, 'ada')
  await expect(copy.sync(lists, 'bob')).rejects.toThrow('one copy for each name')
  await lists.delete('ada')
  await expect(copy.sync(lists, 'ada')).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
  expect([await lists.get('ada'), await lists.get('bob')]).toEqual([undefined, undefined])
  await log.close()
})

test('a copy does not carry erased items into the value that has taken their place', async () => {
  await using log = await (await testWorld()).connect()
  const [lists, old, fresh] = [log.kv<MergingSet>('orders'), createCopy(set), createCopy(set)]
  old.change((list, writer) => set.add(list, writer, 'insulin'))
  await Promise.all([old.sync(lists, 'room', { subject: 'ada' }), old.sync(lists, 'room', { subject: 'ada' })])
  await log.eraseSubject('ada')
  fresh.change((list, writer) => set.add(list, writer, 'tea'))
  await fresh.sync(lists, 'room', { subject: 'bob' })
  await expect(old.sync(lists, 'room')).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
  expect(set.values(await fresh.sync(lists, 'room'))).toEqual(['tea'])
})

test('a copy repairs a value that was set back, and leaves one that was emptied', async () => {
  await using log = await (await testWorld()).connect()
  const [lists, copy] = [log.kv<MergingSet>('orders'), createCopy(set)]
  const add = (item: string) => (copy.change((list, writer) => set.add(list, writer, item)), copy.sync(lists, 'room'))
  const earlier = await add('tea')
  await add('milk')
  await lists.put('room', earlier)
  await add('rice')
  expect(set.values(await sync(lists, 'room', set)).sort()).toEqual(['milk', 'rice', 'tea'])
  await lists.put('room', set.empty)
  await expect(add('salt')).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
})

test('a copy from a saved state stores nothing under a name whose value is gone, until the caller asks for that', async () => {
  await using log = await (await testWorld()).connect()
  const lists = log.kv<MergingSet>('orders')
  const saved = set.add(set.empty, 'phone', 'insulin')
  await createCopy(set, saved).sync(lists, 'ada', { subject: 'ada' })
  await log.eraseSubject('ada')
  const restarted = createCopy(set, saved)
  await expect(restarted.sync(lists, 'ada')).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
  expect(await lists.get('ada')).toBeUndefined()
  await sync(lists, 'ada', set, restarted.state)
  expect(set.values(await restarted.sync(lists, 'ada'))).toEqual(['insulin'])
})

test('copies from saved states can race for a new name', async () => {
  const world = await testWorld()
  const items = ['a', 'b', 'c', 'd']
  const store = async (item: string) => {
    await using log = await world.connect()
    await createCopy(set, set.add(set.empty, item, item)).sync(log.kv('orders'), 'list')
  }
  await Promise.all(items.map(store))
  await using log = await world.connect()
  expect(set.values(await sync(log.kv<MergingSet>('orders'), 'list', set)).sort()).toEqual(items)
})

test.each([[{ title: 'x', n: 2 }], [set.add(set.empty, 'laptop', 'tea')], [7]])(
  'a tally does not replace %o',
  async (value) => {
    const log = await (await testWorld()).connect()
    await log.kv<unknown>('orders').put('a', value)
    await expect(sync(log.kv<Tally>('orders'), 'a', tally)).rejects.toThrow('does not have this mergeable type')
    expect((await log.kv('orders').get('a'))?.value).toEqual(value)
    await log.close()
  },
)
