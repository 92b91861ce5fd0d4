import { systemRandom } from '@cipherlog/core'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { Dial } from '../../../../packages/client/src/transport/connection.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import type { UnreadableValue } from '../../../../packages/value/src/content.ts'
import type { Listed, ListOptions } from '../../../../packages/client/src/read/listing.ts'
import { dialManyValues, type ManyValuesLog } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

const names = Array.from({ length: 300 }, (_, i) => `${i % 3 === 0 ? 'café' : 'bar'}/${i}`)

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect({ dial: dialManyValues(world.testLog) })
  await Promise.all(names.map((name) => log.kv('orders').put(name, `value of ${name}`)))
})
afterEach(() => log.close())

async function listed(options?: ListOptions, from = log): Promise<Listed[]> {
  const entries: Listed[] = []
  for await (const entry of from.kv('orders').list(options)) entries.push(entry)
  return entries
}
const sorted = (entries: readonly Listed[]) => entries.map(({ name }) => name).sort()

test('a list has every name once, with the same value as get()', async () => {
  const entries = await listed()
  expect(sorted(entries)).toEqual(names.toSorted())
  const [{ name, cursor: _, ...read }] = entries as [Listed]
  expect(read).toEqual(await log.kv('orders').get(name))
})

test('a prefix matches names in any Unicode normalization', async () => {
  const cafes = names.filter((name) => name.startsWith('café'))
  expect(sorted(await listed({ prefix: 'café/' }))).toEqual(cafes.toSorted())
  expect(sorted(await listed({ prefix: 'café/'.normalize('NFD') }))).toEqual(cafes.toSorted())
  expect(await listed({ prefix: 'cafés' })).toEqual([])
  expect(await listed({ prefix: 'bar/', limit: 7 })).toHaveLength(7)
})

test('pages continue in another process, whatever is written and deleted in between', async () => {
  const found: string[] = []
  let after: string | undefined
  do {
    const another = await world.connect({ dial: dialManyValues(world.testLog) })
    const { entries, next } = await another.kv('orders').page({ after, limit: 40 })
    found.push(...entries.map(({ name }) => name))
    after = next
    await another.kv('orders').put(`new ${found.length}`, 'new')
    await another.kv('orders').put(found[0]!, 'again')
    await another.kv('orders').delete('bar/1')
    await another.close()
  } while (after !== undefined)
  expect(new Set(found).size).toBe(found.length)
  const always = names.filter((name) => name !== 'bar/1')
  expect(found).toEqual(expect.arrayContaining(always))
})

test('a partition lists its own names, and the namespace lists the names without a partition', async () => {
  const tenants = ['a', 'b'].map((partition) => log.kv('orders', { partition }))
  for (const [i, tenant] of tenants.entries()) await tenant.put('bar/1', i)
  await tenants[0]!.put('only here', true)
  expect(await listed()).toHaveLength(names.length)
  const entries = await Promise.all(tenants.map((tenant) => tenant.page()))
  expect(entries.map((page) => page.entries.map(({ name, value }) => [name, value]).sort())).toEqual([
    [
      ['bar/1', 0],
      ['only here', true],
    ],
    [['bar/1', 1]],
  ])
})

test('allPartitions lists every name once with its partition, page by page and across name keys', async () => {
  const tenant = (partition: string) => log.kv('orders', { partition })
  for (const partition of ['north', 'south']) await tenant(partition).put('bar/1', `old in ${partition}`)
  await tenant('south').put('gone', 1)
  await world.operator.replaceNameKey()
  await tenant('north').put('bar/1', 'new in north')
  await tenant('south').delete('gone')
  await tenant('west').put('bar/2', 'in west', { subject: 'ada', expiresAt: 1_900_000_000_000 })
  const entries: Listed[] = []
  let after: string | undefined
  do {
    const page = await log.kv('orders').page({ allPartitions: true, after, limit: 101 })
    entries.push(...page.entries)
    after = page.next
  } while (after !== undefined)
  expect(sorted(entries.filter(({ partition }) => partition === undefined))).toEqual(names.toSorted())
  const inPartitions = entries.filter(({ partition }) => partition !== undefined)
  expect(inPartitions.toSorted((a, b) => a.partition!.localeCompare(b.partition!))).toMatchObject([
    { partition: 'north', name: 'bar/1', value: 'new in north' },
    { partition: 'south', name: 'bar/1', value: 'old in south' },
    { partition: 'west', name: 'bar/2', expiresAt: 1_900_000_000_000, subjectId: expect.any(String) as string },
  ])
  await expect(tenant('west').page({ allPartitions: true })).rejects.toThrow(TypeError)
})

describe('a value that cannot be opened', () => {
  test('ends the list, or is reported to onProblem', async () => {
    const { cluster } = world.testLog.trustPolicy
    const keyring = new Keyring([...world.keyring.of('nameKey', cluster)])
    const stranger = await world.connect({ keyring, dial: dialManyValues(world.testLog) })
    await expect(listed({}, stranger)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    const problems: UnreadableValue[] = []
    expect(await listed({ onProblem: (problem) => problems.push(problem) }, stranger)).toEqual([])
    expect(problems).toHaveLength(300)
    expect(problems[0]).toMatchObject({ client: world.identity.client, error: { code: 'ERR_KEY_MISSING' } })
    await stranger.close()
  })
})

describe('a replica that', () => {
  type List = NonNullable<ReturnType<Dial>['list']>
  const lying = async (lie: (list: List, query: Parameters<List>[0]) => ReturnType<List>) => {
    const dial: Dial = (...args) => {
      const connection = dialManyValues(world.testLog)(...args)
      const list = connection.list
      return Object.assign(connection, { list: (query: Parameters<List>[0]) => lie(list, query) })
    }
    const client = await world.connect({ dial })
    return listed({}, client).finally(() => client.close())
  }
  test.each<[what: string, lie: Parameters<typeof lying>[0], code: string]>([
    ['repeats a page', (list, query) => list({ ...query, after: new Uint8Array(0) }), 'ERR_VERIFY_ORDER'],
    [
      'gives values out of order',
      async (list, query) => {
        const page = await list(query)
        return { ...page, values: page.values.toReversed() }
      },
      'ERR_VERIFY_ORDER',
    ],
    [
      'goes on for ever without a value',
      (_list, { after }) => Promise.resolve({ values: [], next: after, appliedLeafCount: 1e6 }),
      'ERR_VERIFY_ORDER',
    ],
    [
      'gives another ciphertext',
      async (list, query) => {
        const page = await list(query)
        return { ...page, values: page.values.map((value) => ({ ...value, ciphertext: systemRandom.bytes(80) })) }
      },
      'ERR_DECODE_BODY',
    ],
  ])('%s is rejected', async (_what, lie, code) => {
    await expect(lying(lie)).rejects.toMatchObject({ code })
  })
})

test('invalid options are refused before anything is asked for', async () => {
  for (const options of [{ limit: 0 }, { limit: 1.5 }, { after: 'xyz' }]) {
    await expect(listed(options)).rejects.toThrow(RangeError)
  }
  await expect(log.kv('audit').page()).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
})

describe('an ordered namespace', () => {
  const cities = ['Zürich', 'a', 'aa', 'ab', 'b', 'bern', 'berne', 'zürich', 'Ä', '水']
  let requests: ManyValuesLog
  beforeEach(async () => {
    const { suite, keyset } = log.view.current.registry.namespace('orders')!
    await world.operator.createNamespace({ name: 'cities', machine: 'kv', suite, keyset, ordered: true })
    requests = []
    await log.close()
    log = await world.connect({ dial: dialManyValues(world.testLog, requests) })
    await Promise.all(cities.map((name) => log.kv('cities').put(name, name.length)))
  })
  const names = async (options: ListOptions) => (await log.kv('cities').page(options)).entries.map(({ name }) => name)

  test('lists names in order of their bytes, and ranges and prefixes of them', async () => {
    expect(await names({})).toEqual(cities)
    expect(await names({ prefix: 'b' })).toEqual(['b', 'bern', 'berne'])
    expect(await names({ from: 'aa', to: 'bern' })).toEqual(['aa', 'ab', 'b'])
    expect(await names({ from: 'ba', to: 'berne' })).toEqual(['bern'])
    expect(await names({ from: 'Ä'.normalize('NFD'), limit: 1 })).toEqual(['Ä'])
    expect(await names({ to: 'a' })).toEqual(['Zürich'])
    const { next } = await log.kv('cities').page({ prefix: 'b', limit: 2 })
    expect(await names({ prefix: 'b', after: next })).toEqual(['berne'])
    expect(await names({ from: 'a', after: next })).toEqual(['berne', 'zürich', 'Ä', '水'])
  })

  test('begins exactly at `from`, even if it ends in a null byte or is longer than any name', async () => {
    const longest = 'b'.repeat(512)
    for (const name of ['a\0', 'a\0\0', longest]) await log.kv('cities').put(name, 0)
    expect(await names({ from: 'a\0', to: 'ab' })).toEqual(['a\0', 'a\0\0', 'aa'])
    expect(await names({ from: '\0', limit: 1 })).toEqual(['Zürich'])
    expect(await names({ from: longest, limit: 1 })).toEqual([longest])
    expect(await names({ from: `${longest}\0`, limit: 1 })).toEqual(['bern'])
    expect(await names({ from: `${longest}a`, limit: 1 })).toEqual(['bern'])
  })

  test('reads, deletes and shows the history of a name like any other', async () => {
    const bern = log.kv('cities')
    expect((await bern.get('bern'))!.value).toBe(4)
    await bern.delete('bern')
    expect(await bern.get('bern')).toBeUndefined()
    const ops: string[] = []
    for await (const { op } of bern.history('bern')) ops.push(op)
    expect(ops).toEqual(['delete', 'put'])
  })

  test('is written correctly by a client that does not know of it yet', async () => {
    const { suite, keyset } = log.view.current.registry.namespace('orders')!
    await world.operator.createNamespace({ name: 'later', machine: 'kv', suite, keyset, ordered: true })
    await log.kv('later').put('first', 1)
    expect((await log.kv('later').page()).entries).toMatchObject([{ name: 'first', value: 1 }])
  })

  test('takes names of 512 bytes, and says so for longer ones', async () => {
    await log.kv('cities').put('x'.repeat(512), 1)
    // Composed it has 510 bytes, and decomposed 765.
    await log.kv('cities').put('é'.repeat(255), 1)
    await log.kv('cities').delete('é'.repeat(255).normalize('NFD'))
    expect(await names({ prefix: 'é' })).toEqual([])
    await expect(log.kv('cities').put('x'.repeat(513), 1)).rejects.toThrow(/at most 512 bytes/)
    await expect(log.kv('orders').page({ from: 'a' })).rejects.toThrow(RangeError)
    await expect(log.kv('cities', { partition: 'ch' }).put('bern', 1)).rejects.toThrow(
      /begin the names with ch\/ instead/,
    )
  })
})
