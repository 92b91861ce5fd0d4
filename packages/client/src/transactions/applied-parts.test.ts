import type { WatchedLeaf } from '@cipherlog/api'
import { CipherlogError } from '@cipherlog/core'
import { afterEach, expect, test } from 'vitest'
import { bankWorld, endLocksBeforeReads, partAccounts, type BankWorld } from '../fixtures/test-bank.fixture.ts'
import type { Call } from '../fixtures/test-log.fixture.ts'
import type { Transaction } from './attempt.ts'
import type { TransactionDone } from './transactions.ts'

let world: BankWorld
afterEach(() => world.close())

const names = Array.from({ length: 12 }, (_, i) => `name-${i}`)

/** One shared commit, in which each transaction writes its name in both groups. */
async function commitTogether(): Promise<{ done: TransactionDone<void>[]; endLocks: () => Promise<void> }> {
  world = await bankWorld()
  await world.operator.enableGroups()
  const endLocks = endLocksBeforeReads(world.testLog)
  await partAccounts(world.testLog.groups[0]!)
  const writeTogether = (own: readonly string[]) => {
    const all = Promise.withResolvers<void>()
    let runs = 0
    const write = async (tx: Transaction, name: string): Promise<void> => {
      for (const account of [world.ada, world.bob])
        tx.put(account, name, ((await tx.get(account, name))?.value ?? 0) + 1)
      if (++runs === own.length) all.resolve()
      await all.promise
    }
    return Promise.all(own.map((name) => world.log.transaction((tx) => write(tx, name))))
  }
  // The first transaction opens the sessions.
  await writeTogether(['eur'])
  await endLocks()
  const done = await writeTogether(names)
  expect(new Set(done.map(({ id }) => id)).size).toBe(1)
  return { done, endLocks }
}

/** Passes the calls of some methods through `around`. @returns those calls. */
function intercept(methods: readonly string[], around = (next: () => Promise<unknown>) => next()): Call[] {
  const calls: Call[] = []
  // The root log sees the unary calls of all groups, and each group sees its own streams.
  for (const log of new Set([world.testLog, ...world.testLog.groups])) {
    const before = log.intercept
    log.intercept = (call, next) => {
      if (!methods.includes(call.method)) return before(call, next)
      calls.push(call)
      return around(() => before(call, next))
    }
  }
  return calls
}

const positionsOf = (results: readonly { position: string }[]) => results.map(({ position }) => position)
const storedPositions = async (name: string) =>
  positionsOf(await Promise.all([world.other.ada, world.other.bob].map(async (account) => (await account.get(name))!)))

test('the transactions of a shared commit find their positions with one stream and one proof in each group', async () => {
  const { done, endLocks } = await commitTogether()
  await endLocks()
  const [streams, proofs] = [intercept(['readLeaves']), intercept(['receipt'])]
  const results = await Promise.all(done.map((each) => each.writes()))
  await done[0]!.writes()
  expect([streams.length, proofs.length]).toEqual([2, 2])
  for (const [i, name] of names.entries()) expect(positionsOf(results[i]!)).toEqual(await storedPositions(name))
})

test.each([
  ['aborts', 'ERR_ABORTED'],
  ['times out', 'ERR_TIMEOUT'],
])('if the caller that began the search %s, the search continues for the others', async (_, code) => {
  const { done, endLocks } = await commitTogether()
  await endLocks()
  const gate = Promise.withResolvers<void>()
  const streams = intercept(['readLeaves'], (next) => gate.promise.then(next))
  const left = new AbortController()
  const first = done[0]!.writes(code === 'ERR_ABORTED' ? { signal: left.signal } : { timeoutMs: 1 })
  const hasLeft = expect(first).rejects.toMatchObject({ code })
  const second = done[1]!.writes()
  while (streams.length < 2) await new Promise(setImmediate)
  left.abort()
  await hasLeft
  gate.resolve()
  expect(positionsOf(await second)).toEqual(await storedPositions(names[1]!))
})

test('a search that has failed is not kept for later callers', async () => {
  const { done, endLocks } = await commitTogether()
  await endLocks()
  let isRefusing = true
  intercept(['readLeaves'], (next) =>
    isRefusing ? Promise.reject(new CipherlogError('ERR_BAD_REQUEST', 'No.')) : next(),
  )
  await expect(done[0]!.writes()).rejects.toMatchObject({ code: 'ERR_BAD_REQUEST' })
  isRefusing = false
  for (const i of [5, 0]) expect(positionsOf(await done[i]!.writes())).toEqual(await storedPositions(names[i]!))
})

test('replicas that name a wrong leaf give no caller a position', async () => {
  const { done, endLocks } = await commitTogether()
  await endLocks()
  intercept(['watched'], async (next) => {
    const leaf = (await next()) as WatchedLeaf
    return { ...leaf, leaf: leaf.leaf - 1 }
  })
  const results = await Promise.allSettled(done.map((each) => each.writes()))
  expect(results).toMatchObject(
    names.map(() => ({ reason: { code: expect.stringMatching(/^ERR_(VERIFY|DECODE)/) as string } })),
  )
})

test('if the trust policy requires a witness, the signatures of a group give no caller a position', async () => {
  const { done, endLocks } = await commitTogether()
  await endLocks()
  // The test log has no witness, so the policy can demand one only after the commit.
  for (const policy of [world.log.trustPolicy, world.log.view.current.policy.trustPolicy])
    Object.assign(policy, { witnessesRequired: 1 })
  const results = await Promise.allSettled(done.map((each) => each.writes()))
  expect(results).toMatchObject(names.map(() => ({ reason: { message: expect.stringMatching(/witness/) as string } })))
})
