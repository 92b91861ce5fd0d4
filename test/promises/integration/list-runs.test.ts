/** A list opens the values of a page in runs, which its caller must not notice. */
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createWorld, type World } from '../../support/world.ts'

const names = Array.from({ length: 300 }, (_, i) => `n${String(i).padStart(3, '0')}`)
/** Some lie on either side of the longest content that is opened in a shared buffer. */
const bytesOf = (i: number) => new Uint8Array(i % 20 === 0 ? 15_500 + 4 * i : i).fill(1 + (i % 250))
let world: World

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  const kind = { machine: 'kv', suite: suites.hpkeXwing, keyset: world.keysets.values, ordered: true } as const
  for (const name of ['blobs', 'people']) await world.operator.createNamespace({ ...kind, name })
  await Promise.all(names.map((name, i) => world.log.kv('blobs').put(name, { bytes: bytesOf(i) })))
})
afterAll(() => world.close())

test.each([1, 64, 65, 257, 300])('the first %i entries keep their bytes after later ones are opened', async (limit) => {
  const kv = world.log.kv<{ bytes: Uint8Array }>('blobs')
  const listed = []
  for await (const entry of kv.list({ limit })) listed.push(entry)
  for (const entries of [listed, (await kv.page({ limit })).entries]) {
    expect(entries.map(({ name }) => name)).toEqual(names.slice(0, limit))
    expect(entries.filter(({ value }, i) => Buffer.compare(value.bytes, bytesOf(i)) !== 0)).toEqual([])
  }
})

test('an abort ends a list at the next entry', async () => {
  const stop = new AbortController()
  const entries = world.log.kv('blobs').list({ signal: stop.signal })
  await entries.next()
  stop.abort()
  await expect(entries.next()).rejects.toMatchObject({ code: 'ERR_ABORTED' })
})

test('a list yields no value whose subject its caller has erased since the page arrived', async () => {
  const kv = world.log.kv('people')
  for (const [name, subject] of Object.entries({ a: 'ada', b: 'bob', c: 'ada' })) await kv.put(name, 1, { subject })
  const listed = []
  for await (const { name } of kv.list()) if (listed.push(name) === 1) await world.log.eraseSubject('bob')
  expect(listed).toEqual(['a', 'c'])
})
