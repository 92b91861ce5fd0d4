import { mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { decode, encode, array, bytes, record, text, uint } from '@cipherlog/core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { privateMode } from '@cipherlog/testkit/skipping'
import { fileMemory } from '../node/file-memory.ts'
import { TrustedState, inMemory, keysInStateMax, positionsSuffix, type ClientMemory } from './trusted-state.ts'

const origin = 'test.example/0011223344556677/00000000000000000000000000000000/0'
const key = new Uint8Array(33).fill(3)
const head = {
  number: 4,
  digest: new Uint8Array(32).fill(1),
  treeSize: 17,
  rootHash: new Uint8Array(32).fill(2),
  checkpoint: 'a note\n',
}

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-memory-'))
})
afterAll(() => rm(folder, { recursive: true }))

const memories: readonly [string, () => { memory: ClientMemory; again: () => ClientMemory }][] = [
  [
    'inMemory()',
    () => {
      const memory = inMemory()
      return { memory, again: () => memory }
    },
  ],
  [
    'fileMemory()',
    () => {
      const path = join(folder, `memory-${Math.random()}`)
      return { memory: fileMemory(path), again: () => fileMemory(path) }
    },
  ],
]

describe.each(memories)('%s', (_name, create) => {
  test('returns the saved state of each origin', async () => {
    const { memory, again } = create()
    const trusted = await TrustedState.load(origin, memory)
    expect(trusted.head).toBeUndefined()
    await trusted.setHead(head)
    await trusted.setSession(7)
    trusted.record('orders', key, { leaf: 12, command: 1 })
    await trusted.flush()
    const other = await TrustedState.load('another.example/x', memory)
    await other.setSession(1)
    const loaded = await TrustedState.load(origin, again())
    expect(loaded.head).toEqual(head)
    expect(loaded.session).toBe(7)
    expect(loaded.position('orders', key)).toMatchObject({ leaf: 12, command: 1 })
    expect(loaded.position('costs', key)).toBeUndefined()
    expect((await TrustedState.load('another.example/x', again())).session).toBe(1)
  })

  test('unreadable saved state is an error, and is not discarded', async () => {
    const { memory } = create()
    await memory.save(origin, new Uint8Array([1, 2, 3]))
    await expect(TrustedState.load(origin, memory)).rejects.toMatchObject({
      code: expect.stringMatching(/^ERR_DECODE_/),
    })
  })
})

describe('TrustedState', () => {
  test('positions, sizes and session numbers only grow', async () => {
    const trusted = await TrustedState.load(origin, inMemory())
    await trusted.setHead(head)
    await trusted.setSession(7)
    await trusted.setSession(3)
    expect(trusted.session).toBe(7)
    trusted.record('orders', key, { leaf: 12, command: 1 })
    trusted.record('orders', key, { leaf: 12, command: 0 })
    expect(trusted.position('orders', key)).toMatchObject({ leaf: 12, command: 1 })
    trusted.setCheckpoint({ treeSize: 16, rootHash: head.rootHash, checkpoint: 'older\n' })
    expect(trusted.head!.treeSize).toBe(17)
    trusted.setCheckpoint({ treeSize: 18, rootHash: head.rootHash, checkpoint: 'newer\n' })
    expect(trusted.head).toMatchObject({ treeSize: 18, number: 4, checkpoint: 'newer\n' })
  })

  test('keeps 65,536 keys and evicts the least recently used', async () => {
    const trusted = await TrustedState.load(origin, inMemory())
    const keyOf = (n: number) => new Uint8Array(new Uint32Array([n]).buffer)
    for (let n = 0; n < 65_536; n++) trusted.record('orders', keyOf(n), { leaf: n, command: 0 })
    trusted.record('orders', keyOf(0), { leaf: 70_000, command: 0 })
    trusted.record('orders', keyOf(65_536), { leaf: 70_001, command: 0 })
    expect(trusted.position('orders', keyOf(0))).toBeDefined()
    expect(trusted.position('orders', keyOf(1))).toBeUndefined()
    expect(trusted.position('orders', keyOf(2))).toBeDefined()
  })

  test('a failed save is reported, and the next save includes everything', async () => {
    const memory = inMemory()
    let failures = 1
    const trusted = await TrustedState.load(origin, {
      load: (name) => memory.load(name),
      save: (name, bytes) => (failures-- > 0 ? Promise.reject(new Error('disk full')) : memory.save(name, bytes)),
    })
    await expect(trusted.setSession(5)).rejects.toThrow('disk full')
    await trusted.setSession(6)
    expect((await TrustedState.load(origin, memory)).session).toBe(6)
  })
})

describe('a state with many positions', () => {
  const keyOf = (n: number) => new Uint8Array(new Uint32Array(8).fill(n).buffer)
  const use = (trusted: TrustedState, from: number, count: number): void => {
    for (let n = from; n < from + count; n++) trusted.record('orders', keyOf(n), { leaf: n, command: 0 })
  }
  const countKnown = (trusted: TrustedState, end: number): number =>
    Array.from({ length: end }, (_, n) => trusted.position('orders', keyOf(n))?.leaf === n).filter(Boolean).length
  const load = (name: string) => TrustedState.load(origin, fileMemory(join(folder, name)))

  test('saves a head and a few positions without the others, also in the next process, and loses none in a crash', async () => {
    const positions = async () => (await stat(join(folder, 'many.positions'), { bigint: true })).mtimeNs
    const first = await load('many')
    use(first, 0, 60_000)
    await first.setHead(head)
    const before = await positions()
    use(first, 60_000, 1)
    await first.setHead({ ...head, treeSize: 18 })
    const second = await load('many')
    use(second, 60_001, keysInStateMax - 1)
    await second.setHead({ ...head, treeSize: 19 })
    expect(await positions()).toBe(before)
    expect((await stat(join(folder, 'many'))).size).toBeLessThan(30_000)
    const third = await load('many')
    expect([third.head!.treeSize, countKnown(third, 61_000)]).toEqual([19, 60_000 + keysInStateMax])
    use(third, 60_000 + keysInStateMax, 1)
    await third.flush()
    expect((await stat(join(folder, 'many'))).size).toBeLessThan(300)
    expect(countKnown(await load('many'), 61_000)).toBe(60_001 + keysInStateMax)
  })

  test.each([0, 1])(
    'keeps what was saved if write %i of a save fails, and the next save has everything',
    async (failing) => {
      const memory = inMemory()
      let left = Infinity
      const trusted = await TrustedState.load(origin, {
        load: (name) => memory.load(name),
        save: (name, saved) => (left-- === 0 ? Promise.reject(new Error('disk full')) : memory.save(name, saved)),
      })
      use(trusted, 0, 100)
      await trusted.setHead(head)
      use(trusted, 100, 900)
      left = failing
      await expect(trusted.save()).rejects.toThrow('disk full')
      const crashed = await TrustedState.load(origin, memory)
      expect([crashed.head, countKnown(crashed, 100)]).toEqual([head, 100])
      await trusted.save()
      expect(countKnown(await TrustedState.load(origin, memory), 1000)).toBe(1000)
    },
  )

  test('has the head of the last save when two processes share the files', async () => {
    const [a, b] = [await load('shared'), await load('shared')]
    use(a, 0, 1000)
    await a.setHead(head)
    use(b, 1000, 1000)
    await b.setHead({ ...head, treeSize: 18 })
    use(a, 2000, 1)
    await a.setHead({ ...head, treeSize: 19 })
    const next = await load('shared')
    expect([next.head!.treeSize, countKnown(next, 2001)]).toEqual([19, 1001])
  })

  test('opens from one part with all positions, as release 0.6.0 has saved it', async () => {
    const position = record('position', {
      namespace: [1, text(64)],
      key: [2, bytes(1, 512)],
      leaf: [3, uint()],
      command: [4, uint()],
    })
    const whole = record('state', {
      version: [0, uint()],
      number: [1, uint()],
      digest: [2, bytes(32, 32)],
      treeSize: [3, uint()],
      rootHash: [4, bytes(32, 32)],
      checkpoint: [5, text(64)],
      session: [6, uint()],
      keys: [7, array(position, 65_536)],
    })
    const keys = Array.from({ length: 1000 }, (_, n) => ({ namespace: 'orders', key: keyOf(n), leaf: n, command: 0 }))
    const memory = inMemory()
    await memory.save(origin, encode(whole, { version: 1, ...head, session: 3, keys }))
    await (await TrustedState.load(origin, memory)).save()
    expect(countKnown(await TrustedState.load(origin, memory), 1000)).toBe(1000)
    expect(decode(whole, (await memory.load(origin))!, 1024)).toEqual({ version: 1, ...head, session: 3, keys: [] })
  })

  test('forgets its positions when the user removes the state', async () => {
    const saved = new Map<string, Uint8Array>()
    const custom: ClientMemory = {
      load: (name) => Promise.resolve(saved.get(name)),
      save: (name, content) => Promise.resolve(void saved.set(name, content)),
    }
    for (const [open, remove] of [
      [() => load('removed'), () => rm(join(folder, 'removed'))],
      [() => TrustedState.load(origin, custom), () => Promise.resolve(saved.delete(origin))],
    ] as const) {
      const trusted = await open()
      use(trusted, 0, 1000)
      await trusted.setHead(head)
      await remove()
      await (await open()).setHead(head)
      expect(countKnown(await open(), 1000)).toBe(0)
    }
    expect(saved.has(origin + positionsSuffix)).toBe(true)
  })
})

describe('fileMemory()', () => {
  test('creates a file that only its owner can read, and leaves no temporary file', async () => {
    const path = join(folder, 'owner')
    await fileMemory(path).save(origin, new Uint8Array([1]))
    expect((await stat(path)).mode & 0o777).toBe(privateMode)
    expect((await readdir(folder)).filter((name) => name.startsWith('owner'))).toEqual(['owner'])
  })

  test('saves in the order of the calls', async () => {
    const path = join(folder, 'order')
    const memory = fileMemory(path)
    await Promise.all([1, 2, 3, 4].map((n) => memory.save(origin, new Uint8Array([n]))))
    expect(await fileMemory(path).load(origin)).toEqual(new Uint8Array([4]))
  })

  test('a damaged file is an error, and is not treated as empty', async () => {
    const path = join(folder, 'damaged')
    await writeFile(path, new Uint8Array([0xff, 0x00]))
    await expect(fileMemory(path).load(origin)).rejects.toMatchObject({ code: expect.stringMatching(/^ERR_DECODE_/) })
  })
})
