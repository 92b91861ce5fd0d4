import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { utf8, utf8ToString } from '@cipherlog/core'
import { seed } from '@cipherlog/testkit/seed'
import { expect, it } from 'vitest'
import { seededRandom } from '../random.fixture.ts'
import { createLevelStateStore, joinLevelStates } from './level-state-store.ts'
import type { StateStore } from './state-store.ts'

type Contents = Map<string, string>

async function dump(store: StateStore, prefix = '', after = ''): Promise<string[]> {
  const out: string[] = []
  for await (const [key, value] of store.iterate(utf8(prefix), utf8(after))) {
    out.push(`${utf8ToString(key)}=${utf8ToString(value)}`)
  }
  return out
}

const linesOf = (contents: Contents, prefix = '', after = ''): string[] =>
  [...contents]
    .filter(([key]) => key.startsWith(prefix) && key > after)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map((pair) => pair.join('='))

async function fill(store: StateStore, contents: Contents): Promise<void> {
  for (const [key, value] of contents) store.put(utf8(key), utf8(value))
  await store.persist(store.checkpoint())
}

it(`a joined state matches a reference model while it is changed, copied and reopened (seed ${seed})`, async () => {
  const random = seededRandom(seed)
  const below = (max: number): number => Math.floor(random() * max)
  const directory = await mkdtemp(path.join(tmpdir(), 'joined-'))
  const nameOf = (): string => `${'aknz'[below(4)]}${'mnopq'[below(5)]}${below(1200)}`
  const contentsOf = (value: string): Contents =>
    new Map(Array.from({ length: 3000 }, () => [nameOf(), value] as const))
  const [left, right] = [contentsOf('left'), contentsOf('right')]
  const isJoined = (key: string): boolean => (key >= 'ko' && key < 'kq') || (key >= 'no' && key < 'o')
  const other = await createLevelStateStore(path.join(directory, 'right'))
  await fill(other, right)
  const at = path.join(directory, 'state')
  let store = await createLevelStateStore(at)
  await fill(store, left)
  await store.close()
  const ranges = [
    ['ko', 'kq'],
    ['no', 'o'],
  ].map(([from, to]) => ({ from: utf8(from!), to: utf8(to!) }))
  await joinLevelStates(at, ranges, (folder) => other.copyTo(folder))
  await other.close()

  const contents: Contents = new Map([
    ...[...left].filter(([key]) => !isJoined(key)),
    ...[...right].filter(([key]) => isJoined(key)),
  ])
  store = await createLevelStateStore(at)
  expect(await dump(store)).toEqual(linesOf(contents))
  const steps = 5 + below(40)
  for (let step = 0; step < steps; step++) {
    const [begun, expected] = [store.iterate(utf8('k')), linesOf(contents, 'k')]
    for (let i = below(60); i > 0; i--) {
      const key = nameOf()
      if (random() < 0.3) {
        contents.delete(key)
        store.delete(utf8(key))
      } else {
        contents.set(key, `${step}`)
        store.put(utf8(key), utf8(`${step}`))
      }
    }
    const persisted = store.persist(store.checkpoint())
    if (random() < 0.25) await store.takeOver()
    const [prefix, after] = [['', 'k', 'n', 'ko', 'kp1'][below(5)]!, random() < 0.5 ? '' : nameOf()]
    expect(await dump(store, prefix, after)).toEqual(linesOf(contents, prefix, after))
    for (let i = 0; i < 20; i++) {
      const key = nameOf()
      const value = store.get(utf8(key))
      expect(value && utf8ToString(value)).toBe(contents.get(key))
    }
    const seen: string[] = []
    for await (const pair of begun) seen.push(pair.map(utf8ToString).join('='))
    expect(seen).toEqual(expected)
    await persisted
    if (random() < 0.1) {
      await store.close()
      store = await createLevelStateStore(at)
    }
  }
  // The second copy replaces a state, so everything is taken over first.
  const [copy, replaced] = [path.join(directory, 'copy'), path.join(directory, 'replaced')]
  await store.copyTo(copy)
  await (await createLevelStateStore(replaced)).close()
  await store.copyTo(replaced)
  await store.close()
  expect(await readdir(at)).toEqual(['0'])
  for (const place of [at, copy, replaced]) {
    const again = await createLevelStateStore(place)
    expect(await dump(again)).toEqual(linesOf(contents))
    await again.close()
  }
  await rm(directory, { recursive: true })
})

it('joined states that are still being copied can themselves be copied and joined', async () => {
  const directory = await mkdtemp(path.join(tmpdir(), 'joined-'))
  const at = (name: string): string => path.join(directory, name)
  const contents = (letters: string, value: string): Contents =>
    new Map([...letters].flatMap((letter) => [...Array(50).keys()].map((n) => [`k${letter}${n + 10}`, value] as const)))
  const join = (name: string, from: string, other: StateStore): Promise<void> =>
    joinLevelStates(at(name), [{ from: utf8(from), to: utf8('l') }], (folder) => other.copyTo(folder))
  const last = await createLevelStateStore(at('last'))
  await fill(last, contents('abcd', 'last'))
  /** Its own values, and from a key on the last ones. */
  const joined = async (name: string, from: string): Promise<StateStore> => {
    const store = await createLevelStateStore(at(name))
    await fill(store, contents('abcd', name))
    await store.close()
    await join(name, from, last)
    const again = await createLevelStateStore(at(name))
    await fill(again, new Map([[`${from}10`, 'changed']]))
    return again
  }
  const [left, right] = [await joined('left', 'kb'), await joined('right', 'kd')]
  await left.copyTo(at('all'))
  expect((await readdir(at('all'))).sort()).toEqual(['1', 'generation', 'joined'])
  await join('all', 'kc', right)
  for (const store of [last, left, right]) await store.close()
  const expected = linesOf(
    new Map([
      ...contents('a', 'left'),
      ...contents('b', 'last'),
      ...contents('c', 'right'),
      ...contents('d', 'last'),
      ...new Map([
        ['kb10', 'changed'],
        ['kd10', 'changed'],
      ]),
    ]),
  )
  const all = await createLevelStateStore(at('all'))
  expect(await dump(all)).toEqual(expected)
  expect(all.isTakingOver).toBe(true)
  while (await all.takeOver());
  expect(all.isTakingOver).toBe(false)
  expect(await dump(all)).toEqual(expected)
  await all.close()
  expect((await readdir(at('all'))).sort()).toEqual(['1', 'generation'])
  await rm(directory, { recursive: true })
})

it('a snapshot replaces a joined state, and leaves nothing of the other state', async () => {
  const directory = await mkdtemp(path.join(tmpdir(), 'joined-'))
  const at = path.join(directory, 'state')
  const other = await createLevelStateStore(path.join(directory, 'right'))
  await fill(other, new Map([['ko', 'right']]))
  await (await createLevelStateStore(at)).close()
  await joinLevelStates(at, [{ from: utf8('ko'), to: utf8('l') }], (folder) => other.copyTo(folder))
  await other.close()
  const store = await createLevelStateStore(at)
  expect([await dump(store), await readdir(at)]).toEqual([['ko=right'], ['0', 'joined']])
  const next = await store.prepareReplacement(
    (async function* () {
      yield [utf8('kx'), utf8('snapshot')]
    })(),
  )
  await next.commit()
  expect(await dump(next.store)).toEqual(['kx=snapshot'])
  await next.store.close()
  expect((await readdir(at)).sort()).toEqual(['1', 'generation'])
  await rm(directory, { recursive: true })
})

it('the joined state is deleted once all its data is copied, without a restart and despite concurrent readers', async () => {
  const directory = await mkdtemp(path.join(tmpdir(), 'joined-'))
  const at = path.join(directory, 'state')
  const other = await createLevelStateStore(path.join(directory, 'right'))
  await fill(other, new Map([...Array(50).keys()].map((n) => [`k${n + 10}`, 'right'])))
  await (await createLevelStateStore(at)).close()
  await joinLevelStates(at, [{ from: utf8('k1'), to: utf8('l') }], (folder) => other.copyTo(folder))
  await other.close()
  const store = await createLevelStateStore(at)
  const reading = store.iterate(utf8('k'))[Symbol.asyncIterator]()
  await reading.next()
  expect([await store.purge(utf8('e')), await readdir(at)]).toEqual([false, ['0', 'joined']])
  let count = 1
  while ((await reading.next()).done !== true) count++
  expect(count).toBe(50)
  expect([await store.purge(utf8('e')), await readdir(at)]).toEqual([true, ['0']])
  expect(await dump(store)).toHaveLength(50)
  await store.close()
  await rm(directory, { recursive: true })
})
