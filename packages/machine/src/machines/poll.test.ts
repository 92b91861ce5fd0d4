import { toHex, utf8 } from '@cipherlog/core'
import { verdicts, type CommandHead } from '@cipherlog/format'
import { createInlineVerifier } from '@cipherlog/proof'
import { routingKeyOf } from '@cipherlog/registry'
import { FixtureCluster, keyed, keyEvent, Writer, type Command } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { FixturePoll, lunch, tallyOf } from '@cipherlog/testkit/paper-poll'
import { describe, expect, test } from 'vitest'
import { contentsOf, groups, joinedLate, merge, opening, split } from '../fixtures/groups.fixture.ts'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { outOfRangeKeys } from '../logs/served-pairs.ts'
import { valueKeys } from '../logs/successors.ts'
import { stateKeys } from '../state/state-keys.ts'
import { builtInMachines, Machines } from './built-in.ts'

const verifier = createInlineVerifier()
const voters = ['di', 'ed', 'flo'] as const
let poll!: FixturePoll
const cluster = await FixtureCluster.build({
  rulesVersion: 4,
  setUp(made) {
    poll = new FixturePoll(made)
    const grants = [{ namespaces: '*', operations: ['vote', 'open', 'rekey', 'add'] }]
    const clients = [...voters.map((name) => made.addClient(name, grants)), made.addClient('stranger', [])]
    return [poll.createKeyset, poll.activate, poll.createPoll, ...clients]
  },
})

/** Applies a bundle with the real answers to its proofs. */
async function send(
  driver: LedgerDriver,
  writer: Writer,
  commands: Command[],
  atomic?: true,
): Promise<readonly number[]> {
  const proposal = writer.bundle(commands, atomic && { atomic })
  const plan = driver.ledger.plan(proposal, { logIndex: driver.nextIndex, logTime: driver.now })
  const answers = await verifier.verify(plan.outcome === 'accepted' ? plan.proofs : [])
  return driver.apply(proposal, () => [...answers])
}

async function running() {
  const driver = await LedgerDriver.start(cluster)
  const writers = [...voters, 'stranger'].map((name) => new Writer(cluster, name))
  for (const writer of writers) await driver.apply(writer.open())
  driver.now = lunch.opensAt
  const [di, ed, flo, stranger] = writers as [Writer, Writer, Writer, Writer]
  const cast = async (voter: Writer, votes = [1, 0]) => {
    const ballot = poll.vote(voter, votes)
    expect(await send(driver, voter, [ballot])).toEqual([verdicts.applied])
    return [voter, ballot] as const
  }
  return { driver, di, ed, flo, stranger, cast }
}

describe('a ballot', () => {
  test('counts once for each voter, also within one bundle, and needs the grant', async () => {
    const { driver, di, stranger } = await running()
    const twice = [poll.vote(di, [1, 0]), poll.vote(di, [0, 1])]
    expect(await send(driver, di, twice)).toEqual([verdicts.applied, verdicts.voted])
    expect(await send(driver, di, [poll.vote(di, [0, 1])])).toEqual([verdicts.voted])
    expect(await send(driver, stranger, [poll.vote(stranger, [0, 1])])).toEqual([verdicts.grant])
  })

  test('is rejected if it is empty, double, worth 1,000 votes or copied, and its voter may vote again', async () => {
    const { driver, di, ed, cast } = await running()
    const [, copied] = await cast(di)
    for (const ballot of [
      ...[
        [0, 0],
        [1, 1],
        [1000, 0],
      ].map((votes) => poll.vote(ed, votes)),
      copied,
    ]) {
      expect(await send(driver, ed, [ballot])).toEqual([verdicts.proof])
    }
    await cast(ed)
  })

  test('is accepted from the opening until one millisecond before the close', async () => {
    const { driver, di, ed, cast } = await running()
    driver.now = lunch.opensAt - 1
    expect(await send(driver, di, [poll.vote(di, [1, 0])])).toEqual([verdicts.pollClosed])
    driver.now = lunch.closesAt - 1
    await cast(di)
    driver.now = lunch.closesAt
    expect(await send(driver, ed, [poll.vote(ed, [1, 0])])).toEqual([verdicts.pollClosed])
  })

  test('leaves nothing behind if its atomic bundle fails', async () => {
    const { driver, di, cast } = await running()
    const twice = [poll.vote(di, [1, 0]), poll.vote(di, [0, 1])]
    expect(await send(driver, di, twice, true)).toEqual([verdicts.atomic, verdicts.voted])
    await cast(di)
  })

  test('with a wrong form or invalid points is rejected with a verdict', async () => {
    const { driver, di } = await running()
    const { head, bodies } = poll.vote(di, [1, 0])
    const changes: Partial<CommandHead>[] = [
      { key: opaque('key', 33) },
      { circuit: 'sealed-amount-32' },
      { args: keyed('again') },
      { op: 'add' },
      { op: 'open' },
      { op: 'rekey', key: opaque('key', 33) },
    ]
    const misfits = [
      ...changes.map((change) => di.command({ ...head, ...change }, bodies)),
      di.command(head, { ciphertext: bodies.ciphertext }),
      di.command(head, { ...bodies, proof: bodies.proof!.subarray(1) }),
      poll.vote(di, [1, 0, 0]),
    ]
    expect(await send(driver, di, misfits)).toEqual(misfits.map(() => verdicts.command))
    const garbage = di.command(head, { ...bodies, ciphertext: opaque('no points', 256) })
    expect(await send(driver, di, [garbage])).toEqual([verdicts.proof])
  })

  test('has its proof checked by the leader even without a grant, and is not admitted to an unknown poll', async () => {
    const { driver, stranger } = await running()
    const admissionOf = (ballot: Command) => {
      stranger.nextSequence = 1
      const plan = driver.ledger.plan(stranger.bundle([ballot]))
      return plan.outcome === 'accepted' ? plan.admission : undefined
    }
    expect(admissionOf(poll.vote(stranger, [1, 0]))).toMatchObject({ proofsOfRejected: [{ kind: 'ballot' }] })
    expect(admissionOf(poll.vote(stranger, [1, 0], { namespace: 'dinner' }))?.inadmissible?.error.code).toBe(
      'ERR_PROOF_UNCHECKED',
    )
  })
})

describe('an opening', () => {
  test('needs a closed poll, the whole tally and a valid share', async () => {
    const { driver, di, ed, cast } = await running()
    const ballots = [await cast(di), await cast(ed)] as const
    const tally = tallyOf(...ballots)
    const verdictOf = async (...args: [Parameters<FixturePoll['open']>[1], Uint8Array?]) =>
      (await send(driver, di, [poll.open(di, ...args)]))[0]
    driver.now = lunch.closesAt - 1
    expect([await verdictOf({ tally }), await verdictOf({ tally, trustee: 0 })]).toEqual(
      Array(2).fill(verdicts.pollRunning),
    )
    driver.now = lunch.closesAt
    expect(await verdictOf({ tally: tallyOf(ballots[0]), trustee: 0 })).toBe(verdicts.changed)
    expect(await verdictOf({ tally: tallyOf(ballots[1], ballots[0]) })).toBe(verdicts.changed)
    expect(await verdictOf({ tally: { ...tally, sums: tallyOf(ballots[0]).sums } })).toBe(verdicts.changed)
    expect(await verdictOf({ tally: { ...tally, sums: tally.sums.subarray(128) } })).toBe(verdicts.command)
    expect(await verdictOf({ tally, trustee: 0 }, poll.shares[1])).toBe(verdicts.proof)
    expect(await verdictOf({ tally, trustee: 3 }, poll.shares[1])).toBe(verdicts.command)
    expect([await verdictOf({ tally }), await verdictOf({ tally, trustee: 2 })]).toEqual(
      Array(2).fill(verdicts.applied),
    )
  })

  test('is permanently rejected if the poll has too few ballots', async () => {
    const { driver, di, cast } = await running()
    const tally = tallyOf(await cast(di))
    driver.now = lunch.closesAt
    expect(await send(driver, di, [poll.open(di, { tally, trustee: 0 })])).toEqual([verdicts.fewBallots])
  })
})

describe('in a cluster with many logs', () => {
  test.each([
    { where: 'before it', at: routingKeyOf('lunch'), owner: 1 },
    { where: 'before all of its voters', at: routingKeyOf('lunch', Uint8Array.of(0)), owner: 0 },
    { where: 'after it', at: utf8('m'), owner: 0 },
  ])('a poll keeps its voters and its tally through a split $where, a snapshot and a merge', async ({ at, owner }) => {
    const { driver: root, di, cast } = await running()
    const first = await cast(di)
    await root.apply(keyEvent(cluster.event(groups, { keep: false })))
    await root.mark()
    const halves = await split(root, await root.successor(), 1, at)
    const [own, other] = [await joinedLate(halves[owner]!), halves[1 - owner]!]
    const records = [stateKeys.tally('lunch'), stateKeys.voter('lunch', di.id)].map(toHex)
    const pollRecordsOf = (keys: Iterable<string>) => [...keys].filter((key) => key.startsWith(toHex(utf8('p'))))
    const strayIn = async ({ state, ledger }: LedgerDriver) => {
      const keys: string[] = []
      for await (const key of outOfRangeKeys(state, ledger.role)) keys.push(toHex(key))
      return pollRecordsOf(keys)
    }
    expect([pollRecordsOf((await contentsOf(own)).keys()), await strayIn(own)]).toEqual([records, []])
    expect([pollRecordsOf((await contentsOf(other)).keys()), await strayIn(other)]).toEqual([[], records])

    const writerIn = async (group: LedgerDriver, name: string) => {
      const writer = new Writer(cluster, name, group.ledger)
      await group.apply(opening(writer, group, 9))
      return writer
    }
    const ed = await writerIn(own, 'ed')
    const second = poll.vote(ed, [0, 1])
    expect(await send(own, ed, [second])).toEqual([verdicts.applied])
    const [left, right] = owner === 0 ? [own, other] : [other, own]
    const merged = await merge(root, left, right)
    const voter = toHex(stateKeys.voter('lunch', ed.id))
    const isJoined = valueKeys(right.state, left.state).some(
      ({ from, to }) => toHex(from) <= voter && voter < toHex(to),
    )
    expect(isJoined).toBe(owner === 1)
    for (const name of ['di', 'ed']) {
      const again = await writerIn(merged, name)
      expect(await send(merged, again, [poll.vote(again, [1, 0])])).toEqual([verdicts.voted])
    }
    const { sums } = tallyOf(first, [ed, second])
    expect(toHex(merged.state.get(stateKeys.tally('lunch'))!)).toContain(toHex(sums))
  })
})

test("an application's own machine may still be named poll", () => {
  const own = { ...builtInMachines[0]!, name: 'poll', code: opaque('code', 32) }
  const machines = new Machines([own])
  expect(machines.find({ machine: 'poll', application: { version: 1, code: own.code } })).toBe(own)
  expect(machines.find({ machine: 'poll' })?.operations).toEqual(['vote', 'open'])
})
