import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { emptyBytes, utf8 } from '@cipherlog/core'
import { createMemoryState } from '@cipherlog/machine'
import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { LevelTables } from './level-tables.ts'
import { withScratchTables } from './scratch-tables.ts'

const bytesOf = (number: number) => utf8(String(number))
async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found = []
  for await (const item of items) found.push(item)
  return found
}

let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-level-tables-'))))
afterEach(() => rm(folder, { recursive: true, force: true }))

test('tables behave like in-memory states, before and after they spill to disk', async () => {
  const bytes = (minLength: number) =>
    fc.array(fc.constantFrom(0, 1, 255), { minLength, maxLength: 3 }).map((each) => Uint8Array.from(each))
  const step = fc.record({
    table: fc.nat(1),
    key: bytes(1),
    value: fc.option(bytes(0)),
    prefix: bytes(0),
    after: bytes(0),
  })
  const property = fc.property(fc.nat(4000), fc.array(step, { minLength: 40 }), async (budget, steps) => {
    const tables = new LevelTables(() => mkdtemp(join(folder, 'run-')), budget)
    const twins = [0, 1].map(() => [tables.create(), createMemoryState()] as const)
    for (const { table, key, value, prefix, after } of steps) {
      const [stored, twin] = twins[table]!
      expect(stored.get(key)).toEqual(twin.get(key))
      for (const each of [stored, twin]) void (value === null ? each.delete(key) : each.put(key, value))
      expect(stored.get(key)).toEqual(twin.get(key))
      expect(await all(stored.iterate(prefix, after))).toEqual(twin.iterate(prefix, after))
    }
    await tables.drop(0)
    expect(await all(tables.open(0).iterate(emptyBytes))).toEqual([])
    expect(await all(tables.open(1).iterate(emptyBytes))).toEqual(twins[1]![1].iterate(emptyBytes))
    await tables.close()
  })
  await fc.assert(property, { numRuns: 15 })
})

test('a loop that copies a table writes its changes while it runs', async () => {
  const tables = new LevelTables(() => Promise.resolve(folder), 1000)
  const [from, to] = [tables.create(), tables.create()]
  for (let i = 0; i < 5000; i++) from.put(bytesOf(i), bytesOf(i))
  const flush = vi.spyOn(tables, 'flush')
  for await (const [key, value] of from.iterate(emptyBytes)) to.put(key, value)
  expect(flush.mock.calls.length).toBeGreaterThanOrEqual(5)
  expect(to.get(bytesOf(4999))).toEqual(bytesOf(4999))
  await tables.close()
})

test('scratch tables get a folder only if they need one, and leave none', async () => {
  await withScratchTables(async (tables) => {
    tables.create().put(bytesOf(1), bytesOf(1))
    await tables.settle()
    expect(await readdir(folder)).toEqual([])
    await tables.flush()
    await withScratchTables((others) => others.flush(), folder)
    expect(await readdir(folder)).toHaveLength(1)
  }, folder)
  expect(await readdir(folder)).toEqual([])
  await expect(withScratchTables((tables) => tables.flush(), join(folder, 'missing'))).rejects.toMatchObject({
    code: 'ERR_REPLAY_STORE',
  })
})
