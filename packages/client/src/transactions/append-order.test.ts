import { CipherlogError } from '@cipherlog/core'
import { entryKinds, suites } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { bankWorld, endLocksBeforeReads, onNextProposal, type BankWorld } from '../fixtures/test-bank.fixture.ts'
import type { Transaction } from './attempt.ts'
import { TwoPhase } from './two-phase.ts'

let world: BankWorld
/** The groups apply their parts only in this call. */
let endLocks: () => Promise<void>
/** Runs before a group answers the search for a second leaf. */
let onSearch: () => Promise<unknown>
let searched: unknown[]

beforeEach(async () => {
  world = await bankWorld(5)
  await world.operator.createNamespace({ name: 'cards', machine: 'kv', suite: suites.hpkeXwing, keyset: world.keyset })
  await world.operator.enableGroups()
  onSearch = endLocks = endLocksBeforeReads(world.testLog)
  const first = world.testLog.groups[0]!
  await first.split(routingKeyOf('orders'))
  await first.record()
  searched = []
  for (const group of world.testLog.groups) {
    const before = group.intercept
    group.intercept = async (call, next) => {
      if (call.method === 'readLeaves') {
        searched.push(call.args[0])
        await onSearch()
      }
      return before(call, next)
    }
  }
})
afterEach(() => world.close())

const statement = ({ log }: Pick<BankWorld, 'log'>) => log.log<string>('audit', { partition: 'ada' })
const open = (currency: string) => (tx: Transaction) => {
  tx.put(world.ada, currency, 0, { subject: null, expiresAt: null })
  tx.append(statement(world), `opened ${currency}`)
}

async function records(): Promise<unknown[]> {
  onSearch = endLocks
  await endLocks()
  return (await statement(world.other).read()).entries.map(({ value }) => value)
}

test('an append of another connection follows a transaction that has returned', async () => {
  await world.log.transaction(open('chf'))
  expect(searched).toMatchObject([{ namespace: 'audit' }])
  await statement(world.other).append('paid')
  expect(await records()).toEqual(['opened chf', 'paid'])
})

test('the order holds if the first answer of the root log is lost', async () => {
  onNextProposal(world.testLog, entryKinds.decide, async (propose) => {
    await propose()
    throw new CipherlogError('ERR_UNAVAILABLE', 'The connection broke.')
  })
  await world.log.transaction(open('chf'))
  await statement(world).append('paid')
  expect(await records()).toEqual(['opened chf', 'paid'])
})

test('in a shared commit, only the transactions with appends wait for their group', async () => {
  const { log, ada } = world
  const issue = (name: string, hasRecord: boolean) => (tx: Transaction) => {
    for (const kv of [ada, log.kv<number>('cards')]) tx.put(kv, name, 1, { subject: null, expiresAt: null })
    if (hasRecord) tx.append(statement(world), name)
  }
  await log.transaction(issue('first', true))
  const gate = Promise.withResolvers<void>()
  onSearch = () => gate.promise.then(endLocks)
  // Transactions share a commit if they pass this check in the same tick.
  const both = Promise.withResolvers<void>()
  const check = vi.spyOn(TwoPhase.prototype, 'checkMayLock').mockImplementation(() => {
    if (check.mock.calls.length === 2) both.resolve()
    return both.promise
  })
  onTestFinished(() => check.mockRestore())
  const gathered = [log.transaction(issue('silent', false)), log.transaction(issue('recorded', true))]
  const paid = gathered[1]!.then(() => statement(world.other).append('paid'))
  const { id } = await gathered[0]!
  await statement(world.other).append('meanwhile')
  gate.resolve()
  await paid
  expect((await gathered[1]!).id).toBe(id)
  expect(await records()).toEqual(['first', 'meanwhile', 'recorded', 'paid'])
})

test.each(['ERR_ABORTED', 'ERR_BAD_REQUEST'])(
  'after the decision, %s is reported as a commit with unconfirmed appends',
  async (code) => {
    const caller = new AbortController()
    onSearch = () => {
      if (code === 'ERR_ABORTED') caller.abort()
      return Promise.reject(new CipherlogError('ERR_BAD_REQUEST', 'No.'))
    }
    await expect(world.log.transaction(open('chf'), { signal: caller.signal })).rejects.toMatchObject({
      code: 'ERR_OUTCOME_UNKNOWN',
      details: { committed: true, transaction: expect.stringMatching(/^[0-9a-f]{32}$/) as string },
      cause: { code },
    })
    expect(await records()).toEqual(['opened chf'])
  },
)
