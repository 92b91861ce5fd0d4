import { ProposalOutcomeUnknownError, RefusedError } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import {
  bankWorld,
  endLocksBeforeReads,
  onNextProposal,
  partAccounts,
  reportVerdict,
  transfer,
  type BankWorld,
} from '../../../../packages/client/src/fixtures/test-bank.fixture.ts'
import type { TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import type { Kv } from '../../../../packages/client/src/values/kv.ts'

let world: BankWorld
let testLog: TestLog
let log: Cipherlog
let ada: Kv<number>
let bob: Kv<number>
let endLocks: () => Promise<void>
beforeEach(async () => {
  world = await bankWorld(5, { isHasty: true })
  ;({ testLog, log, ada, bob } = world)
  await world.operator.enableGroups()
  endLocks = endLocksBeforeReads(testLog)
})
afterEach(() => world.close())

/** A transfer of 10, during whose first run `between` happens after the reads. */
function transferAround(between: () => unknown = () => undefined) {
  let runs = 0
  return log.transaction(async (tx) => {
    await transfer(tx, ada, bob, 10)
    if (++runs === 1) await between()
  })
}

/** Makes a key event. The operator waits until the groups have synced it, which they do after `meanwhile`. */
async function keyEvent<T>(submit: () => Promise<unknown>, meanwhile?: () => Promise<T>): Promise<T | undefined> {
  const { number } = testLog.ledger.registry.head
  const submitted = submit()
  await expect.poll(() => testLog.ledger.registry.head.number).toBeGreaterThan(number)
  const result = await meanwhile?.()
  await endLocks()
  for (const group of testLog.groups.slice(1)) await group.follow()
  await submitted
  return result
}

const lockCounts = () => testLog.groups.slice(1, 3).map(({ ledger }) => ledger.locks.size)

test('a transaction commits in both groups if a split separates its names after its reads', async () => {
  const done = await transferAround(() => partAccounts(testLog.groups[0]!))
  expect(done).toMatchObject({ attempts: 2, id: expect.stringMatching(/^[0-9a-f]{32}$/) as string })
  expect(await world.balances()).toEqual([90, 110])
})

describe('across two groups', () => {
  beforeEach(() => partAccounts(testLog.groups[0]!))

  test('a transaction returns once it is decided, and each write appears once, with its position and id', async () => {
    const done = await log.transaction(async (tx) => {
      await tx.get(bob, 'rate')
      await transfer(tx, ada, bob, 10)
    })
    expect(lockCounts()).toEqual([1, 1])
    await endLocks()
    const writes = await done.writes()
    expect(writes.map(({ position }) => position)).toEqual([
      (await ada.get('eur'))!.position,
      (await bob.get('eur'))!.position,
    ])
    expect((await writes[1]!.receipt()).position).toBe(writes[1]!.position)
    const { entries } = await log.read({ namespace: 'savings' })
    expect(entries.map(({ value, verdictName, transaction }) => [value, verdictName, transaction])).toEqual([
      [100, 'applied', undefined],
      [110, 'applied', done.id],
    ])
  })

  test('the positions of writes are found after their groups have merged', async () => {
    const done = await transferAround()
    await endLocks()
    await testLog.groups[1]!.merge(testLog.groups[2]!)
    await testLog.groups[1]!.record()
    const { position } = (await bob.get('eur'))!
    expect((await done.writes())[1]!.position).toBe(position)
  })

  test.each([
    ['changed', 'eur', 5],
    ['new', 'usd', 5],
    ['deleted', 'eur', undefined],
  ])('a client reads a %s name of its own commit before the group has applied it', async (_, name, value) => {
    await log.transaction((tx) => {
      tx.put(ada, 'eur', 0)
      if (value === undefined) tx.delete(bob, name)
      else tx.put(bob, name, value)
    })
    expect((await bob.get(name, { linearizable: false }))?.value).toBe(value)
  })

  test('a conflict in one group aborts the part in the other, whose locks then end', async () => {
    const done = await transferAround(() => world.other.bob.put('eur', 0))
    expect(done.attempts).toBeGreaterThan(1)
    expect(await world.balances()).toEqual([90, 10])
  })

  test('nothing commits if a leader falsely claims to have prepared its part', async () => {
    await transferAround()
    const lying = transferAround(async () => {
      await world.other.bob.put('eur', 0)
      reportVerdict(testLog, entryKinds.commandBundle, 'prepared', ({ group }) => group === testLog.groups[2])
    })
    await expect(lying).rejects.toMatchObject({ code: 'ERR_VERIFY_ANSWER' })
    expect(await world.balances()).toEqual([90, 0])
  })

  test('a transaction does not run twice if the root leader reports an abort for its commit', async () => {
    reportVerdict(testLog, entryKinds.decide, 'notAfter')
    await expect(transferAround()).rejects.toMatchObject({ code: 'ERR_VERIFY_ANSWER' })
    expect(await world.balances()).toEqual([90, 110])
  })

  test('a refused commit is retried only if the root log records an abort for it', async () => {
    const refusal = new RefusedError('ERR_DECISION', 'Refused.')
    onNextProposal(testLog, entryKinds.decide, () => Promise.reject(refusal))
    expect((await transferAround()).attempts).toBeGreaterThan(1)
    onNextProposal(testLog, entryKinds.decide, (propose) => propose().then(() => Promise.reject(refusal)))
    await expect(transferAround()).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
    expect(await world.balances()).toEqual([80, 120])
  })

  test('a commit whose answer is lost is sent again, and applied once', async () => {
    const lost = () => Promise.reject(new ProposalOutcomeUnknownError())
    onNextProposal(testLog, entryKinds.decide, (propose) => propose().then(lost))
    expect((await transferAround()).attempts).toBe(1)
    expect(await world.balances()).toEqual([90, 110])
  })

  test('a caller that aborts learns whether the commit was sent', async () => {
    await transferAround()
    const leaveAt = (kind: number) => {
      const left = new AbortController()
      onNextProposal(testLog, kind, (propose) => (left.abort(), propose()))
      return log.transaction((tx) => transfer(tx, ada, bob, 10), { signal: left.signal })
    }
    await expect(leaveAt(entryKinds.decide)).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
    await expect.poll(() => world.balances()).toEqual([80, 120])
    await expect(leaveAt(entryKinds.commandBundle)).rejects.toMatchObject({ code: 'ERR_ABORTED' })
    expect(await world.balances()).toEqual([80, 120])
  })

  test('a transaction runs again if a key event comes between its prepares and its commit', async () => {
    onNextProposal(testLog, entryKinds.decide, async (propose) => {
      return (await keyEvent(() => world.operator.setRetention('audit', 1_000), propose))!
    })
    expect((await transferAround()).attempts).toBe(2)
    expect(await world.balances()).toEqual([90, 110])
  })

  test.each([-8_000, 8_000])(
    'a client whose clock is off by %i ms takes its deadlines from the logs',
    async (offMs) => {
      const { clock } = testLog
      const wrong = await world.connect({
        clock: { now: () => clock.now() + offMs, monotonic: () => clock.monotonic() },
      })
      const [from, to] = [wrong.kv<number>('orders', { partition: 'ada' }), wrong.kv<number>('savings')]
      const attempts = async () => (await wrong.transaction((tx) => transfer(tx, from, to, 10))).attempts
      expect(await attempts()).toBeGreaterThan(1)
      expect(await attempts()).toBe(1)
      await wrong.close()
    },
  )

  test('a client without the grant transact is told so, and can still commit in one group', async () => {
    const operations = everything.operations.filter((name) => name !== 'transact')
    await keyEvent(() => world.operator.setGrants(world.identity.client, [{ ...everything, operations }]))
    await log.view.refresh()
    await expect(transferAround()).rejects.toMatchObject({
      code: 'ERR_POLICY_GRANT',
      details: { operation: 'transact' },
    })
    await log.transaction(async (tx) => tx.put(bob, 'copy', (await tx.get(bob, 'eur'))!.value))
  })

  describe('a plain write that meets a lock', () => {
    beforeEach(async () => {
      await bob.put('other', 0)
      await transferAround()
    })

    test('is applied after the transaction and before later writes of its name, and delays no other name', async () => {
      const later = new Array<Promise<unknown>>()
      // The locks end just after the first write was rejected, so the second one would pass.
      onNextProposal(testLog, entryKinds.commandBundle, async (propose) => {
        const answer = await propose()
        later.push(bob.put('eur', 2))
        await endLocks()
        return answer
      })
      await bob.put('eur', 1)
      await Promise.all(later)
      expect(await world.balances()).toEqual([90, 2])

      await transferAround()
      const locked = bob.put('eur', 3, { subject: 'bob' })
      await bob.put('other', 1)
      await bob.put('other', 2)
      expect(lockCounts()).toEqual([1, 1])
      await endLocks()
      await locked
      expect(await world.balances()).toEqual([80, 3])
    })

    test('moves on to the successor of its group', async () => {
      onNextProposal(testLog, entryKinds.commandBundle, async (propose) => {
        const answer = await propose()
        await endLocks()
        await testLog.groups[1]!.merge(testLog.groups[2]!)
        await testLog.groups[1]!.record()
        return answer
      })
      await Promise.all([bob.put('eur', 1), bob.put('eur', 2)])
      expect(await world.balances()).toEqual([90, 2])
    })

    test('is not applied twice if the leader falsely reports a lock', async () => {
      reportVerdict(testLog, entryKinds.commandBundle, 'locked')
      await expect(bob.put('other', 1)).rejects.toMatchObject({ code: 'ERR_VERIFY_ANSWER' })
      const { entries } = await log.read({ namespace: 'savings' })
      expect(entries.filter(({ value }) => value === 1)).toHaveLength(1)
    })

    test('is rejected once it has waited as long as a write is retried', async () => {
      onNextProposal(testLog, entryKinds.commandBundle, async (propose) => {
        onNextProposal(testLog, entryKinds.commandBundle, (again) => ((testLog.clock.time += 2_001), again()))
        return propose()
      })
      await expect(bob.put('eur', 1)).rejects.toMatchObject({ code: 'ERR_REJECTED_LOCKED' })
    })
  })
})
