import { decode } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafKinds, leafRecord, verdicts } from '@cipherlog/format'
import { beforeEach, describe, expect, test } from 'vitest'
import { createdAt, hourMs, keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { contentsOf, copyOf, firstDifference, LedgerDriver, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'
import type { Proposal } from './entry.ts'
import { firstGroup, noteOf, wordOf } from '../fixtures/groups.fixture.ts'
import { handOverProposal } from '../plan/order-answer.ts'
import { orderProposal } from '../plan/order.ts'
import { registryProposal } from '../plan/root-sync.ts'

describe('an entry that operators have quarantined', () => {
  let cluster: FixtureCluster
  let driver: LedgerDriver
  let alice: Writer
  let envelope: Uint8Array
  beforeEach(async () => {
    cluster = await FixtureCluster.build()
    driver = await LedgerDriver.start(cluster)
    alice = new Writer(cluster)
    await driver.apply(alice.open())
    const command = alice.envelope()
    envelope = command.id
    await driver.apply(alice.bundle([command]))
    await driver.mark()
  })

  const nameOf = (proposal: Proposal, index = driver.nextIndex) => ({ index, digest: sha256(proposal.signed) })
  /** The quarantine of the next entry. It follows that entry at once, and the ledger knows it beforehand. */
  function setAside(proposal: Proposal): Proposal {
    const quarantine = cluster.quarantine(nameOf(proposal))
    expect(driver.ledger.lookAhead(quarantine.signed, driver.nextIndex + 1)).toEqual(nameOf(proposal))
    return quarantine
  }
  const codeAt = async (proposal: Proposal): Promise<string | undefined> => {
    const outcome = await driver.commit(proposal)
    return outcome.outcome === 'refused' ? outcome.error.code : undefined
  }

  test('is rejected as a whole with a leaf, changes only its session, and a retry gets the same answer', async () => {
    const bundle = alice.bundle([alice.put('a', envelope), alice.add('total')])
    const quarantine = setAside(bundle)
    const before = await contentsOf(driver.state)
    expect(await driver.apply(bundle)).toEqual([verdicts.quarantined, verdicts.quarantined])
    const differing = (await contentsOf(driver.state)).split('\n').filter((line) => !before.includes(line))
    // The session's last bundle, and the record of the quarantine.
    expect(differing.map((line) => line.slice(0, 2))).toEqual(['73', '75'])
    expect(driver.ledger.reads.value('orders', alice.put('a', envelope).head.key!)).toBeUndefined()
    expect(await driver.commit(bundle)).toMatchObject({ outcome: 'duplicate', answer: { verdicts: [12, 12] } })
    await driver.drive({ kind: 33, logTime: driver.now })
    expect(await driver.commit(quarantine)).toMatchObject({ outcome: 'applied', leaf: { kind: leafKinds.quarantine } })
    expect(await driver.apply(alice.bundle([alice.put('b', envelope)]))).toEqual([verdicts.applied])
  })

  test('opens no session if it is a session opening, and must be signed again if it is a key event', async () => {
    const opening = alice.open()
    setAside(opening)
    expect(await driver.apply(opening)).toEqual([verdicts.quarantined])
    expect(driver.ledger.reads.sessions(alice.id)).toMatchObject({ highWaterMark: 2, open: [{ number: 1 }] })

    const { head } = driver.ledger.registry
    const event = keyEvent(cluster.event(cluster.addClient('zoe', []), { keep: false }))
    setAside(event)
    await driver.apply(event)
    expect(decode(leafRecord, driver.leaves.at(-1)!.record)).toMatchObject({ kind: 1, verdicts: [12] })
    expect(driver.ledger.registry.head).toEqual(head)
    await driver.apply(keyEvent(cluster.event(cluster.addClient('zac', []))))
    expect(driver.ledger.registry.head.number).toBe(head.number + 1)
  })

  test('gives the same records after a restart, for an auditor, and on a fresh replica', async () => {
    const bundle = alice.bundle([alice.put('a', envelope)])
    const quarantine = setAside(bundle)
    await driver.apply(bundle)
    await driver.mark()
    await driver.apply(alice.bundle([alice.put('b', envelope)]))
    await driver.apply(quarantine)
    await driver.mark()
    const records = driver.leaves.map(({ record }) => record)
    const state = await contentsOf(driver.state)
    expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
    await driver.reopen()
    expect(await driver.commit(quarantine)).toMatchObject({ outcome: 'duplicate', answer: { verdicts: [] } })
    driver.entries.pop()
    const fresh = await LedgerDriver.fromGenesis(cluster)
    driver.entries.forEach(({ proposal }, i) => {
      if (proposal?.kind === 4) fresh.ledger.lookAhead(proposal.signed, i + 1)
    })
    for (const entry of driver.entries) await fresh.drive(entry)
    expect(
      firstDifference(
        fresh.leaves.map(({ record }) => record),
        records,
      ),
    ).toBeUndefined()
    expect(await contentsOf(fresh.state)).toBe(state)
  })

  test('gives the same records for an auditor and a replica that catches up, after the operators have changed', async () => {
    const early = await copyOf(driver.state)
    await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 3 })))
    for (const threshold of [1, 2]) {
      const operators = { ...driver.ledger.registry.operators, threshold }
      await driver.apply(keyEvent(cluster.event({ type: 'setOperators', operators, possessions: [] })))
      await driver.mark()
    }
    const bundle = alice.bundle([alice.put('a', envelope)])
    const quarantine = setAside(bundle)
    expect(await driver.apply(bundle)).toEqual([verdicts.quarantined])
    await driver.apply(quarantine)
    await driver.mark()
    const records = () => driver.leaves.map(({ record }) => record)
    const expected = records()
    expect(firstDifference(await replayLeaves(driver.leaves), expected)).toBeUndefined()
    await driver.reopen(early)
    expect(firstDifference(records(), expected)).toBeUndefined()
  })

  test('that would be refused anyway leaves no leaf, and its quarantine has no effect', async () => {
    const bundle = alice.bundle([alice.put('a', envelope)], { firstSequence: 7 })
    const quarantine = setAside(bundle)
    expect(await codeAt(bundle)).toBe('ERR_SEQUENCE_GAP')
    expect(await codeAt(quarantine)).toBe('ERR_QUARANTINE_ENTRY')
  })

  const raiseRules = (rulesVersion: number) => driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion })))
  async function expectSameForAuditor(): Promise<void> {
    await driver.mark()
    const records = driver.leaves.map(({ record }) => record)
    expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
  }

  test('that left no leaf does not stop a replica that restarts before the quarantine, under rules 5', async () => {
    await raiseRules(5)
    const bundle = alice.bundle([alice.put('a', envelope)], { firstSequence: 7 })
    const quarantine = setAside(bundle)
    expect(await codeAt(bundle)).toBe('ERR_SEQUENCE_GAP')
    await driver.apply(new Writer(cluster, 'bob').open())
    await driver.mark()
    await driver.reopen()
    expect(driver.ledger.lookAhead(quarantine.signed, driver.nextIndex)).toBeUndefined()
    expect(await codeAt(quarantine)).toBe('ERR_QUARANTINE_ENTRY')
    await expectSameForAuditor()
  })

  test.each([0, 1])(
    'keeps its quarantine if the operators change in between, after %i earlier changes',
    async (changes) => {
      const changeOperators = () => {
        const { operators } = driver.ledger.registry
        return driver.apply(
          keyEvent(
            cluster.event({
              type: 'setOperators',
              operators: { ...operators, threshold: changes + 1 },
              possessions: [],
            }),
          ),
        )
      }
      await raiseRules(5)
      if (changes > 0) await changeOperators()
      await driver.mark()
      const bundle = alice.bundle([alice.put('a', envelope)])
      const entry = nameOf(bundle)
      const forged = cluster.quarantine(entry, { signers: [0] })
      const ofAnother = cluster.quarantine({ ...entry, index: entry.index - 1 })
      const quarantine = setAside(bundle)
      expect(await driver.apply(bundle)).toEqual([verdicts.quarantined])
      await changeOperators()
      await driver.mark()
      await driver.reopen()
      expect([await codeAt(forged), await codeAt(ofAnother)]).toEqual([
        'ERR_REGISTRY_SIGNATURES',
        'ERR_REGISTRY_OPERATOR_SET',
      ])
      expect(await driver.commit(quarantine)).toMatchObject({
        outcome: 'applied',
        leaf: { kind: leafKinds.quarantine },
      })
      await expectSameForAuditor()
    },
  )

  test('stops a ledger that had already applied it, whenever the ledger learns of the quarantine', async () => {
    const bundle = alice.bundle([alice.put('a', envelope)])
    const index = driver.nextIndex
    await driver.apply(bundle)
    const quarantine = cluster.quarantine(nameOf(bundle, index))
    // The entry was applied after the last batch record. A leader may still append the quarantine, because its restart
    // goes back to before the entry.
    expect(driver.ledger.plan(quarantine)).toMatchObject({ outcome: 'accepted' })
    expect(() => driver.ledger.lookAhead(quarantine.signed, driver.nextIndex)).toThrow(
      expect.objectContaining({ code: 'ERR_QUARANTINE_APPLIED' }),
    )
    await driver.mark()
    expect(driver.ledger.plan(quarantine)).toMatchObject({ error: { code: 'ERR_QUARANTINE_APPLIED' } })
    await expect(driver.commit(quarantine)).rejects.toMatchObject({ code: 'ERR_QUARANTINE_APPLIED' })
  })

  test('must be named exactly, in a later entry signed by k operators of this log', async () => {
    const bundle = alice.bundle([alice.put('a', envelope)])
    const entry = nameOf(bundle)
    const at = driver.nextIndex + 1
    const ahead = (proposal: Proposal, index = at) => driver.ledger.lookAhead(proposal.signed, index)
    const bad: [Proposal, string][] = [
      [cluster.quarantine(entry, { signers: [0] }), 'ERR_REGISTRY_SIGNATURES'],
      [cluster.quarantine(entry, { signers: [0, 0] }), 'ERR_REGISTRY_SIGNATURES'],
      [cluster.quarantine(entry, { cluster: new Uint8Array(32) }), 'ERR_OTHER_CLUSTER'],
      [cluster.quarantine(entry, { group: new Uint8Array(16).fill(1) }), 'ERR_OTHER_GROUP'],
      [cluster.quarantine(entry, { generation: 1 }), 'ERR_OTHER_GROUP'],
      [{ ...cluster.quarantine(entry), signed: entry.digest }, 'ERR_DECODE_TYPE'],
    ]
    for (const [proposal] of bad) expect(ahead(proposal)).toBeUndefined()
    expect(ahead(cluster.quarantine(entry), entry.index)).toBeUndefined()
    expect(ahead(cluster.quarantine({ ...entry, digest: sha256(entry.digest) }))).toMatchObject({ index: entry.index })
    expect(await driver.apply(bundle)).toEqual([verdicts.applied])
    for (const [proposal, code] of bad) expect(await codeAt(proposal)).toBe(code)
    expect(await codeAt(cluster.quarantine({ ...entry, digest: sha256(entry.digest) }))).toBe('ERR_QUARANTINE_ENTRY')
    expect(await codeAt(cluster.quarantine({ ...entry, index: driver.nextIndex }))).toBe('ERR_QUARANTINE_ENTRY')
    expect(await codeAt({ ...cluster.quarantine(entry), body: entry.digest })).toBe('ERR_DECODE_BODY')
  })
})

describe('a plan for admission', () => {
  test('lists the proofs of commands whose grant or key version may still arrive, and refuses proofs that cannot be checked', async () => {
    const cluster = await FixtureCluster.build()
    const driver = await LedgerDriver.start(cluster)
    const grants = [{ namespaces: 'orders', operations: ['put'] }]
    await driver.apply(keyEvent(cluster.event(cluster.addClient('zoe', grants))))
    const zoe = new Writer(cluster, 'zoe')
    await driver.apply(zoe.open())
    const ungranted = zoe.bundle([zoe.add('total')])
    const plan = driver.ledger.plan(ungranted)
    if (plan.outcome !== 'accepted') throw new Error(plan.outcome)
    expect(plan.proofs).toEqual([])
    expect(plan.admission).toMatchObject({ proofsOfRejected: [{ command: 0 }], inadmissible: undefined, costMs: 5.3 })
    // This check is needed once the client has the grant.
    const { proofsOfRejected } = plan.admission
    await driver.apply(
      keyEvent(
        cluster.event({ type: 'setGrants', client: zoe.id, grants: [{ namespaces: 'revenue', operations: ['add'] }] }),
      ),
    )
    expect(driver.ledger.plan(ungranted)).toMatchObject({ proofs: proofsOfRejected })
    // The leaf is made without the proof.
    const bad = zoe.bundle([zoe.add('total', new Uint8Array(128))], { firstSequence: 1 })
    expect(driver.ledger.plan(bad)).toMatchObject({ admission: { inadmissible: { command: 0 } } })

    const nextEpoch = zoe.bundle([zoe.add('total', undefined, undefined, { keyEpoch: 2 })], { firstSequence: 1 })
    expect(driver.ledger.plan(nextEpoch)).toMatchObject({
      admission: { inadmissible: { command: 0, error: { code: 'ERR_PROOF_UNCHECKED' } } },
    })
    const other = zoe.bundle([zoe.add('total', undefined, undefined, { namespace: 'elsewhere' })], { firstSequence: 1 })
    expect(driver.ledger.plan(other)).toMatchObject({ admission: { proofsOfRejected: [], inadmissible: undefined } })
    const stamp = { logIndex: driver.nextIndex, logTime: createdAt + hourMs }
    expect(driver.ledger.plan(nextEpoch, stamp)).toMatchObject({
      outcome: 'accepted',
      admission: { proofsOfRejected: [] },
    })
  })
})

describe.each(['order', 'registry', 'handOver'] as const)('a quarantine of an entry of kind %s', (kind) => {
  let cluster: FixtureCluster
  let driver: LedgerDriver
  let proposal: Proposal
  beforeEach(async () => {
    const { root, group, ...parts } = await firstGroup()
    ;({ cluster } = parts)
    const { group: id } = group.ledger
    const order = orderProposal({
      version: 1,
      number: 1,
      group: id,
      change: { type: 'split', at: Uint8Array.of(0x70) },
    })
    driver = kind === 'order' ? root : group
    proposal = order
    if (kind === 'order') return
    await root.apply(order)
    await root.mark()
    proposal = registryProposal(wordOf(root, id), [])
    if (kind === 'registry') return
    await group.apply(proposal)
    proposal = handOverProposal({ version: 1, order: 1, accepted: false })
  })

  test.each(['before', 'after'])('has no effect on a ledger that learns of it %s the entry', async (moment) => {
    const index = driver.nextIndex
    const { group, generation } = driver.ledger
    const quarantine = cluster.quarantine({ index, digest: sha256(proposal.signed) }, { group, generation })
    const lookAhead = () => driver.ledger.lookAhead(quarantine.signed, index + 2)
    if (moment === 'before') lookAhead()
    await driver.apply(proposal)
    expect(decode(leafRecord, driver.leaves.at(-1)!.record).verdicts).toBeUndefined()
    expect(lookAhead()).toBeUndefined()
    await driver.mark()
    // The state is behind the entry now, so a restart does not apply it again.
    await driver.reopen()
    expect(lookAhead()).toBeUndefined()
    const refused = { outcome: 'refused', error: { code: 'ERR_QUARANTINE_ENTRY' } }
    expect(driver.ledger.plan(quarantine)).toMatchObject(refused)
    expect(await driver.commit(quarantine)).toMatchObject(refused)
    await driver.mark()
    if (kind !== 'order') return
    const records = driver.leaves.map(({ record }) => record)
    expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
  })
})

test('a group honours a quarantine signed by operators that it only learns of later, from an attestation', async () => {
  const { root, group, cluster } = await firstGroup()
  const { group: id, generation } = group.ledger
  const operators = { ...root.ledger.registry.operators, threshold: 1 }
  const event = cluster.event({ type: 'setOperators', operators, possessions: [] })
  await root.apply(keyEvent(event))
  await root.mark()
  const policyChain = root.ledger.registry.policyChain(() => noteOf(root))
  const opening = new Writer(cluster, 'bob', group.ledger).open()
  const entry = { index: group.nextIndex + 10, digest: sha256(opening.signed) }
  expect(
    group.ledger.lookAhead(cluster.quarantine(entry, { group: id, generation }).signed, entry.index + 1),
  ).toBeUndefined()
  await group.apply(registryProposal({ ...wordOf(root, id), policyChain }, [event]))
  expect(group.ledger.isQuarantined(entry)).toBe(true)
})
