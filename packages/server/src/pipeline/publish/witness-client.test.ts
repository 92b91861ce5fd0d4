import { Witness, type WitnessStore } from '@cipherlog/services/witness'
import { silentLogger, toHex, utf8 } from '@cipherlog/core'
import { assembleNote } from '@cipherlog/merkle/tree'
import {
  formatSignatureLine,
  keyId,
  openCheckpoint,
  parseCheckpoint,
  parseNote,
  type VerifierKey,
} from '@cipherlog/merkle/verify'
import { noteKeysOf } from '@cipherlog/registry'
import { fixtureTree } from '@cipherlog/testkit/paper-tree'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, expect, test } from 'vitest'
import type { Problem } from '../../problem.ts'
import { nodeKeysOf, seedOf } from '../fixtures/cluster.fixture.ts'
import { ManualClock } from '../consensus/raft-cluster.fixture.ts'
import type { SendToWitness, WitnessAnswer } from './ask-witness.ts'
import { signLines } from './cosignatures.ts'
import { names, three, turns } from './publisher.fixture.ts'
import { WitnessedCheckpoint } from './witnessed-checkpoint.ts'
import { WitnessClient, type WitnessSettings } from './witness-client.ts'

useScheduler()

const tree = fixtureTree(700)
const clock = new ManualClock()
afterEach(() => {
  for (const bench of benches.splice(0)) {
    expect(bench.faults).toEqual([])
  }
})
const benches: Bench[] = []

/** The note of a tree, signed by replicas a moment ago. */
function noteAt(size: number, rootHash = tree.roots[size]!): string {
  const lines = ['r1', 'r2'].map((replica) => {
    const { peerId, log: logKey, cosigner: cosignerKey } = nodeKeysOf(replica)
    return signLines(names, { peerId, logKey, cosignerKey }, { size, rootHash }, Math.floor(clock.now() / 1000))
  })
  const text = `${names.origin}\n${size}\n${Buffer.from(rootHash).toString('base64')}\n`
  return assembleNote(text, [...lines.map(({ logLine }) => logLine), ...lines.map(({ cosignerLine }) => cosignerLine)])
}

class MemoryStore implements WitnessStore {
  readonly notes = new Map<string, string>()
  read(origin: string): Promise<string | undefined> {
    return Promise.resolve(this.notes.get(origin))
  }
  write(origin: string, note: string): Promise<void> {
    this.notes.set(origin, note)
    return Promise.resolve()
  }
}

/** A witness in memory that can be silent, slow or refuse. */
class Outside {
  readonly store = new MemoryStore()
  readonly requests: string[] = []
  readonly witness: Witness
  answer: ((request: string) => Promise<WitnessAnswer>) | undefined
  constructor(name: string) {
    this.witness = new Witness({
      name,
      secretKey: seedOf(name),
      logs: () => noteKeysOf(three, names).log,
      store: this.store,
      clock,
      onSplitView: () => {},
    })
  }
  get key(): VerifierKey {
    return this.witness.key
  }
  get signedSize(): number {
    const note = this.store.notes.get(names.origin)
    return note === undefined ? 0 : parseCheckpoint(parseNote(note).text).size
  }
}

class Bench {
  published: string | undefined
  stored: string | undefined
  leader: string | undefined = 'self'
  readonly faults: unknown[] = []
  readonly witnessed: WitnessedCheckpoint
  readonly witnessing: WitnessClient
  /** Notes of peers. */
  readonly peers = new Map<string, string>()
  settings: WitnessSettings

  constructor(outside: readonly Outside[], required: number, stored?: string) {
    this.stored = stored
    this.settings = { witnesses: outside.map(({ key }) => ({ key, url: key.name })), required }
    const trail = {
      witnessed: () => this.stored,
      publishWitnessed: (note: string) => {
        this.stored = note
        return Promise.resolve()
      },
    }
    this.witnessed = new WitnessedCheckpoint(trail, clock)
    const send: SendToWitness = async (url, request) => {
      const asked = outside.find(({ key }) => key.name === url)!
      asked.requests.push(request)
      return asked.answer === undefined ? asked.witness.add(utf8(request)) : asked.answer(request)
    }
    this.witnessing = new WitnessClient({
      settings: () => this.settings,
      log: () => ({
        ...names,
        trail: { checkpoint: () => this.published, readTile: async (...tile) => tree.readTile(...tile) },
        setsFor: () => [three],
        witnessed: this.witnessed,
      }),
      leader: () => this.leader,
      noteOf: (peer) => Promise.resolve(this.peers.get(peer)),
      send,
      clock,
      logger: silentLogger,
      onFatal: (error) => void this.faults.push(error),
    })
    benches.push(this)
  }

  /** Lets time pass, with a tick each 100 ms, or each second if it is long. */
  async pass(ms: number): Promise<void> {
    const tickMs = ms < 20_000 ? 100 : 1_000
    for (const end = clock.ms + ms; clock.ms < end; clock.ms += tickMs) {
      this.witnessing.tick()
      await turns(6)
    }
  }

  get size(): number {
    return this.witnessed.publishedSize
  }

  /** Names of the witnesses in the note that is out, after it was verified. */
  get signers(): string[] {
    const keys = noteKeysOf(three, names)
    const { cosignatures } = openCheckpoint(this.stored!, {
      log: keys.log,
      cosigners: [...keys.cosigners, ...this.settings.witnesses.map(({ key }) => key)],
    })
    expect(cosignatures.filter(({ key }) => key.name.includes('/replica/'))).toHaveLength(2)
    return cosignatures.map(({ key }) => key.name).filter((name) => !name.includes('/replica/'))
  }
}

const some = (...all: string[]): Outside[] => all.map((name) => new Outside(name))

test('a checkpoint is witnessed soon after it is published, and each later one extends it', async () => {
  const [ada] = some('ada') as [Outside]
  const bench = new Bench([ada], 1)
  await bench.pass(1_000)
  expect([bench.size, ada.requests.length]).toEqual([0, 0])
  for (const size of [2, 3, 255, 256, 257, 600]) {
    bench.published = noteAt(size)
    await bench.pass(1_100)
    expect([bench.size, bench.signers, ada.signedSize]).toEqual([size, ['ada'], size])
  }
  expect(ada.requests).toHaveLength(6)
})

test('a continuously growing log asks a witness once a second', async () => {
  const [ada] = some('ada') as [Outside]
  const bench = new Bench([ada], 1)
  for (let size = 100; size < 200; size++) {
    bench.published = noteAt(size)
    await bench.pass(100)
  }
  expect(ada.requests.length).toBeGreaterThan(7)
  expect(ada.requests.length).toBeLessThan(13)
  expect(bench.size).toBeGreaterThan(180)
})

test('a hanging witness causes no delay while enough others sign', async () => {
  const [ada, ben, cy] = some('ada', 'ben', 'cy') as [Outside, Outside, Outside]
  ben.answer = () => new Promise(() => {})
  const bench = new Bench([ada, ben, cy], 2)
  for (const size of [10, 20, 30]) {
    bench.published = noteAt(size)
    await bench.pass(1_100)
    expect([bench.size, bench.signers.sort()]).toEqual([size, ['ada', 'cy']])
  }
  expect(ben.requests).toHaveLength(1)
})

test('no witnessed checkpoint is served until enough witnesses have signed the same one', async () => {
  const [ada, ben] = some('ada', 'ben') as [Outside, Outside]
  ben.answer = () => Promise.resolve({ status: 503, body: '' })
  const bench = new Bench([ada, ben], 2)
  for (const size of [10, 20]) {
    bench.published = noteAt(size)
    await bench.pass(3_000)
  }
  expect(bench.size).toBe(0)
  ben.answer = undefined
  await bench.pass(20_000)
  expect([bench.size, bench.signers.sort()]).toEqual([20, ['ada', 'ben']])
})

// Reported elsewhere: a witness that knew a smaller or larger tree than the log expected stopped signing.
// https://github.com/transparency-dev/tessera/pull/799 https://github.com/transparency-dev/tessera/pull/509
test('a witness that knows a different tree size than expected is asked again from that size', async () => {
  const [ada] = some('ada') as [Outside]
  const bench = new Bench([ada], 1)
  bench.published = noteAt(300)
  await bench.pass(1_100)
  // Its disk went back, or it signed for another replica.
  for (const known of [100, 0, 400]) {
    if (known === 0) ada.store.notes.clear()
    else ada.store.notes.set(names.origin, noteAt(known))
    const size = bench.size + 50 + known
    bench.published = noteAt(Math.min(size, 700))
    await bench.pass(1_100)
    expect(bench.size).toBe(Math.min(size, 700))
  }
  expect(bench.witnessing.problems()).toEqual([])
})

test.each([
  [{ status: 404, body: 'unknown\n' }, /^the outside witness ada does not know this log; give its operator/],
  [{ status: 403, body: '' }, /knows none of the keys/],
  [{ status: 422, body: '' }, /has signed another history/],
  [{ status: 409, body: '9007199254740991\n' }, /names another size|answers 409/],
  [{ status: 409, body: '650\n' }, /has signed 650 leaves .* and 300 are published here/],
  [{ status: 409, body: 'soon\n' }, /answers 409/],
  [{ status: 200, body: 'thanks\n' }, /signs with another key/],
  [{ status: 200, body: '\u2014 ada AAAA\n'.repeat(1000) }, /signs with another key/],
])('the response %j is retried with backoff, and explained', async (answer, explained) => {
  const [ada] = some('ada') as [Outside]
  ada.answer = () => Promise.resolve(answer)
  const bench = new Bench([ada], 1)
  bench.published = noteAt(300)
  await bench.pass(60_000)
  expect(bench.size).toBe(0)
  const [{ code, says, action }] = bench.witnessing.problems() as [Problem]
  expect(`${says}; ${action}`).toMatch(explained)
  expect(code).toBe(answer.status === 422 ? 'witness-differs' : 'witness-silent')
  expect(ada.requests.length).toBeLessThan(30)
  ada.answer = undefined
  await bench.pass(60_000)
  expect([bench.size, bench.witnessing.problems()]).toEqual([300, []])
})

test.each([
  ['a wrong signature', new Uint8Array(72).fill(1, 7)],
  ['a time beyond all numbers', new Uint8Array(72).fill(255)],
  ['a short signature', new Uint8Array(9)],
])('a line of the witness with %s is a finding, and does not stop the node', async (_, signature) => {
  const [ada] = some('ada') as [Outside]
  const body = formatSignatureLine({ name: ada.key.name, keyId: keyId(ada.key), signature })
  ada.answer = () => Promise.resolve({ status: 200, body })
  const bench = new Bench([ada], 1)
  bench.published = noteAt(300)
  await bench.pass(20_000)
  expect(bench.witnessing.problems()).toMatchObject([
    { code: 'witness-silent', says: expect.stringContaining('does not verify') },
  ])
  ada.answer = undefined
  await bench.pass(20_000)
  expect([bench.size, bench.witnessing.problems()]).toEqual([300, []])
})

test.each(['', 'root mismatch\n'])(
  'a 409 with the body %j for the signed size is reported as a different history',
  async (body) => {
    const [ada] = some('ada') as [Outside]
    ada.answer = (request) => Promise.resolve({ status: 409, body: request.startsWith('old 300\n') ? body : '300\n' })
    const bench = new Bench([ada], 1)
    bench.published = noteAt(300)
    await bench.pass(20_000)
    expect(bench.witnessing.problems()).toMatchObject([{ code: 'witness-differs', evidence: [bench.published] }])
  },
)

// Reported elsewhere: witnesses were asked again and again for a log that did not grow, or never, so that their signatures looked old.
// https://github.com/transparency-dev/tessera/issues/965 https://github.com/transparency-dev/witness/pull/283
test('an unchanged checkpoint stores new replica signatures at once, and new witness signatures every two minutes', async () => {
  const [ada] = some('ada') as [Outside]
  const bench = new Bench([ada], 1)
  const timeOf = (what: 'replica' | 'ada'): number => {
    const { signatures } = parseNote(bench.stored!)
    const { signature } = signatures.findLast(({ name }) => name.includes(what))!
    return Number(Buffer.from(signature).readBigUInt64BE(0)) * 1000
  }
  for (let seconds = 0; seconds < 600; seconds += 20) {
    bench.published = noteAt(42)
    await bench.pass(20_000)
    expect(clock.ms - timeOf('replica')).toBeLessThan(22_000)
    expect(clock.ms - timeOf('ada')).toBeLessThan(145_000)
    expect(bench.signers).toEqual(['ada'])
  }
  expect(ada.requests.length).toBeLessThan(7)
})

test('after a restart, the witness client resumes from its stored checkpoint', async () => {
  const [ada] = some('ada') as [Outside]
  const before = new Bench([ada], 1)
  before.published = noteAt(100)
  await before.pass(1_000)
  const after = new Bench([ada], 1, before.stored)
  expect(after.size).toBe(100)
  after.published = noteAt(101)
  await after.pass(1_000)
  expect(after.size).toBe(101)
  expect(ada.requests.at(-1)).toMatch(/^old 100\n/)
})

test('followers copy the witnessed checkpoint of the leader, and ask witnesses only if that fails', async () => {
  const [ada] = some('ada') as [Outside]
  const [leader, follower] = [new Bench([ada], 1), new Bench([ada], 1)]
  follower.leader = 'the leader'
  leader.published = follower.published = noteAt(50)
  await leader.pass(1_000)
  follower.peers.set('the leader', leader.stored!)
  await follower.pass(1_000)
  expect([follower.size, follower.signers, ada.requests.length]).toEqual([50, ['ada'], 1])
  // The leader's settings name no witness.
  follower.published = noteAt(60)
  await follower.pass(14_000)
  expect([follower.size, ada.requests.length]).toEqual([50, 1])
  await follower.pass(2_000)
  expect([follower.size, ada.requests.length]).toEqual([60, 2])
})

test('a lying leader can neither stop a follower nor make it serve a foreign tree', async () => {
  const [ada] = some('ada') as [Outside]
  const liar = new Bench([ada], 1)
  const otherTree = noteAt(80, tree.roots[79])
  liar.published = otherTree
  const follower = new Bench([ada], 1)
  follower.leader = 'liar'
  follower.published = noteAt(90)
  const text = parseNote(otherTree).text
  const { body } = await new Outside('ada').witness.add(utf8(`old 0\n\n${otherTree}`))
  for (const note of [
    otherTree + body,
    noteAt(80),
    noteAt(95) + body,
    'nothing',
    '',
    text,
    `${'x'.repeat(70_000)}`,
    `${toHex(seedOf('noise'))}\n\n\u2014 a b\n`,
  ]) {
    follower.peers.set('liar', note)
    await follower.pass(1_000)
    expect(follower.size).toBe(0)
  }
})

test('readers wait for a witnessed checkpoint until their timeout', async () => {
  const [ada] = some('ada') as [Outside]
  const bench = new Bench([ada], 1)
  bench.published = noteAt(7)
  expect(await bench.witnessed.published(7, 1)).toBe(false)
  const waiting = bench.witnessed.published(7, 60_000)
  await bench.pass(1_000)
  expect(await waiting).toBe(true)
  const last = bench.witnessed.published(8, 60_000)
  bench.witnessed.halt()
  expect(await last).toBe(false)
})
