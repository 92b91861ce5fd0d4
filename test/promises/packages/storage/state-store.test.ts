import { cp, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { ClassicLevel } from 'classic-level'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { toHex, utf8, utf8ToString } from '@cipherlog/core'
import { seededRandom } from '../../../../packages/storage/src/random.fixture.ts'
import { codeOf } from '../../../../packages/storage/src/wal/compliance.fixture.ts'
import { createLevelStateStore, stateDatabase } from '../../../../packages/storage/src/state-store/level-state-store.ts'
import { createMemoryStateStore } from '../../../../packages/storage/src/state-store/memory-state-store.ts'
import { OverlayStateStore } from '../../../../packages/storage/src/state-store/overlay-state-store.ts'
import { ReplacedKeys, replacedKeysMax } from '../../../../packages/storage/src/state-store/replaced-keys.ts'
import type { StateLocation, StateStore } from '../../../../packages/storage/src/state-store/state-store.ts'

const key = (text: string) => utf8(text)
const none = new Uint8Array(0)

async function dump(store: StateStore, prefix = ''): Promise<string[]> {
  const out: string[] = []
  for await (const [k, v] of store.iterate(utf8(prefix))) out.push(`${utf8ToString(k)}=${utf8ToString(v)}`)
  return out
}

function put(store: StateStore, text: string, value: string): void {
  store.put(key(text), utf8(value))
}

async function* pairsOf(keys: readonly string[], value: string): AsyncGenerator<[Uint8Array, Uint8Array]> {
  for (const text of keys) yield [key(text), utf8(value)]
}

interface Place {
  open(): Promise<StateStore>
  /** Another place of the same kind, which is empty or already has a copy. */
  readonly other: StateLocation
  openOther(): Promise<StateStore>
  clear(): Promise<void>
}

function compliance(name: string, makePlace: () => Promise<Place>): void {
  describe(`${name}: compliance`, () => {
    let place: Place
    let store: StateStore
    beforeEach(async () => {
      place = await makePlace()
      store = await place.open()
    })
    afterEach(async () => {
      await store.close()
      await place.clear()
    })
    async function reopen(): Promise<void> {
      await store.close()
      store = await place.open()
    }

    it('reads the newest value across all layers', async () => {
      put(store, 'a', 'persisted')
      await store.persist(store.checkpoint())
      put(store, 'a', 'frozen')
      const frozen = store.checkpoint()
      expect(utf8ToString(store.get(key('a'))!)).toBe('frozen')
      put(store, 'a', 'newest')
      expect(utf8ToString(store.get(key('a'))!)).toBe('newest')
      store.delete(key('a'))
      expect(store.get(key('a'))).toBeUndefined()
      await store.persist(frozen)
      expect(store.get(key('a'))).toBeUndefined()
      expect(store.get(key('b'))).toBeUndefined()
    })

    it('holds exactly the persisted data after a restart', async () => {
      put(store, 'a', '1')
      put(store, 'b', '1')
      await store.persist(store.checkpoint())
      put(store, 'a', '2')
      store.delete(key('b'))
      put(store, 'c', '2')
      const second = store.checkpoint()
      put(store, 'd', '3')
      await store.persist(second)
      store.checkpoint()
      await reopen()
      expect(await dump(store)).toEqual(['a=2', 'c=2'])
    })

    it('returns plain Uint8Arrays', async () => {
      put(store, 'a', '1')
      await store.persist(store.checkpoint())
      await reopen()
      expect(store.get(key('a'))!.constructor).toBe(Uint8Array)
      for await (const pair of store.iterate(none)) for (const bytes of pair) expect(bytes.constructor).toBe(Uint8Array)
    })

    it('iterates by prefix in byte order, across all layers', async () => {
      for (const text of ['b/2', 'a', 'b/1', 'c', 'b/4']) put(store, text, 'old')
      await store.persist(store.checkpoint())
      put(store, 'b/3', 'frozen')
      put(store, 'b/2', 'frozen')
      store.checkpoint()
      store.delete(key('b/4'))
      put(store, 'b/0', 'new')
      put(store, 'b/5', 'new')
      expect(await dump(store, 'b/')).toEqual(['b/0=new', 'b/1=old', 'b/2=frozen', 'b/3=frozen', 'b/5=new'])
      expect((await dump(store)).length).toBe(7)
      expect(await dump(store, 'x')).toEqual([])
    })

    it('merges the layers across the batches of a long iteration', async () => {
      const names = Array.from({ length: 1_500 }, (_, n) => String(n).padStart(4, '0'))
      const expected = new Map(names.filter((_, n) => n % 5 > 0 && n < 1_480).map((name) => [name, 'old']))
      for (const [name, value] of expected) put(store, name, value)
      await store.persist(store.checkpoint())
      for (const [n, name] of names.entries()) {
        if (n % 3 === 0) put(store, name, expected.set(name, 'new').get(name)!)
        if (n % 7 > 0 && (n < 5 || n > 100)) continue
        store.delete(key(name))
        expected.delete(name)
      }
      expect(await dump(store)).toEqual([...expected].map(([name, value]) => `${name}=${value}`).sort())
    })

    it('iterates after a key that is the prefix itself', async () => {
      for (const text of ['b', 'b1']) put(store, text, 'old')
      await store.persist(store.checkpoint())
      const keys: string[] = []
      for await (const [found] of store.iterate(key('b'), key('b'))) keys.push(utf8ToString(found))
      expect(keys).toEqual(['b1'])
      expect(await dump(store, 'b')).toEqual(['b=old', 'b1=old'])
    })

    it('iterates over the state as it was at the time of the call', async () => {
      put(store, 'a', '1')
      put(store, 'b', '1')
      await store.persist(store.checkpoint())
      const pairs = store.iterate(none)
      put(store, 'a', '2')
      put(store, 'c', '2')
      store.delete(key('b'))
      await store.persist(store.checkpoint())
      const seen: string[] = []
      for await (const [k, v] of pairs) seen.push(utf8ToString(k) + utf8ToString(v))
      expect(seen).toEqual(['a1', 'b1'])
    })

    it('iterates prefixes that end in ff, and sorts bytes as unsigned', async () => {
      const keys = ['ff', 'ffff', 'fffe', 'fe', '7f', '80', 'ff00'].map((hex) =>
        Uint8Array.from(Buffer.from(hex, 'hex')),
      )
      for (const one of keys) store.put(one, none)
      await store.persist(store.checkpoint())
      const list = async (prefix: number[]) => {
        const out: string[] = []
        for await (const [k] of store.iterate(Uint8Array.from(prefix))) out.push(toHex(k))
        return out
      }
      expect(await list([])).toEqual(['7f', '80', 'fe', 'ff', 'ff00', 'fffe', 'ffff'])
      expect(await list([0xff])).toEqual(['ff', 'ff00', 'fffe', 'ffff'])
      expect(await list([0xff, 0xff])).toEqual(['ffff'])
    })

    it('starts iterating after any given key, in all layers', async () => {
      for (const text of ['a/1', 'a/3', 'a/5', 'b/0']) put(store, text, 'old')
      await store.persist(store.checkpoint())
      put(store, 'a/2', 'new')
      put(store, 'a/6', 'new')
      store.delete(key('a/5'))
      const keysAfter = async (after: string) => {
        const out: string[] = []
        for await (const [k] of store.iterate(key('a/'), key(after))) out.push(utf8ToString(k))
        return out
      }
      expect(await keysAfter('a/1')).toEqual(['a/2', 'a/3', 'a/6'])
      expect(await keysAfter('a/2')).toEqual(['a/3', 'a/6'])
      expect(await keysAfter('a/4 is no key')).toEqual(['a/6'])
      expect(await keysAfter('a/6')).toEqual([])
      expect(await keysAfter('b')).toEqual([])
      expect(await keysAfter('Z')).toEqual(['a/1', 'a/2', 'a/3', 'a/6'])
    })

    it('persists checkpoints only in order', async () => {
      put(store, 'a', '1')
      const first = store.checkpoint()
      put(store, 'a', '2')
      const second = store.checkpoint()
      expect(first.changes).toBe(1)
      expect(await codeOf(store.persist(second))).toBe('ERR_INVARIANT')
      await store.persist(first)
      expect(await codeOf(store.persist(first))).toBe('ERR_INVARIANT')
      await store.persist(second)
      await store.persist(store.checkpoint())
    })

    it('accepts keys of 1 to 4,096 bytes, and refuses 0 and 4,097', () => {
      for (const length of [1, 4096]) store.put(new Uint8Array(length), none)
      for (const length of [0, 4097]) expect(() => store.put(new Uint8Array(length), none)).toThrow(RangeError)
      expect(store.get(new Uint8Array(4096))).toEqual(none)
    })

    it('rejects after close()', async () => {
      const batch = store.checkpoint()
      await store.close()
      expect(await codeOf(store.persist(batch))).toBe('ERR_STORAGE_CLOSED')
      expect(() => store.get(key('a'))).toThrow(/closed/)
      expect(() => store.iterate(none)).toThrow(/closed/)
    })

    it('is replaced atomically by a new state, and continues from that state', async () => {
      for (const text of ['a', 'b', 'c']) put(store, text, 'old')
      await store.persist(store.checkpoint())
      put(store, 'd', 'frozen')
      store.checkpoint()
      put(store, 'e', 'open')
      const next = await store.prepareReplacement(pairsOf(['b', 'x'], 'new'))
      expect([await dump(next.store), store.get(key('e'))]).toEqual([['b=new', 'x=new'], utf8('open')])
      await next.commit()
      expect(() => store.get(key('a'))).toThrow(/closed/)
      store = next.store
      put(store, 'y', 'later')
      await store.persist(store.checkpoint())
      expect(await dump(store)).toEqual(['b=new', 'x=new', 'y=later'])
      await reopen()
      expect(await dump(store)).toEqual(['b=new', 'x=new', 'y=later'])
      const third = await store.prepareReplacement(pairsOf([], ''))
      await third.commit()
      store = third.store
      await reopen()
      expect(await dump(store)).toEqual([])
    })

    it('keeps its state if a new one is discarded, is not committed before a crash, or fails', async () => {
      put(store, 'a', 'old')
      await store.persist(store.checkpoint())
      const first = await store.prepareReplacement(pairsOf(['b'], 'new'))
      await first.discard()
      const failing = (async function* () {
        yield* pairsOf(['c'], 'new')
        throw new RangeError('a damaged snapshot')
      })()
      expect(await codeOf(store.prepareReplacement(failing))).toBe('RangeError')
      const second = await store.prepareReplacement(pairsOf(['d'], 'new'))
      put(store, 'b', 'still')
      await store.persist(store.checkpoint())
      // The process ends here: its files are closed, nothing is committed.
      await second.store.close()
      await reopen()
      expect(await dump(store)).toEqual(['a=old', 'b=still'])
    })

    it('copies the last persisted state, after which both states change independently', async () => {
      put(store, 'a', 'persisted')
      put(store, 'b', 'persisted')
      await store.persist(store.checkpoint())
      put(store, 'b', 'frozen')
      const frozen = store.checkpoint()
      put(store, 'c', 'open')
      const copying = store.copyTo(place.other)
      await Promise.all([store.persist(frozen), copying])
      const copy = await place.openOther()
      expect(await dump(copy)).toEqual(['a=persisted', 'b=persisted'])
      put(copy, 'a', 'copy')
      put(store, 'a', 'first')
      for (const each of [copy, store]) await each.persist(each.checkpoint())
      await copy.close()
      await reopen()
      expect(await dump(store)).toEqual(['a=first', 'b=frozen', 'c=open'])
      const again = await place.openOther()
      expect(await dump(again)).toEqual(['a=copy', 'b=persisted'])
      await again.close()
    })

    it('replaces an earlier copy, allows several concurrent copies, and refuses to copy after close()', async () => {
      for (const value of ['1', '2']) {
        put(store, 'a', value)
        put(store, `only ${value}`, value)
        await store.persist(store.checkpoint())
        store.delete(key(`only ${value}`))
        await Promise.all([store.copyTo(place.other), store.copyTo(place.other)])
      }
      const copy = await place.openOther()
      expect(await dump(copy)).toEqual(['a=2', 'only 2=2'])
      await copy.close()
      await store.close()
      expect(await codeOf(store.copyTo(place.other))).toBe('ERR_STORAGE_CLOSED')
    })

    it('agrees with a Map through random changes, checkpoints and restarts', async () => {
      const random = seededRandom(1)
      let live = new Map<string, string>()
      let persisted = new Map<string, string>()
      for (let step = 0; step < 400; step++) {
        const text = `k${Math.floor(random() * 40)}`
        const dice = random()
        if (dice < 0.6) {
          put(store, text, String(step))
          live.set(text, String(step))
        } else if (dice < 0.8) {
          store.delete(key(text))
          live.delete(text)
        } else if (dice < 0.97) {
          const batch = store.checkpoint()
          persisted = new Map(live)
          await store.persist(batch)
        } else {
          await reopen()
          live = new Map(persisted)
        }
        const value = store.get(key(text))
        expect(value === undefined ? undefined : utf8ToString(value)).toBe(live.get(text))
      }
      const sorted = [...live].sort(([a], [b]) => (a < b ? -1 : 1))
      expect(await dump(store)).toEqual(sorted.map(([k, v]) => `${k}=${v}`))
    })
  })
}

let directory = ''
async function makeDirectory(): Promise<string> {
  directory = await mkdtemp(path.join(tmpdir(), 'cipherlog-state-'))
  return directory
}

compliance('createLevelStateStore()', async () => {
  const at = path.join(await makeDirectory(), 'state')
  const other = path.join(directory, 'copies', 'state')
  return {
    open: () => createLevelStateStore(at),
    other,
    openOther: () => createLevelStateStore(other),
    clear: () => rm(directory, { recursive: true }),
  }
})

compliance('createMemoryStateStore()', async () => {
  const memory = new Map<string, Uint8Array>()
  const other = new Map<string, Uint8Array>()
  return {
    open: async () => createMemoryStateStore(memory),
    other,
    openOther: async () => createMemoryStateStore(other),
    clear: async () => {},
  }
})

describe('createLevelStateStore()', () => {
  it('does not compress, so stored values can be searched for in the files', async () => {
    const at = path.join(await makeDirectory(), 'state')
    // Snappy shortens repeats; enough data that LevelDB writes sorted tables.
    for (let round = 0; round < 3; round++) {
      const store = await createLevelStateStore(at)
      for (let n = 0; n < 300; n++) put(store, `key-${round}-${n}`, `canary-${n} `.repeat(20))
      await store.persist(store.checkpoint())
      await store.close()
    }
    const database = await stateDatabase(at)
    const names = (await readdir(database)).filter((name) => /\.(ldb|log)$/.test(name))
    const files = await Promise.all(names.map((name) => readFile(path.join(database, name))))
    expect(files.some((bytes) => bytes.includes('canary'))).toBe(true)
    const all = Buffer.concat(files).toString('latin1')
    for (let n = 0; n < 300; n++) expect(all.includes(`canary-${n} `.repeat(20))).toBe(true)
    await rm(directory, { recursive: true })
  })

  it('finds the old state or the new one after a crash between any two steps, and removes the other', async () => {
    const at = path.join(await makeDirectory(), 'state')
    const names = async () => (await readdir(at)).sort()
    let store = await createLevelStateStore(at)
    put(store, 'a', 'old')
    await store.persist(store.checkpoint())
    const next = await store.prepareReplacement(pairsOf(['b'], 'new'))
    await next.store.close()
    await store.close()
    // Written, not active; then with half a generation file beside it.
    await writeFile(path.join(at, 'generation.tmp'), '1')
    expect(await names()).toEqual(['0', '1', 'generation.tmp'])
    store = await createLevelStateStore(at)
    expect([await dump(store), (await names()).includes('1')]).toEqual([['a=old'], false])
    const again = await store.prepareReplacement(pairsOf(['b'], 'new'))
    await again.commit()
    await again.store.close()
    // In force, the old one not removed yet.
    await cp(path.join(at, '1'), path.join(at, '0'), { recursive: true })
    expect([await names(), await stateDatabase(at)]).toEqual([['0', '1', 'generation'], path.join(at, '1')])
    store = await createLevelStateStore(at)
    expect([await dump(store), await names()]).toEqual([['b=new'], ['1', 'generation']])
    await store.close()
    await writeFile(path.join(at, 'generation'), '1')
    expect(await codeOf(createLevelStateStore(at))).toBe('ERR_STATE_DAMAGED')
    await rm(directory, { recursive: true })
  })

  it('replaces a state that is larger than one batch', async () => {
    const at = path.join(await makeDirectory(), 'state')
    const store = await createLevelStateStore(at)
    const keys = Array.from({ length: 40 }, (_, n) => `key ${n + 10}`)
    const next = await store.prepareReplacement(pairsOf(keys, 'x'.repeat(500_000)))
    await next.commit()
    await next.store.close()
    const again = await createLevelStateStore(at)
    expect((await dump(again)).map((line) => line.slice(0, 6))).toEqual(keys)
    await again.close()
    await rm(directory, { recursive: true })
  })

  it('a copy shares table files with the original, and neither changes the other during compaction', async () => {
    const [at, other] = [path.join(await makeDirectory(), 'state'), path.join(directory, 'copy')]
    const store = await createLevelStateStore(at)
    const write = async (into: StateStore, value: string) => {
      for (let n = 0; n < 90; n++) put(into, `key ${(n * 37) % 90}`, value.repeat(60_000))
      await into.persist(into.checkpoint())
    }
    const short = async (of: StateStore) => new Set((await dump(of)).map((line) => line.slice(-3)))
    for (const round of ['a', 'b']) {
      await write(store, round)
      await store.copyTo(other)
      const copy = await createLevelStateStore(other)
      expect(await short(copy)).toEqual(new Set([round.repeat(3)]))
      await Promise.all([write(copy, 'x'), write(store, 'y')])
      expect([await short(copy), await short(store)]).toEqual([new Set(['xxx']), new Set(['yyy'])])
      await copy.close()
    }
    await store.copyTo(other)
    const database = await stateDatabase(other)
    const tables = (await readdir(database)).filter((name) => name.endsWith('.ldb'))
    const links = await Promise.all(tables.map(async (name) => (await stat(path.join(database, name))).nlink))
    expect(Math.max(...links)).toBe(2)
    await store.close()
    await rm(directory, { recursive: true })
  })

  it('finds no state, or the earlier copy, if a crash interrupts a copy', async () => {
    const [at, other] = [path.join(await makeDirectory(), 'state'), path.join(directory, 'copy')]
    const store = await createLevelStateStore(at)
    const found = async () => {
      const copy = await createLevelStateStore(other)
      const pairs = await dump(copy)
      await copy.close()
      return pairs
    }
    /** What a crash leaves before the last step: the files, and the old generation. */
    const interrupted = async (generation: string | undefined) => {
      const place = path.join(directory, 'unfinished')
      await store.copyTo(place)
      const [name] = (await readdir(place)).filter((each) => each !== 'generation')
      await cp(path.join(place, name!), path.join(other, String(Number(generation ?? 0) + 1)), { recursive: true })
    }
    put(store, 'a', '1')
    await store.persist(store.checkpoint())
    await interrupted(undefined)
    expect(await found()).toEqual([])
    await store.copyTo(other)
    put(store, 'a', '2')
    await store.persist(store.checkpoint())
    await interrupted('1')
    expect(await found()).toEqual(['a=1'])
    await store.copyTo(other)
    expect(await found()).toEqual(['a=2'])
    await store.close()
    await rm(directory, { recursive: true })
  })

  it('purge() leaves no byte of replaced or deleted values in the tables or the log of LevelDB', async () => {
    const at = path.join(await makeDirectory(), 'state')
    let store = await createLevelStateStore(at)
    const holds = (text: string): Promise<boolean> => holdsIn(at, text)
    // Large enough for tables on several levels.
    for (let round = 0; round < 4; round++) {
      for (let i = 0; i < 3000; i++) put(store, `e${i}`, `${round} `.repeat(500))
      put(store, 'e77', `secret ${round}`)
      put(store, 'e78', 'old secret')
      await store.persist(store.checkpoint())
    }
    await store.close()
    store = await createLevelStateStore(at)
    put(store, 'e77', 'new')
    store.delete(key('e78'))
    await store.persist(store.checkpoint())
    expect([await holds('secret 3'), await holds('old secret')]).toEqual([true, true])
    await store.purge(utf8('e'))
    const secrets = ['secret 0', 'secret 1', 'secret 2', 'secret 3', 'old secret']
    expect(await Promise.all(secrets.map(holds))).toEqual(secrets.map(() => false))
    expect(utf8ToString(store.get(key('e77'))!)).toBe('new')
    await store.close()
    await rm(directory, { recursive: true })
  })

  it('a later purge() rewrites only the tables near changed keys, and leaves none of their old values', async () => {
    const at = path.join(await makeDirectory(), 'state')
    const store = await createLevelStateStore(at)
    const persist = (): Promise<void> => store.persist(store.checkpoint())
    const nameOf = (i: number): string => `e${String(i).padStart(5, '0')}x`
    const tables = async () => (await readdir(path.join(at, '0'))).filter((name) => name.endsWith('.ldb'))
    const rewrittenByPurge = async (): Promise<number> => {
      const before = await tables()
      expect(await store.purge(utf8('e'))).toBe(true)
      const after = await tables()
      return before.filter((name) => !after.includes(name)).length
    }
    const count = 1500
    // The old and the new value get into one table, which is too large for the next one to be placed right above it.
    put(store, nameOf(5), 'first secret')
    await persist()
    for (let i = 0; i < count; i++) put(store, nameOf(i), `secret ${i}.`.padEnd(10_000))
    await persist()
    await rewrittenByPurge()
    expect(await holdsIn(at, 'first secret')).toBe(false)
    expect((await tables()).length).toBeGreaterThan(13)

    put(store, 'e00000y', 'a new key')
    await persist()
    expect(await rewrittenByPurge()).toBe(0)

    // The last key of all is the last one of its table.
    for (const i of [1234, count - 1]) {
      put(store, nameOf(i), 'erased')
      await persist()
      expect(await holdsIn(at, `secret ${i}.`)).toBe(true)
      expect(await rewrittenByPurge()).toBeLessThan(13)
      expect(await holdsIn(at, `secret ${i}.`)).toBe(false)
    }

    // A purge that a listing holds up forgets no key, and neither does a list that grows too long.
    for (const changed of [[7], Array.from({ length: replacedKeysMax + 2 }, (_, i) => 100 + i)]) {
      const listing = store.iterate(utf8('k'))[Symbol.asyncIterator]()
      for (const i of changed) store.delete(key(nameOf(i)))
      await persist()
      expect(await store.purge(utf8('e'))).toBe(false)
      await listing.next()
      await rewrittenByPurge()
      for (const i of [changed[0], changed.at(-1)]) expect(await holdsIn(at, `secret ${i}.`)).toBe(false)
    }
    expect(await holdsIn(at, 'secret 8.')).toBe(true)
    await store.close()
    await rm(directory, { recursive: true })
  })

  it.each(['e3x', 'e3\0', 'e3\0\0'])('a later purge() rewrites a table that ends with the key %j', async (name) => {
    const at = path.join(await makeDirectory(), 'state')
    const store = await createLevelStateStore(at)
    const persist = (): Promise<void> => store.persist(store.checkpoint())
    // Each fills a table, so both values of a key between them get into a table of their own.
    for (const neighbour of ['e1', 'e5']) put(store, neighbour, 'x'.repeat(1_100_000))
    await persist()
    expect(await store.purge(utf8('e'))).toBe(true)
    for (const value of ['old secret', 'erased']) {
      put(store, name, value)
      await persist()
    }
    expect(await store.purge(utf8('e'))).toBe(true)
    expect(await holdsIn(at, 'old secret')).toBe(false)
    await store.close()
    await rm(directory, { recursive: true })
  })

  it('purge() rewrites a table although a write beside it makes a compaction separate the two deletions', async () => {
    const at = path.join(await makeDirectory(), 'state')
    const store = await createLevelStateStore(at)
    const write = (name: string, value: string): Promise<void> => {
      put(store, name, value)
      return store.persist(store.checkpoint())
    }
    // A purge of another prefix only turns the log into a table. Level 2 gets both values, and then levels 2 and 1 get `d`.
    for (const value of ['old secret', 'erased']) await write('e1', value)
    await store.purge(utf8('x'))
    for (const other of ['y', 'z']) {
      await write('d', other)
      await store.purge(utf8(other))
    }
    // The first deletion fills the table of this value, so the second one begins another table.
    const compactions = vi.spyOn(ClassicLevel.prototype, 'compactRange')
    onTestFinished(() => compactions.mockRestore())
    compactions.mockImplementationOnce(async function (this: ClassicLevel<unknown, unknown>, start, end) {
      await this.compactRange(start, end)
      await write('d', 'x'.repeat(1024 * 1024 - 2000))
    })
    expect(await store.purge(utf8('e'))).toBe(true)
    expect(await holdsIn(at, 'old secret')).toBe(false)
    await store.close()
    await rm(directory, { recursive: true })
  })

  it('a key that is replaced during a purge of the whole prefix does not cause another such purge', () => {
    const replaced = new ReplacedKeys()
    const first = replaced.begin('e')
    replaced.add('e1x')
    // This purge was held up.
    expect([first.ranges, replaced.begin('e').ranges]).toEqual([['e'], ['e']])
    const whole = replaced.begin('e')
    replaced.add('e2x')
    whole.done()
    expect(replaced.begin('e').ranges).toEqual(['e2'])
  })

  it('purge() rewrites the only table of a new store, and reports failure while a listing can still read the old value', async () => {
    const at = path.join(await makeDirectory(), 'state')
    const store = await createLevelStateStore(at)
    const write = (name: string, value: string): Promise<void> => {
      put(store, name, value)
      return store.persist(store.checkpoint())
    }
    await write('e5', 'wrapped key')
    await write('e5', 'nothing')
    expect([await store.purge(utf8('e')), await holdsIn(at, 'wrapped key')]).toEqual([true, false])

    await write('e6', 'another key')
    const listing = store.iterate(utf8('k'))[Symbol.asyncIterator]()
    await write('e6', 'nothing')
    expect(await store.purge(utf8('e'))).toBe(false)
    await listing.next()
    expect([await store.purge(utf8('e')), await holdsIn(at, 'another key')]).toEqual([true, false])
    await store.close()
    await rm(directory, { recursive: true })
  })

  it('refuses a directory that is open already', async () => {
    const at = path.join(await makeDirectory(), 'state')
    const store = await createLevelStateStore(at)
    expect(await codeOf(createLevelStateStore(at))).toBe('ERR_STORAGE_FAILED')
    await store.close()
    await rm(directory, { recursive: true })
  })
})

describe('a state store on a failing disk', () => {
  it('keeps unpersisted data readable, and never writes again', async () => {
    let writes = 0
    const store = new OverlayStateStore({
      get: () => undefined,
      iterate: async function* () {},
      write: () => {
        writes++
        return Promise.reject(new Error('EIO'))
      },
      prepare: () => Promise.reject(new Error('EIO')),
      copyTo: () => Promise.reject(new Error('EIO')),
      purge: () => Promise.reject(new Error('EIO')),
      close: () => Promise.resolve(),
    })
    put(store, 'a', '1')
    const batch = store.checkpoint()
    expect(await codeOf(store.persist(batch))).toBe('ERR_STORAGE_FAILED')
    expect(await codeOf(store.persist(batch))).toBe('ERR_STORAGE_FAILED')
    expect(writes).toBe(1)
    expect(utf8ToString(store.get(key('a'))!)).toBe('1')
    expect(await codeOf(store.prepareReplacement(pairsOf(['a'], '2')))).toBe('ERR_STORAGE_FAILED')
    expect(await codeOf(store.copyTo('copy'))).toBe('ERR_STORAGE_FAILED')
    expect(await codeOf(store.purge(none))).toBe('ERR_STORAGE_FAILED')
    await store.close()
  })
})

/** Whether any file below a folder has the text. */
async function holdsIn(folder: string, text: string): Promise<boolean> {
  const files = await readdir(folder, { recursive: true, withFileTypes: true })
  const contents = files.filter((file) => file.isFile()).map((file) => readFile(path.join(file.parentPath, file.name)))
  return (await Promise.all(contents)).some((bytes) => bytes.includes(text))
}
