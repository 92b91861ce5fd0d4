import { entryKinds } from '@cipherlog/format'
import { afterEach, beforeEach, expect, test } from 'vitest'
import {
  bankWorld,
  endLocksBeforeReads,
  onNextProposal,
  partAccounts,
  reportVerdict,
  type BankWorld,
} from '../fixtures/test-bank.fixture.ts'
import type { CallOptions } from '../model/deadline.ts'
import type { Transaction } from './attempt.ts'

let world: BankWorld
let endLocks: () => Promise<void>
const names = ['a', 'b', 'c']
beforeEach(async () => {
  world = await bankWorld()
  await world.operator.enableGroups()
  endLocks = endLocksBeforeReads(world.testLog)
  await partAccounts(world.testLog.groups[0]!)
  // The first transaction opens the sessions.
  await world.log.transaction((tx) => addOne(tx, 'eur'))
  await endLocks()
})
afterEach(() => world.close())

async function addOne(tx: Transaction, name: string, accounts = [world.ada, world.bob]): Promise<void> {
  for (const account of accounts) tx.put(account, name, ((await tx.get(account, name))?.value ?? 0) + 1)
}

/** Starts transactions whose first runs end at the same moment, after `between`. */
function together(
  callbacks: readonly ((tx: Transaction) => Promise<unknown>)[],
  { between, options = [] }: { between?: () => Promise<unknown>; options?: CallOptions[] } = {},
) {
  const all = Promise.withResolvers<unknown>()
  let runs = 0
  return callbacks.map((callback, i) =>
    world.log.transaction(async (tx) => {
      await callback(tx)
      if (++runs === callbacks.length) all.resolve(between?.())
      await all.promise
    }, options[i]),
  )
}

const addToEach = names.map((name) => (tx: Transaction) => addOne(tx, name))
const valuesOf = (name: string) =>
  Promise.all([world.other.ada, world.other.bob].map(async (account) => (await account.get(name))?.value))
const allValues = async () => (await Promise.all(names.map(valuesOf))).flat()

test('concurrent transactions share one part in each group, and each gets its own write results', async () => {
  const { ada, bob, testLog } = world
  const order = (name: string) => (name === 'b' ? [bob, ada] : [ada, bob])
  const done = await Promise.all(
    together(
      names.map((name) => async (tx) => {
        await tx.get(ada, 'eur')
        await addOne(tx, name, order(name))
      }),
    ),
  )
  expect(testLog.groups.slice(1, 3).map(({ ledger }) => ledger.locks.size)).toEqual([1, 1])
  expect(new Set(done.map(({ id, attempts }) => `${id} ${attempts}`))).toEqual(new Set([`${done[0]!.id} 1`]))
  await endLocks()
  for (const [i, name] of names.entries()) {
    const reads = await Promise.all(order(name).map((account) => account.get(name)))
    expect((await done[i]!.writes()).map(({ position }) => position)).toEqual(reads.map((read) => read!.position))
  }
})

test('transactions that use the same name commit one after the other', async () => {
  const copy = async (tx: Transaction) => {
    tx.put(world.ada, 'copy', (await tx.get(world.bob, 'a'))?.value ?? 0)
    await addOne(tx, 'c')
  }
  const done = await Promise.all(together([addToEach[0]!, addToEach[0]!, addToEach[1]!, copy]))
  expect(new Set(done.map(({ id }) => id)).size).toBe(3)
  expect(await allValues()).toEqual([2, 2, 1, 1, 1, 1])
})

test('after one transaction has a conflict, all of them run again and are applied once', async () => {
  const done = await Promise.all(together(addToEach, { between: () => world.other.bob.put('b', 10) }))
  expect(new Set(done.map(({ id }) => id)).size).toBe(3)
  expect(await allValues()).toEqual([1, 1, 1, 11, 1, 1])
})

test('fewer transactions share a commit after a failure', async () => {
  const between = () => world.other.bob.put('b', 10)
  await Promise.all(together(addToEach, { between }))
  const done = await Promise.all(together(addToEach))
  expect(new Set(done.map(({ id }) => id)).size).toBeGreaterThan(1)
})

test('a rejection that one transaction may have caused does not fail the others', async () => {
  reportVerdict(world.testLog, entryKinds.commandBundle, 'command', ({ group }) => group === world.testLog.groups[2])
  await Promise.all(together(addToEach))
  expect(await allValues()).toEqual([1, 1, 1, 1, 1, 1])
})

test('a false answer fails all transactions that share the commit', async () => {
  reportVerdict(world.testLog, entryKinds.decide, 'notAfter')
  const results = await Promise.allSettled(together(addToEach))
  expect(results).toMatchObject(names.map(() => ({ reason: { code: 'ERR_VERIFY_ANSWER' } })))
  expect(await allValues()).toEqual([1, 1, 1, 1, 1, 1])
})

test.each([
  ['its prepare', entryKinds.commandBundle, 'ERR_ABORTED', undefined],
  ['its commit', entryKinds.decide, 'ERR_OUTCOME_UNKNOWN', 1],
])('a caller who aborts during %s gets an error, and the others commit', async (_, kind, code, value) => {
  const left = new AbortController()
  onNextProposal(world.testLog, kind, (propose) => (left.abort(), propose()))
  const results = await Promise.allSettled(together(addToEach, { options: [{}, { signal: left.signal }] }))
  expect(results).toMatchObject([{ status: 'fulfilled' }, { reason: { code } }, { status: 'fulfilled' }])
  expect(await allValues()).toEqual([1, 1, value, value, 1, 1])
})

test('transactions that do not fit into one bundle commit separately', async () => {
  const many = (prefix: string) => (tx: Transaction) => {
    const options = { subject: null, expiresAt: null }
    for (let i = 0; i < 140; i++) tx.put(i === 0 ? world.ada : world.bob, `${prefix}${i}`, i, options)
    return Promise.resolve()
  }
  const done = await Promise.all(together([many('a'), many('b')]))
  expect(done.map(({ attempts }) => attempts)).toEqual([1, 1])
  expect(done[0]!.id).not.toBe(done[1]!.id)
})
