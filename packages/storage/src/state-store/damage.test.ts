/** Damage to the files of a state store is reported, and what a crash leaves is not taken for damage. */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { emptyBytes, errorCode, utf8 } from '@cipherlog/core'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { lockDataDirectory } from '../data-directory.ts'
import { createLevelStateStore, joinLevelStates } from './level-state-store.ts'
import type { StateStore } from './state-store.ts'

let folder: string
const at = (name: string): string => join(folder, name)
const find = (pattern: string): string => fs.globSync(at(pattern))[0]!

async function write(store: StateStore, key: string, bytes = 3): Promise<void> {
  store.put(utf8(key), new Uint8Array(bytes).fill(7))
  await store.persist(store.checkpoint())
}

// The state has one pair in a table, and two batches in its log.
beforeEach(async () => {
  folder = fs.mkdtempSync(join(tmpdir(), 'cipherlog-state-damage-'))
  const first = await createLevelStateStore(at('first'))
  await write(first, 'ka')
  await first.copyTo(at('state'))
  await first.close()
  const store = await createLevelStateStore(at('state'))
  for (const key of ['kb', 'kc']) await write(store, key)
  await store.close()
})
afterEach(() => fs.rmSync(folder, { recursive: true }))

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

const whole = 'ka=7,7,7 kb=7,7,7 kc=7,7,7'

/** The pairs of the state, or the code of its error. */
async function outcome(): Promise<string | undefined> {
  const store = await createLevelStateStore(at('state')).catch(errorCode)
  if (typeof store !== 'object') return store
  const pairs = await all(store.iterate(emptyBytes))
  await store.close()
  return pairs.map(([key, value]) => `${Buffer.from(key).toString()}=${value.join()}`).join(' ')
}

function flip(file: string, byte: number, bit = 0): void {
  const bytes = fs.readFileSync(file)
  bytes[byte]! ^= 1 << bit
  fs.writeFileSync(file, bytes, { flag: 'r+' })
}

const files = ['1/*.ldb', '1/*.log', '1/MANIFEST-*', '1/CURRENT']

test.each([...files, 'generation'])(
  'a flipped bit anywhere in %s is reported, and nothing is deleted',
  async (pattern) => {
    const file = find(`state/${pattern}`)
    const { size } = fs.statSync(file)
    for (let byte = 0; byte < size; byte++) {
      // Nothing reads the padding of a table's footer, into which its last number may extend.
      if (pattern.endsWith('ldb') && byte >= size - 45 && byte < size - 8) continue
      for (const bit of size > 64 ? [byte % 8] : [0, 1, 2, 3, 4, 5, 6, 7]) {
        flip(file, byte, bit)
        expect(await outcome(), `byte ${byte}, bit ${bit}`).toBe('ERR_STATE_DAMAGED')
        flip(file, byte, bit)
      }
    }
    expect(await outcome()).toBe(whole)
  },
)

test.each(files)('the loss of %s is reported', async (pattern) => {
  fs.rmSync(find(`state/${pattern}`))
  expect(await outcome()).toBe('ERR_STATE_DAMAGED')
})

test.each<[string, (log: Buffer) => Buffer]>([
  ['ends within a header', (log) => log.subarray(0, 32_771)],
  ['ends within a fragment', (log) => log.subarray(0, 40_000)],
  ['ends with sectors of zeros', (log) => log.fill(0, 4096)],
  ['has only zeros', (log) => log.fill(0)],
])('a state opens without its last batch if that %s', async (_, tear) => {
  const store = await createLevelStateStore(at('state'))
  await write(store, 'kd', 70_000)
  await store.close()
  const log = find('state/1/*.log')
  fs.writeFileSync(log, tear(fs.readFileSync(log)))
  expect(await outcome()).toBe(whole)
})

test('a finding of scrub() outlasts a compaction, which gives the damage a fresh checksum', async () => {
  const table = find('state/1/*.ldb')
  const store = await createLevelStateStore(at('state'))
  expect(await all(store.scrub!()!)).toHaveLength(2)
  flip(table, fs.readFileSync(table).indexOf('\x07\x07\x07'))
  await expect(all(store.scrub!()!)).rejects.toMatchObject({ code: 'ERR_STATE_DAMAGED' })
  await store.purge(utf8('k'))
  await store.close()
  expect([fs.existsSync(table), await outcome()]).toEqual([false, 'ERR_STATE_DAMAGED'])
})

test.each(['purge', 'close'] as const)('scrub() reports nothing if %s() interrupts it', async (method) => {
  const store = await createLevelStateStore(at('state'))
  let steps = 0
  for await (const _ of store.scrub!()!) if (steps++ === 0) await store[method](utf8('k'))
  await store.close()
  expect([steps, await outcome()]).toEqual([1, whole])
})

test('damage to the other half of a joined state is reported', async () => {
  await joinLevelStates(at('state'), [{ from: utf8('ka'), to: utf8('kb') }], (to) =>
    fs.promises.rename(at('first'), to),
  )
  const store = await createLevelStateStore(at('state'))
  flip(find('state/joined/0/*.ldb'), 4)
  await expect(all(store.scrub!()!)).rejects.toMatchObject({ code: 'ERR_STATE_DAMAGED' })
  await store.close()
  expect([await outcome(), await outcome()]).toEqual(['ERR_STATE_DAMAGED', 'ERR_STATE_DAMAGED'])
})

test.each(['CURRENT', 'MANIFEST-*'])(
  'a data directory can be locked although %s of its lock is damaged',
  async (name) => {
    await (await lockDataDirectory(folder)).close()
    flip(find(`lock/${name}`), 2)
    const lock = await lockDataDirectory(folder)
    await expect(lockDataDirectory(folder)).rejects.toMatchObject({ code: 'ERR_DATA_DIR_LOCKED' })
    await lock.close()
  },
)
