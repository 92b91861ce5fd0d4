import { CipherlogError, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import {
  bankWorld,
  reportVerdict,
  transfer,
  type BankWorld,
} from '../../../../packages/client/src/fixtures/test-bank.fixture.ts'
import { waitingClock } from '../../../../packages/client/src/fixtures/waiting-clock.fixture.ts'
import type { Kv } from '../../../../packages/client/src/values/kv.ts'
import type { Transaction } from '../../../../packages/client/src/transactions/attempt.ts'

let world: BankWorld
let log: Cipherlog
let ada: Kv<number>
let bob: Kv<number>
beforeEach(async () => {
  world = await bankWorld(5, { isHasty: true })
  ;({ log, ada, bob } = world)
})
afterEach(() => world.close())

const bundlesSent = () => world.testLog.proposals(entryKinds.commandBundle).length

/** A transfer of 10, during whose first run `between` happens after the reads. */
function transferAround(between: () => Promise<unknown>) {
  let runs = 0
  return log.transaction(async (tx) => {
    await transfer(tx, ada, bob, 10)
    if (++runs === 1) await between()
  })
}

test('a transaction writes names of several namespaces and partitions in one bundle, and returns its value', async () => {
  const before = bundlesSent()
  const done = await log.transaction(async (tx) => {
    await tx.get(ada, 'rate')
    await transfer(tx, ada, bob, 10)
    return 'moved'
  })
  expect(done).toMatchObject({ value: 'moved', attempts: 1, id: undefined })
  expect(bundlesSent() - before).toBe(1)
  expect(await world.balances()).toEqual([90, 110])
  const writes = await done.writes()
  expect(writes.map(({ position }) => position)).toEqual([
    (await ada.get('eur'))!.position,
    (await bob.get('eur'))!.position,
  ])
  expect((await writes[1]!.receipt()).position).toBe(writes[1]!.position)
  // A check is no write: the name stays readable and absent, and readers of the log do not see it.
  expect(await ada.get('rate')).toBeUndefined()
  expect((await log.read({ after: writes[0]!.position })).entries.map(({ op }) => op)).toEqual(['put'])
})

test('concurrent transactions share bundles, and lose no update', async () => {
  const before = bundlesSent()
  const all = await Promise.all(Array.from({ length: 8 }, () => log.transaction((tx) => transfer(tx, ada, bob, 1))))
  expect(await world.balances()).toEqual([92, 108])
  expect(bundlesSent() - before).toBeLessThan(all.reduce((sum, { attempts }) => sum + attempts, 0))
})

test('a transaction runs again if a name that it writes has changed, and the first attempt writes nothing', async () => {
  const done = await transferAround(() => world.other.bob.put('eur', 0))
  expect(done.attempts).toBe(2)
  expect(await world.balances()).toEqual([90, 10])
})

test.each([
  ['changed', () => world.other.bob.put('eur', 0), 0],
  ['deleted', () => world.other.bob.delete('eur'), -1],
  ['created', () => world.other.bob.put('bonus', 5), 105],
])('a transaction runs again if a name that it has only read was %s', async (_, change, expected) => {
  let runs = 0
  await log.transaction(async (tx) => {
    const [balance, bonus] = await Promise.all([tx.get(bob, 'eur'), tx.get(bob, 'bonus')])
    if (++runs === 1) await change()
    tx.put(ada, 'copy', (balance?.value ?? -1) + (bonus?.value ?? 0))
  })
  expect((await ada.get('copy'))?.value).toBe(expected)
})

test('a transaction reads its own writes, with the values that they had when put was called', async () => {
  const lists = log.kv<number[]>('orders')
  const { value } = await log.transaction(async (tx) => {
    const list = [1]
    tx.put(lists, 'list', list)
    list.push(2)
    tx.delete(ada, 'eur')
    return [await tx.get(log.kv('orders'), 'list'), await tx.get(ada, 'eur')]
  })
  expect(value).toEqual([{ value: [1], position: undefined }, undefined])
  expect([(await lists.get('list'))?.value, await ada.get('eur')]).toEqual([[1], undefined])
})

test('a put keeps the subject and expiry of the value, unless it sets new ones or follows a deletion', async () => {
  const names = ['read', 'unread', 'removed', 'deleted', 'twice']
  for (const name of names) await ada.put(name, 0, { subject: 'grace', expiresAt: 1_900_000_000_000 })
  const { subjectId } = (await ada.get('read'))!
  await log.transaction(async (tx) => {
    await tx.get(ada, 'read')
    tx.delete(ada, 'deleted')
    tx.put(ada, 'twice', 1, { expiresAt: 1_950_000_000_000 })
    for (const name of names) tx.put(ada, name, 2, name === 'removed' ? { subject: null, expiresAt: null } : {})
  })
  const reads = await Promise.all(names.map((name) => ada.get(name)))
  expect(reads.map((read) => [read!.value, read!.subjectId, read!.expiresAt])).toEqual([
    [2, subjectId, 1_900_000_000_000],
    [2, subjectId, 1_900_000_000_000],
    [2, undefined, undefined],
    [2, undefined, undefined],
    [2, subjectId, 1_950_000_000_000],
  ])
})

describe('the reads of a transaction form a consistent snapshot', () => {
  /** Reads both accounts, with a transfer of another program between the two reads of the first run. */
  function total(names: readonly string[] = []) {
    let runs = 0
    return async (tx: Transaction): Promise<number> => {
      for (const name of names) await tx.get(ada, name)
      const first = (await tx.get(ada, 'eur'))!.value
      const { log: other, ada: from, bob: to } = world.other
      if (++runs === 1) await other.transaction((inner) => transfer(inner, from, to, 10))
      return first + (await tx.get(bob, 'eur'))!.value
    }
  }

  test.each([[[]], [['one']], [['one', 'two']]])('if it only reads, with the absent names %j', async (absent) => {
    expect(await log.transaction(total(absent))).toMatchObject({ value: 200, attempts: 2 })
  })

  test('if a name is created and deleted between its reads', async () => {
    let runs = 0
    const { bob: others } = world.other
    await others.put('b', 1)
    // At every moment one of the two names has a value.
    const move = (from: string, to: string) =>
      world.other.log.transaction((tx) => (tx.delete(others, from), tx.put(others, to, 1)))
    const { value } = await log.transaction(async (tx) => {
      const a = await tx.get(bob, 'a')
      if (++runs === 1) await move('b', 'a')
      const b = await tx.get(bob, 'b')
      if (runs === 1) {
        // Each name is absent again when it is read a second time.
        const { get } = bob
        bob.get = async (name, options) => {
          await move(name, name === 'a' ? 'b' : 'a')
          return get.call(bob, name, options)
        }
      } else Reflect.deleteProperty(bob, 'get')
      return [a, b].filter(Boolean).length
    })
    expect(value).toBe(1)
  })

  test('and a read-only transaction sends nothing, unless several names are absent', async () => {
    const before = bundlesSent()
    const done = await log.transaction((tx) => Promise.all([tx.get(ada, 'eur'), tx.get(bob, 'eur'), tx.get(bob, 'x')]))
    expect([bundlesSent() - before, await done.writes()]).toEqual([0, []])
  })

  test('even if the callback throws, so its exception is passed on only after consistent reads', async () => {
    const read = total()
    const seen: number[] = []
    const failing = log.transaction(async (tx) => {
      seen.push(await read(tx))
      tx.put(ada, 'eur', 0)
      throw new Error(`total ${seen.at(-1)}`)
    })
    await expect(failing).rejects.toThrow('total 200')
    expect([seen, await world.balances()]).toEqual([
      [210, 200],
      [90, 110],
    ])
  })
})

describe('between the reads and the commit', () => {
  test('the name key may be replaced', async () => {
    await transferAround(() => world.operator.replaceNameKey())
    await transferAround(() => world.other.bob.put('eur', 0))
    expect(await world.balances()).toEqual([80, 10])
  })

  test('the subject of a value may be erased, and the value stays erased', async () => {
    await ada.put('eur', 100, { subject: 'ada' })
    const done = transferAround(() => world.other.log.eraseSubject('ada'))
    await expect(done).rejects.toThrow('no account')
    expect(await world.balances()).toEqual([undefined, 100])
  })

  test('the log may end, and its successor may split without separating the names', async () => {
    await transferAround(() => world.operator.enableGroups())
    const [group] = world.testLog.groups
    await transferAround(async () => {
      await group!.split(routingKeyOf('z'))
      await group!.record()
    })
    expect(await world.balances()).toEqual([80, 120])
  })
})

describe('nothing is written', () => {
  afterEach(async () => {
    world.testLog.intercept = (_, next) => next()
    expect(await world.balances()).toEqual([100, 100])
  })

  test('with more than 256 names', async () => {
    const touch = (count: number) =>
      log.transaction((tx) => {
        for (let i = 0; i < count; i++) tx.delete(ada, count > 256 && i === 0 ? 'eur' : `name-${i}`)
      })
    await touch(256)
    await expect(touch(257)).rejects.toThrow('at most 256 names')
  })

  test('with too many bytes', async () => {
    const large = log.transaction(async (tx) => {
      await transfer(tx, ada, bob, 10)
      for (const name of ['a', 'b']) tx.put(log.kv('orders'), name, new Uint8Array(2_100_000))
    })
    await expect(large).rejects.toThrow(/takes at most \d+ bytes/)
  })

  test('by a callback that does not end in time, even if it ends later', async () => {
    const impatient = await world.connect({ proposeMsMax: 20, clock: waitingClock(world.testLog.clock) })
    const ended = Promise.withResolvers<void>()
    const slow = (on: Cipherlog) => async (tx: Transaction) => {
      tx.delete(on.kv('orders', { partition: 'ada' }), 'eur')
      await ended.promise
    }
    await expect(impatient.transaction(slow(impatient))).rejects.toMatchObject({
      code: 'ERR_TIMEOUT',
      message: expect.stringContaining('callback') as string,
    })
    await expect(log.transaction(slow(log), { timeoutMs: 20 })).rejects.toMatchObject({ code: 'ERR_TIMEOUT' })
    ended.resolve()
    await Promise.all([log.kv('orders').put('later', 1), impatient.close()])
  })

  test('if every attempt meets a conflict', async () => {
    const done = log.transaction(async (tx) => {
      await tx.get(bob, 'rate')
      await transfer(tx, ada, bob, 10)
      await world.other.bob.put('rate', 1)
      world.testLog.clock.time += 1_000
    })
    await expect(done).rejects.toMatchObject({ code: 'ERR_TRANSACTION_CONFLICT', details: { name: 'rate' } })
  })

  test('if a read has failed, even though the callback has caught its error', async () => {
    const done = log.transaction(async (tx) => {
      await tx.get(log.kv('audit'), 'a').catch(() => undefined)
      await transfer(tx, ada, bob, 10)
    })
    await expect(done).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
  })

  test('if the callback has not awaited a read, on which further writes may depend', async () => {
    const done = log.transaction((tx) => {
      tx.put(ada, 'eur', 90)
      void tx.get(bob, 'eur')
    })
    await expect(done).rejects.toThrow('Await each get()')
  })

  test('with a handle of another log, a wrong value or option, or after the callback has ended', async () => {
    const misuse = (use: (tx: Transaction) => unknown) =>
      log.transaction(async (tx) => (await transfer(tx, ada, bob, 10), use(tx)))
    await expect(misuse((tx) => tx.get(world.other.ada, 'eur'))).rejects.toThrow('of the same log')
    await expect(misuse((tx) => tx.get('eur' as never, 'eur'))).rejects.toThrow('a handle from kv()')
    await expect(misuse((tx) => tx.put(ada, 'eur', undefined as never))).rejects.toThrow('value is undefined')
    await expect(misuse((tx) => tx.put(ada, 'eur', 1, { ifAbsent: true } as object))).rejects.toThrow('no option')
    // @ts-expect-error A caller without a compiler could pass the options of `kv.get`.
    await expect(misuse((tx) => tx.get(ada, 'eur', { confirmed: true }))).rejects.toThrow('no option confirmed')
    const { value: late } = await log.transaction((tx) => tx)
    expect(() => late.delete(ada, 'eur')).toThrow('the transaction has ended')
  })
})

test('a transaction does not run twice if a leader reports a conflict for a commit that it has applied', async () => {
  reportVerdict(world.testLog, entryKinds.commandBundle, 'changed')
  const done = log.transaction((tx) => transfer(tx, ada, bob, 10))
  await expect(done).rejects.toMatchObject({ code: 'ERR_VERIFY_ANSWER' })
  expect(await world.balances()).toEqual([90, 110])
})

test('the outcome is unknown if no receipt proves a conflict, or if the commit gets no answer', async () => {
  let failing = 'receipt'
  const fail = () => {
    world.testLog.intercept = async ({ method }, next) => {
      if (method !== failing) return next()
      world.testLog.clock.time += 1_000
      throw method === 'propose' ? new ProposalOutcomeUnknownError() : new CipherlogError('ERR_UNAVAILABLE', 'Down.')
    }
  }
  const unknown = { code: 'ERR_OUTCOME_UNKNOWN', message: expect.stringContaining('may have committed') as string }
  await expect(transferAround(() => world.other.bob.put('eur', 0).then(fail))).rejects.toMatchObject(unknown)
  failing = 'propose'
  await expect(transferAround(() => Promise.resolve())).rejects.toMatchObject(unknown)
})
