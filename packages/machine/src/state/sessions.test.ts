import { describe, expect, test } from 'vitest'
import { createdAt, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { contentsOf, LedgerDriver, type Outcome } from '../fixtures/ledger-driver.fixture.ts'
import type { Proposal } from './entry.ts'

const cluster = await FixtureCluster.build()

async function started() {
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  return { driver, alice }
}

const codeOf = (outcome: Outcome): string => (outcome.outcome === 'refused' ? outcome.error.code : outcome.outcome)

/** The answer to a proposal that is already on the log. Asserts that nothing changed. */
async function duplicateOf(driver: LedgerDriver, proposal: Proposal) {
  const [before, size] = [await contentsOf(driver.state), driver.ledger.treeSize]
  const outcome = await driver.commit(proposal)
  expect(outcome.outcome).toBe('duplicate')
  expect(driver.ledger.treeSize).toBe(size)
  expect(await contentsOf(driver.state)).toBe(before)
  return outcome.outcome === 'duplicate' ? outcome.answer : undefined
}

describe('a session', () => {
  test('starts with its opening at sequence 0, and its bundles continue from 1', async () => {
    const { driver, alice } = await started()
    await driver.apply(alice.open())
    const envelope = alice.envelope()
    await driver.apply(alice.bundle([envelope]))
    expect(alice.nextSequence).toBe(2)
    const three = alice.bundle(['a', 'b', 'c'].map((name) => alice.put(name, envelope.id)))
    await driver.apply(three)
    expect(driver.ledger.reads.sessions(alice.id)).toEqual({ highWaterMark: 1, open: [{ number: 1, lastSequence: 4 }] })
  })

  test('gives a resent bundle or opening its first answer, without a new leaf', async () => {
    const { driver, alice } = await started()
    const opening = alice.open()
    const first = await driver.commit(opening)
    const openingAnswer = await duplicateOf(driver, opening)
    expect(openingAnswer).toMatchObject({ verdicts: [0] })
    expect(first).toMatchObject({ leaf: { leafIndex: openingAnswer!.leaf, digest: openingAnswer!.digest } })

    const bundle = alice.bundle([alice.put('a', opaque('no envelope', 32)), alice.add('total')])
    const applied = await driver.commit(bundle)
    const answer = await duplicateOf(driver, bundle)
    expect(answer).toMatchObject({ verdicts: [5, 0] })
    expect(applied).toMatchObject({ leaf: { leafIndex: answer!.leaf, digest: answer!.digest } })

    // This holds across batches and restarts too. Bytes are recognised, and not their place in the log.
    await driver.mark()
    await driver.reopen()
    driver.now += 86_400_000
    expect(await duplicateOf(driver, bundle)).toEqual(answer)
  })

  test('uses up the sequences of a rejected bundle', async () => {
    const { driver, alice } = await started()
    await driver.apply(alice.open())
    const rejected = alice.bundle([alice.put('a', undefined), alice.put('b', undefined)])
    expect(await driver.apply(rejected)).toEqual([64, 64])
    expect(codeOf(await driver.commit(alice.bundle([alice.add('total')], { firstSequence: 1 })))).toBe(
      'ERR_SEQUENCE_CONFLICT',
    )
    expect(await driver.apply(alice.bundle([alice.add('total')], { firstSequence: 3 }))).toEqual([0])
  })

  test('refuses a gap, a conflict, and sequences before or inside its last bundle', async () => {
    const { driver, alice } = await started()
    await driver.apply(alice.open())
    await driver.apply(alice.bundle([alice.add('x')]))
    await driver.apply(alice.bundle([alice.add('x'), alice.add('x'), alice.add('x')]))
    const at = async (firstSequence: number) =>
      codeOf(await driver.commit(alice.bundle([alice.add('y')], { firstSequence })))
    expect(await at(1)).toBe('ERR_SEQUENCE_PAST')
    expect(await at(2)).toBe('ERR_SEQUENCE_CONFLICT')
    expect(await at(3)).toBe('ERR_SEQUENCE_PAST')
    expect(await at(4)).toBe('ERR_SEQUENCE_PAST')
    expect(await at(6)).toBe('ERR_SEQUENCE_GAP')
    expect(await at(Number.MAX_SAFE_INTEGER)).toBe('ERR_SEQUENCE_GAP')
    expect(await at(5)).toBe('applied')
  })

  test('refuses a bundle older than its last one, even if the same bytes were applied earlier', async () => {
    const { driver, alice } = await started()
    await driver.apply(alice.open())
    const first = alice.bundle([alice.add('x')])
    await driver.apply(first)
    await driver.apply(alice.bundle([alice.add('x')]))
    expect(codeOf(await driver.commit(first))).toBe('ERR_SEQUENCE_PAST')
  })

  test('belongs to one client, so the bundle of another client cannot continue it', async () => {
    const { driver, alice } = await started()
    await driver.apply(alice.open())
    const bob = new Writer(cluster, 'bob')
    bob.session = 1
    expect(codeOf(await driver.commit(bob.bundle([bob.add('x')])))).toBe('ERR_SESSION_UNKNOWN')
  })
})

describe('an opening', () => {
  test('accepts only a session number above the high-water mark', async () => {
    const { driver, alice } = await started()
    expect(await driver.apply(alice.open({ number: 5 }))).toEqual([0])
    expect(await driver.apply(alice.open({ number: 1000 }))).toEqual([0])
    expect(codeOf(await driver.commit(alice.open({ number: 6 })))).toBe('ERR_SESSION_EXPIRED')
    expect(await driver.apply(alice.open({ number: 1001 }))).toEqual([0])
    expect(driver.ledger.reads.sessions(alice.id).highWaterMark).toBe(1001)
  })

  test('is refused if other bytes have used its number, or if it is resent after a bundle has followed', async () => {
    const { driver, alice } = await started()
    const opening = alice.open()
    await driver.apply(opening)
    const other = new Writer(cluster).open({ notAfter: createdAt + 1 })
    const used = { error: { code: 'ERR_SESSION_EXPIRED', details: { session: 1, highWaterMark: 1 } } }
    expect(await driver.commit(other)).toMatchObject(used)
    await driver.apply(alice.bundle([alice.add('x')]))
    expect(await driver.commit(other)).toMatchObject(used)
    expect(await driver.commit(opening)).toMatchObject(used)
  })

  test('that was rejected opens no session, so its resend and its bundles fail with ERR_SESSION_EXPIRED', async () => {
    const { driver, alice } = await started()
    const rejected = alice.open({ seen: { treeSize: 2, rootHash: opaque('another', 32) } })
    expect(await driver.apply(rejected)).toEqual([6])
    expect(codeOf(await driver.commit(rejected))).toBe('ERR_SESSION_EXPIRED')
    expect(codeOf(await driver.commit(alice.bundle([alice.add('x')])))).toBe('ERR_SESSION_EXPIRED')
  })

  test('exceeding sessionsPerClientMax evicts the least recently used session, not the first one opened', async () => {
    const { driver, alice } = await started()
    const openings = [1, 2, 3].map((number) => alice.open({ number }))
    for (const opening of openings) await driver.apply(opening)
    alice.session = 1
    alice.nextSequence = 1
    await driver.apply(alice.bundle([alice.add('x')]))
    const lastOfOne = alice.bundle([alice.add('x')])
    await driver.apply(lastOfOne)
    const bob = new Writer(cluster, 'bob')
    await driver.apply(bob.open())

    await driver.apply(alice.open({ number: 4 }))
    expect(driver.ledger.reads.sessions(alice.id).open.map(({ number }) => number)).toEqual([1, 3, 4])
    // The session was evicted: neither its bundles nor its opening are accepted. The highest number stays.
    const inTwo = alice.bundle([alice.add('x')], { session: 2, firstSequence: 1 })
    expect(codeOf(await driver.commit(inTwo))).toBe('ERR_SESSION_EXPIRED')
    expect(codeOf(await driver.commit(openings[1]!))).toBe('ERR_SESSION_EXPIRED')

    await driver.apply(alice.open({ number: 5 }))
    expect(driver.ledger.reads.sessions(alice.id).open.map(({ number }) => number)).toEqual([1, 4, 5])
    // A replay of bytes that were applied once is refused after eviction and never applied again.
    await driver.apply(alice.open({ number: 6 }))
    expect(driver.ledger.reads.sessions(alice.id).open.map(({ number }) => number)).toEqual([4, 5, 6])
    expect(codeOf(await driver.commit(lastOfOne))).toBe('ERR_SESSION_EXPIRED')
    expect(driver.ledger.reads.sessions(bob.id)).toEqual({ highWaterMark: 1, open: [{ number: 1, lastSequence: 0 }] })
  })

  test('persists the high-water mark, so a lower number is refused after a restart', async () => {
    const { driver, alice } = await started()
    await driver.apply(alice.open({ number: 9 }))
    await driver.mark()
    await driver.reopen()
    expect(codeOf(await driver.commit(alice.open({ number: 8 })))).toBe('ERR_SESSION_EXPIRED')
    expect(driver.ledger.reads.sessions(new Writer(cluster, 'nobody').id)).toEqual({ highWaterMark: 0, open: [] })
  })
})
