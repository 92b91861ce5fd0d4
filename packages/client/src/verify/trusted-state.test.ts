import { mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { privateMode } from '@cipherlog/testkit/skipping'
import { fileMemory } from '../node/file-memory.ts'
import { TrustedState, inMemory, type ClientMemory } from './trusted-state.ts'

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
