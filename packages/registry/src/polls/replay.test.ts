import type { KeyOperation } from '@cipherlog/format'
import { FixtureCluster, Writer, type Command } from '@cipherlog/testkit/paper-cluster'
import { FixturePoll, lunch, tallyOf } from '@cipherlog/testkit/paper-poll'
import { expect, test } from 'vitest'
import { buildKeyEvent } from '../events/key-event.ts'
import { Registry } from '../registry.ts'
import { PollReplay } from './replay.ts'

type Signed = readonly [client: Writer, command: Command]

const cluster = await FixtureCluster.build({ rulesVersion: 8, setUp: () => [] })
const poll = new FixturePoll(cluster)
const [di, ed, flo, stranger] = ['di', 'ed', 'flo', 'stranger'].map((name) => new Writer(cluster, name)) as [
  Writer,
  Writer,
  Writer,
  Writer,
]
const heir = new Writer(cluster, 'heir')
const registry = Registry.fromGenesis(cluster.signedGenesis)
const operations: KeyOperation[] = [
  poll.createKeyset,
  poll.activate,
  poll.createPoll,
  ...[di, ed, flo].map(({ name }) => cluster.addClient(name, [{ namespaces: 'lunch', operations: ['vote'] }])),
  cluster.addClient('stranger', [{ namespaces: 'dinner', operations: ['vote'] }]),
  { ...cluster.addClient('heir', [{ namespaces: 'lunch', operations: ['vote'] }]), replaces: flo.id } as KeyOperation,
  { type: 'setGrants', client: ed.id, grants: [] },
  { type: 'revokeClient', client: flo.id, reason: 'has left' },
]
for (const operation of operations) {
  registry.preview(buildKeyEvent({ after: registry, operation, seen: cluster.seen, notAfter: 0 }))
}

const voted = (voter: Writer, votes: readonly number[]): Signed => [voter, poll.vote(voter, votes)]
const ballots = [voted(di, [1, 0]), voted(ed, [0, 1]), voted(flo, [0, 1])] as const
const tally = tallyOf(...ballots)
const opened = (trustee: number, of = tally, share?: Uint8Array): Signed => [
  di,
  poll.open(di, { tally: of, trustee }, share),
]

function replayed(...commands: readonly Signed[]) {
  const replay = new PollReplay(registry, registry.namespace('lunch')!)
  for (const [i, [{ id }, command]] of commands.entries()) {
    replay.add({ client: registry.client(id)!, ...command, position: `#${i}` })
  }
  return replay.finish()
}

test('a replay counts the ballots of voters who have lost their grant or were revoked since', () => {
  expect(replayed(...ballots, [di, poll.open(di, { tally })], opened(2), opened(0))).toEqual({
    tally,
    voters: [di.id, ed.id, flo.id],
    openedBy: [2, 0],
    counts: [1, 2],
  })
})

test('fewer trustees than the threshold cannot open the tally, even with repeated shares', () => {
  expect(replayed(...ballots, opened(1), opened(1))).toMatchObject({ openedBy: [1], counts: undefined })
})

const [[, first], [, second]] = ballots

test('a ballot does not count in a poll of the same name whose options are in another order', () => {
  const redefined = { ...registry.namespace('lunch')!, poll: { ...lunch, options: lunch.options.toReversed() } }
  const replay = new PollReplay(registry, redefined)
  replay.add({ client: registry.client(di.id)!, ...first, position: '#0' })
  expect(() => replay.finish()).toThrow('#0 has an invalid proof')
})

test.each<[string, () => Signed[], string]>([
  ['a second ballot', () => [ballots[0], voted(di, [0, 1])], '#1 is the second ballot'],
  ['a ballot of a successor', () => [ballots[2], voted(heir, [0, 1])], '#1 is the second ballot'],
  ['a ballot without a grant', () => [voted(stranger, [0, 1])], '#0 is of a client that was never allowed'],
  ['a ballot of 1,000', () => [ballots[0], voted(ed, [1000, 0]), ballots[2]], '#1 has an invalid proof'],
  ['a copied ballot', () => [ballots[0], [ed, first]], '#1 has an invalid proof'],
  ['a ballot for more options', () => [voted(di, [0, 0, 1])], '#0 is a malformed ballot'],
  ['bodies that were not signed', () => [[di, { ...first, bodies: second.bodies }]], '#0 lacks the ciphertext'],
  ['one ballot as the sum', () => [...ballots, opened(0, tallyOf(ballots[0]))], '#3 names another tally'],
  ['a missing ballot', () => [ballots[0], ballots[1], opened(0)], '#2 names another tally'],
  [
    'a ballot after shares',
    () => [ballots[0], opened(0, tallyOf(ballots[0])), ballots[1]],
    '#2 is a ballot that follows',
  ],
  ['a wrong share', () => [...ballots, opened(0), opened(1, tally, poll.shares[2])], '#4 has an invalid proof'],
  ['a fourth trustee', () => [...ballots, opened(3, tally, poll.shares[0])], '#3 names no trustee'],
  ['another operation', () => [[di, { ...first, head: { ...first.head, op: 'add' } }]], '#0 is neither'],
])('a replay refuses %s, although replicas report it as applied', (_, commands, text) => {
  expect(() => replayed(...commands())).toThrow(
    expect.objectContaining({ code: 'ERR_VERIFY_POLL', message: expect.stringContaining(text) as string }),
  )
})
