import type { Proposal } from '@cipherlog/api'
import { compareBytes, decode, systemRandom, toHex } from '@cipherlog/core'
import { blindName } from '@cipherlog/crypto/seal'
import { commandBundle, entryKinds, signedCommandBundle, suites } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { eventually } from '@cipherlog/testkit/eventually'
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import type { Kv } from '../../../../packages/client/src/values/kv.ts'
import { dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { testGenesis, TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

/** A log with three clients, each with a keyring of its own. The first one is the operator's. */
async function world() {
  const testLog = await TestLog.create(await testGenesis({ replicas: 1, rulesVersion: 5 }))
  const { cluster } = testLog.trustPolicy
  const keyrings = [new Keyring(), new Keyring(), new Keyring()]
  const nameKey = keyrings[0]!.addNameKey(cluster, systemRandom)
  for (const keyring of keyrings) keyring.add(nameKey)
  const setup = await testLog.connect({ keyring: keyrings[0]! })
  const operator = new Operator(setup, { signers: [testLog.genesis.operator] })
  for (const keyring of keyrings) await operator.addClient({ grants: [everything], keyring })
  const suite = suites.hpkeXwing
  const { keyset } = await operator.createKeyset({ suite, readers: keyrings })
  for (const [name, machine] of [
    ['orders', 'kv'],
    ['audit', 'log'],
  ] as const) {
    await operator.createNamespace({ name, machine, suite, keyset })
  }
  const connect = (keyring: Keyring) => testLog.connect({ keyring, dial: dialManyValues(testLog) })
  const logs = await Promise.all(keyrings.map(connect))
  return { testLog, operator, keyrings, connect, logs, cluster }
}

let { testLog, operator, keyrings, connect, logs, cluster }: Awaited<ReturnType<typeof world>> = {} as never
let [ada, ben]: Cipherlog[] = []
beforeEach(async () => {
  ;({ testLog, operator, keyrings, connect, logs, cluster } = await world())
  ;[ada, ben] = logs
})
afterEach(() => Promise.all(logs.map((log) => log.close())))

/** Stored keys of all commands that were sent since. */
function keysSince(start: number): Set<string> {
  const sent = testLog.proposals(3).slice(start)
  const heads = sent.flatMap(({ signed }) => decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads)
  return new Set(heads.flatMap(({ key }) => (key === undefined ? [] : [toHex(key)])))
}

/** All names of a namespace with their values, read in pages of this size. */
async function contentsOf(kv: Kv, limit: number): Promise<string[]> {
  const names: string[] = []
  for (let after: string | undefined; ;) {
    const page = await kv.page({ limit, ...(after === undefined ? {} : { after }) })
    names.push(...page.entries.map(({ name, value }) => `${name}=${String(value)}`))
    after = page.next
    if (after === undefined) return names.sort()
  }
}

describe('once the name key is replaced', () => {
  test('a former reader cannot recognise the names of later writes, whether the names are new or old', async () => {
    const { key: nameKey, version: nameKeyVersion } = keyrings[2]!.nameKey(cluster)!
    await ada!.kv('orders').put('alice', 1)
    await operator.replaceNameKey()
    await Promise.all(logs.map((log) => log.view.refresh()))
    const start = testLog.proposals(3).length
    await ada!.kv('orders').put('alice', 2)
    await ben!.kv('orders').put('bob', 1)
    await ben!.kv('orders').delete('alice')
    const seen = keysSince(start)
    expect(seen.size).toBe(2)
    for (const name of ['alice', 'bob']) {
      const recognised = blindName({ nameKey, nameKeyVersion, cluster, namespace: 'orders', name })
      expect(seen.has(toHex(recognised))).toBe(false)
    }
  })

  test('clients that did not learn of the new key can still write, and read what others have written', async () => {
    const [a, b] = [ada!.kv('orders'), ben!.kv('orders')]
    const { position } = await a.put('old', 1)
    await operator.replaceNameKey()
    await b.put('old', 2, { ifPosition: position })
    expect((await a.get('old'))?.value).toBe(2)
    await b.put('new', 3)
    expect((await logs[2]!.kv('orders').get('new'))?.value).toBe(3)
    expect(await contentsOf(a, 1)).toEqual(['new=3', 'old=2'])
  })

  test('an older value does not come back when the newest one is deleted, erased or expires', async () => {
    const orders = ada!.kv('orders')
    for (const name of ['deleted', 'expired', 'erased']) await orders.put(name, 'old')
    await operator.replaceNameKey()
    await orders.delete('deleted')
    await orders.put('expired', 'new', { expiresIn: '10m' })
    await orders.put('erased', 'new')
    await orders.erase('erased')
    testLog.clock.time += 600_000
    await ada!.log('audit').append('the clock goes on')
    for (const name of ['deleted', 'expired', 'erased']) expect(await orders.get(name), name).toBeUndefined()
    expect(await contentsOf(orders, 10)).toEqual([])
    await orders.put('deleted', 'again', { ifAbsent: true })
    expect((await ben!.kv('orders').get('deleted'))?.value).toBe('again')
  })

  test('a condition on a value from before the replacement succeeds for exactly one writer', async () => {
    const orders = ada!.kv('orders')
    const { position } = await orders.put('seat 7', 'free')
    await operator.replaceNameKey()
    const taken = { code: 'ERR_REJECTED_CHANGED' }
    await expect(ben!.kv('orders').put('seat 7', 'new', { ifAbsent: true })).rejects.toMatchObject(taken)
    const other = await orders.put('seat 8', 'free')
    await expect(ben!.kv('orders').delete('seat 7', { ifPosition: other.position })).rejects.toMatchObject(taken)
    const all = await Promise.allSettled(
      logs.map((log, i) => log.kv('orders').put('seat 7', `taken by ${i}`, { ifPosition: position })),
    )
    expect(all.filter(({ status }) => status === 'fulfilled')).toHaveLength(1)
    await expect(orders.put('seat 7', 'late', { ifPosition: position })).rejects.toMatchObject(taken)
  })

  test('old and new names of a partition can be written in one atomic call', async () => {
    const bank = (log: Cipherlog) => log.kv('orders', { partition: 'bank' })
    const { position } = await bank(ada!).put('a', 1)
    await operator.replaceNameKey()
    const [a, b] = [bank(ben!).toPut('a', 2, { ifPosition: position }), bank(ben!).toPut('b', 3, { ifAbsent: true })]
    await ben!.atomic([a, b])
    await expect(ben!.atomic([a, bank(ben!).toPut('c', 4)])).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
    expect(await contentsOf(bank(ada!), 1)).toEqual(['a=2', 'b=3'])
  })

  test('a rerun job is recognised as a repetition, whichever name key its first run used', async () => {
    const run = async (log: Cipherlog) => {
      const options = { idempotencyKey: 'job 1' }
      const bank = log.kv('orders', { partition: 'bank' })
      const [both] = await log.atomic([bank.toPut('a', 1), bank.toPut('b', 2)], { idempotencyKey: 'job 2' })
      return [await log.log('audit').append('done', options), await log.kv('orders').put('x', 1, options), both!]
    }
    const first = await run(ada!)
    await operator.replaceNameKey()
    await operator.replaceNameKey()
    for (const log of [ada!, await connect(keyrings[0]!)]) {
      const again = await run(log)
      expect(again.map(({ duplicate }) => duplicate)).toEqual([true, true, true])
      expect(again.map(({ position }) => position)).toEqual(first.map(({ position }) => position))
    }
    const other = ada!.log('audit').append('something else', { idempotencyKey: 'job 1' })
    await expect(other).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
  })

  test('a client without the new key is told how to get it, and continues with the keys that it has', async () => {
    const lone = new Keyring([keyrings[0]!.nameKey(cluster)!])
    await operator.addClient({ grants: [everything], keyring: lone })
    const log = await connect(lone)
    await log.kv('orders').put('before', 1)
    const { withoutKey } = await operator.replaceNameKey()
    expect(withoutKey.map(toHex)).toContain(toHex(log.identity!.client))
    await expect(log.kv('orders').put('after', 1)).rejects.toMatchObject({
      code: 'ERR_KEY_MISSING',
      message: expect.stringContaining('cipherlog join') as string,
    })
    await log.close()
  })

  test('a name key lost in a restore is replaced by a new key of the same version, and is no longer used', async () => {
    await ada!.kv('orders').put('old', 1)
    // Keyrings have it, and the log knows nothing of it.
    const lost = { type: 'nameKey', cluster, version: 2, key: systemRandom.bytes(32), later: true } as const
    for (const keyring of keyrings) keyring.add(lost)
    const lone = new Keyring(keyrings[0]!.nameKeys(cluster))
    await operator.addClient({ grants: [everything], keyring: lone })
    expect((await operator.replaceNameKey()).version).toBe(2)
    await ben!.kv('orders').put('new', 2)
    expect(await contentsOf(ada!.kv('orders'), 10)).toEqual(['new=2', 'old=1'])
    const log = await connect(lone)
    await expect(log.kv('orders').put('new', 3)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    await log.close()
  })

  test('a subject is blinded with a name key that the erasing clients also have', async () => {
    keyrings[0]!.add({ type: 'nameKey', cluster, version: 2, key: systemRandom.bytes(32), later: true })
    await ada!.kv('orders').put('x', 1, { subject: 'customer 17' })
    await ada!.log('audit').append('called', { subject: 'customer 17' })
    await ben!.eraseSubject('customer 17')
    expect(await ada!.kv('orders').get('x')).toBeUndefined()
    await operator.replaceNameKey()
    await ben!.kv('orders').put('y', 1, { subject: 'customer 17' })
    await ada!.eraseSubject('customer 17')
    expect(await ben!.kv('orders').get('y')).toBeUndefined()
  })
})

test('unawaited writes keep their order and values while the name key is replaced', async () => {
  const orders = ada!.kv('orders')
  const basket = { count: 1 }
  await orders.put('x', 'before')
  const { promise: isReplaced, resolve: replaced } = Promise.withResolvers<void>()
  let isFirst = true
  testLog.intercept = async ({ method, args: [proposal] }, next) => {
    const isHeld = isFirst && method === 'propose' && (proposal as Proposal).kind === entryKinds.commandBundle
    if (isHeld) {
      isFirst = false
      await isReplaced
    }
    return next()
  }
  const writes = [orders.put('x', basket), orders.put('y', 1)]
  basket.count = 2
  await eventually(() => expect(isFirst).toBe(false))
  await operator.replaceNameKey()
  await ada!.view.refresh()
  writes.push(orders.delete('y'), orders.put('z', 1), orders.put('z', 2))
  const others = ada!.kv('orders', { partition: 'p' })
  const together = ada!.atomic([others.toPut('a', 1), others.toPut('b', 1)])
  await new Promise((resolve) => setTimeout(resolve, 20))
  replaced()
  await Promise.all([...writes, together])
  expect((await ben!.kv('orders').get('x'))?.value).toEqual({ count: 1 })
  expect(await ben!.kv('orders').get('y')).toBeUndefined()
  expect((await ben!.kv('orders').get('z'))?.value).toBe(2)
})

test('a name is found if another group has it in the Unicode form that the released version stored', async () => {
  const { key: nameKey, version: nameKeyVersion } = keyrings[0]!.nameKey(cluster)!
  const typed = 'Übersicht Köln.pdf'
  const spellings = [typed.normalize('NFC'), typed.normalize('NFD')]
  const keys = spellings.map((name) => blindName({ nameKey, nameKeyVersion, cluster, namespace: 'orders', name }))
  // The released version stored each name as it was given.
  const normalize = vi.spyOn(String.prototype, 'normalize').mockImplementation(function (this: string) {
    return String(this)
  })
  await ada!.kv('orders').put(spellings[1]!, 'old')
  normalize.mockRestore()
  await operator.enableGroups()
  await testLog.groups[0]!.split(routingKeyOf('orders', keys.toSorted(compareBytes)[1]!.subarray(0, 16)))
  await testLog.groups[0]!.record()
  const orders = ben!.kv('orders')
  const { position } = (await orders.get(spellings[1]!))!
  const changed = { code: 'ERR_REJECTED_CHANGED' }
  await expect(orders.put(spellings[1]!, 'new', { ifAbsent: true })).rejects.toMatchObject(changed)
  await expect(orders.put(spellings[1]!, 'new', { ifPosition: position })).rejects.toMatchObject(changed)
  await orders.delete(spellings[1]!)
  await orders.put(spellings[1]!, 'new', { ifAbsent: true })
  expect((await orders.get(typed))?.value).toBe('new')
})

test(`several writers match a plain map, whenever the name key is replaced (seed ${seed})`, async () => {
  const random = new Prng(seed)
  /** By partition and name: the value with its position, and all commands, the newest first. */
  const twin = new Map<string, { value: number | undefined; position: string | undefined; past: string[] }>()
  const jobs: { key: string; name: string; position: string }[] = []
  let [number, replaced, conflicts] = [0, 0, 0]
  // A seed may take long to replace a key, or to write on a wrong condition.
  for (let step = 0; step < byForm(60, 150) || replaced < 2 || conflicts < 2; step++) {
    if (random.chance(0.05)) {
      await operator.replaceNameKey()
      replaced++
    }
    const log = random.pick(logs)
    const partition = random.pick([undefined, 'p'])
    const kv = log.kv<number>('orders', partition === undefined ? {} : { partition })
    const name = `n${random.between(0, 6)}`
    const place = `${partition ?? ''}/${name}`
    const state = twin.get(place) ?? { value: undefined, position: undefined, past: [] }
    twin.set(place, state)
    const wrote = (value: number | undefined, { position }: { readonly position: string }): void => {
      Object.assign(state, { value, position: value === undefined ? undefined : position })
      state.past.unshift(value === undefined ? 'delete' : `put ${value}`)
    }
    const value = ++number
    const what = `step ${step}, ${place}`
    switch (random.between(0, 9)) {
      case 0:
      case 1:
        wrote(value, await kv.put(name, value))
        break
      case 2:
        wrote(undefined, await kv.delete(name))
        break
      case 3: {
        const wanted = random.pick([state.position, undefined, [...twin.values()][0]!.position])
        const write = random.chance(0.7)
          ? kv.put(name, value, { ifPosition: wanted }).then((done) => wrote(value, done))
          : kv.delete(name, { ifPosition: wanted }).then((done) => wrote(undefined, done))
        if (wanted === state.position) await write
        else {
          conflicts++
          await expect(write, what).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
        }
        break
      }
      case 4: {
        const done = await kv.update(name, (before = 0) => before + 1)
        wrote((state.value ?? 0) + 1, done!)
        break
      }
      case 5: {
        // Jobs run as the first client.
        const own = logs[0]!.kv<number>('orders', partition === undefined ? {} : { partition })
        const known = jobs.find((job) => job.name === place)
        const key = known?.key ?? `job ${step}`
        const done = await own.put(name, -1, { idempotencyKey: key })
        expect(done.duplicate, what).toBe(known !== undefined)
        if (known === undefined) {
          wrote(-1, done)
          jobs.push({ key, name: place, position: done.position })
        } else expect(done.position).toBe(known.position)
        break
      }
      case 6: {
        const bank = log.kv<number>('orders', { partition: 'p' })
        const both = await log.atomic([bank.toPut('n1', value), bank.toDelete('n2')])
        for (const [i, at] of ['p/n1', 'p/n2'].entries()) {
          const of = twin.get(at) ?? { value: undefined, position: undefined, past: [] }
          twin.set(at, of)
          Object.assign(
            of,
            i === 0 ? { value, position: both[0]!.position } : { value: undefined, position: undefined },
          )
          of.past.unshift(i === 0 ? `put ${value}` : 'delete')
        }
        break
      }
      case 7: {
        const expected = [...twin]
          .filter(([at, each]) => at.startsWith(`${partition ?? ''}/`) && each.value !== undefined)
          .map(([at, each]) => `${at.slice(at.indexOf('/') + 1)}=${each.value}`)
        expect(await contentsOf(kv, random.between(1, 4)), what).toEqual(expected.sort())
        break
      }
      case 8: {
        const past: string[] = []
        for await (const { op, value: was } of kv.history(name)) past.push(op === 'delete' ? op : `put ${was}`)
        expect(past, what).toEqual(state.past)
        break
      }
    }
    const read = await random
      .pick(logs)
      .kv('orders', partition === undefined ? {} : { partition })
      .get(name)
    expect([read?.value, read?.position], what).toEqual([state.value, state.position])
  }
})

test('concurrent writers lose no change while the name key is replaced', async () => {
  await ada!.kv('orders').put('count', 0)
  const add = async (log: Cipherlog, i: number) => {
    for (let n = 0; n < 10; n++) {
      await log.kv<number>('orders').update('count', (before = 0) => before + 1)
      await log.kv('orders').put(`${i}/${n}`, n)
    }
  }
  const rotate = async () => {
    for (let i = 0; i < 3; i++) await operator.replaceNameKey()
  }
  await Promise.all([...logs.map(add), rotate()])
  expect((await ben!.kv('orders').get('count'))?.value).toBe(30)
  expect(await contentsOf(ben!.kv('orders'), 7)).toHaveLength(31)
})
