/** A name key that is replaced in a cluster with many logs: names under the two keys stand in different ones. */
import type { Proposal } from '@cipherlog/api'
import { decode } from '@cipherlog/core'
import { commandBundle, entryKinds, signedCommandBundle } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testGenesis, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

let world: TestWorld
let [ada, ben]: Cipherlog[] = []
/** The groups with the names under the first key, and under the second one. */
let [lower, upper]: TestLog[] = []
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const { testLog, operator } = world
  await operator.enableGroups()
  await testLog.groups[0]!.split(routingKeyOf('orders', Uint8Array.of(2)))
  await testLog.groups[0]!.record()
  ;[, lower, upper] = testLog.groups
  const connect = () => world.connect({ dial: dialManyValues(testLog) })
  ;[ada, ben] = [await connect(), await connect()]
})
afterEach(() => Promise.all([ada!.close(), ben!.close()]))

const hasValue = ({ kind, signed }: Proposal): boolean =>
  kind === entryKinds.commandBundle &&
  decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads.some(({ op }) => op !== 'envelope')

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

test('writes under a new name key wait until every group has stopped accepting the old one', async () => {
  const [a, b] = [ada!.kv('orders'), ben!.kv('orders')]
  await a.put('x', 'old')
  const replaced = world.operator.replaceNameKey()
  await pause(100)
  await upper!.follow()
  await ben!.view.refresh()
  let isWritten = false
  const written = b.put('x', 'by one who knows the new key').then((done) => ((isWritten = true), done))
  await pause(200)
  await a.put('x', 'by one who does not')
  expect(isWritten).toBe(false)
  await lower!.follow()
  await Promise.all([replaced, written])
  expect((await a.get('x'))?.value).toBe('by one who knows the new key')
  await a.put('x', 'last')
  expect((await b.get('x'))?.value).toBe('last')
})

test('conditions, repeated jobs, lists and histories work across groups', async () => {
  const [a, b] = [ada!.kv('orders'), ben!.kv('orders')]
  const { position } = await a.put('seat', 'free')
  const job = await a.put('job', 1, { idempotencyKey: 'job' })
  await a.put('gone', 1)
  const replaced = world.operator.replaceNameKey()
  await pause(100)
  for (const group of [lower!, upper!]) await group.follow()
  await replaced

  const taken = { code: 'ERR_REJECTED_CHANGED' }
  await expect(b.put('seat', 'new', { ifAbsent: true })).rejects.toMatchObject(taken)
  await b.put('seat', 'taken', { ifPosition: position })
  await expect(a.put('seat', 'taken too', { ifPosition: position })).rejects.toMatchObject(taken)
  await b.delete('gone')
  expect(await a.put('job', 1, { idempotencyKey: 'job' })).toMatchObject({ duplicate: true, position: job.position })

  const listed: string[] = []
  for await (const { name, value } of a.list()) listed.push(`${name}=${String(value)}`)
  expect(listed.sort()).toEqual(['job=1', 'seat=taken'])
  const past: unknown[] = []
  for await (const { op, value } of b.history('seat')) past.push(op, value)
  expect(past).toEqual(['put', 'taken', 'put', 'free'])
  expect((await a.get('seat', { at: position }))?.value).toBe('free')
  expect((await a.get('seat', { at: job.position }))?.value).toBe('free')
})

/** An operator's call waits until the groups have synced its event. */
async function synced(call: () => Promise<unknown>): Promise<void> {
  const { ledger } = world.testLog
  const { number } = ledger.registry.head
  const called = call()
  await expect.poll(() => ledger.registry.head.number).toBeGreaterThan(number)
  for (const group of [lower!, upper!]) await group.follow()
  await called
}
const replaceNameKey = () => synced(() => world.operator.replaceNameKey())

describe('a write that depends on a value under the earlier key', () => {
  const subject = 'patient-3'
  beforeEach(async () => {
    await ada!.kv('orders').put('chart', 'secret', { subject })
    await replaceNameKey()
  })

  /** Runs `meanwhile` before the next bundle with a value reaches the group of the new key. */
  function beforeNextBundle(meanwhile: () => Promise<unknown>): void {
    const { testLog } = world
    const { intercept } = testLog
    testLog.intercept = async ({ group, method, args }, next) => {
      if (group === upper && method === 'propose' && hasValue(args[0] as Proposal)) {
        testLog.intercept = intercept
        await meanwhile()
      }
      return next()
    }
  }

  const writes: Record<string, (log: Cipherlog) => Promise<unknown>> = {
    update: (log) => log.kv<string>('orders').update('chart', (value) => value && `${value}!`),
    'a put with a condition': async (log) => {
      const { value, position } = (await log.kv('orders').get('chart'))!
      const put = log.kv('orders').put('chart', value, { subject, ifPosition: position })
      await expect(put).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
    },
    'a transaction that copies it': (log) =>
      log.transaction(async (tx) => {
        const read = await tx.get(log.kv('orders'), 'chart')
        if (read !== undefined) tx.put(log.kv('orders'), 'copy', read.value, { subject })
      }),
  }

  test.each(Object.keys(writes))('does not revive the value after its erasure: %s', async (way) => {
    beforeNextBundle(() => ada!.eraseSubject(subject))
    await writes[way]!(ben!)
    expect(await Promise.all(['chart', 'copy'].map((name) => ada!.kv('orders').get(name)))).toEqual([
      undefined,
      undefined,
    ])
  })

  test('does not revive the value after a merge', async () => {
    beforeNextBundle(async () => {
      await ada!.eraseSubject(subject)
      await lower!.merge(upper!)
      await lower!.record()
    })
    expect(await writes['update']!(ben!)).toBeUndefined()
    expect(await ada!.kv('orders').get('chart')).toBeUndefined()
  })

  test('is not hindered by the erasure of another subject', async () => {
    const { position } = (await ben!.kv('orders').get('chart'))!
    beforeNextBundle(() => ada!.eraseSubject('patient-4'))
    await ben!.kv('orders').put('chart', 'new', { subject, ifPosition: position })
  })
})

describe('a list returns a name once although its value under the earlier key disappears meanwhile:', () => {
  const names = ['a', 'b', 'c', 'd', 'e']
  const putAll = async (value: string, options = {}) => {
    for (const name of names) await ada!.kv('orders').put(name, value, options)
  }
  const expire = async () => {
    world.testLog.clock.time += 20_000
    for (const group of [lower!, upper!]) await group.follow()
  }
  const cases: Record<string, { old: object; before?: () => Promise<unknown>; between: () => Promise<unknown> }> = {
    'it expires': { old: { expiresIn: '10s' }, before: () => putAll('new'), between: expire },
    'it is replaced and expires': {
      old: { expiresIn: '10s' },
      between: () => putAll('new', { expiresAt: null }).then(expire),
    },
    'it is erased': { old: { subject: 's' }, before: () => putAll('new'), between: () => ada!.eraseSubject('s') },
  }

  test.each(Object.keys(cases))('%s between the pages of two programs', async (name) => {
    const { old, before, between } = cases[name]!
    await putAll('old', old)
    await replaceNameKey()
    await before?.()
    const first = await ada!.kv('orders').page({ limit: 2 })
    await between()
    const second = await ben!.kv('orders').page({ limit: 1, after: first.next })
    const rest = await ada!.kv('orders').page({ after: second.next })
    expect([first, second, rest].flatMap(({ entries }) => entries.map((entry) => entry.name)).sort()).toEqual(names)
  })

  test('it gets another subject and is erased during an iteration', async () => {
    await putAll('old', { subject: 's' })
    await replaceNameKey()
    const listed: string[] = []
    for await (const { name } of ben!.kv('orders').list()) {
      if (listed.push(name) === 1) await putAll('new').then(() => ada!.eraseSubject('s'))
    }
    expect(listed.sort()).toEqual(names)
  })
})
