import { concatBytes, decode, silentLogger, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { group0, groupCheckpoints, unsignedLeaf, type GroupCheckpoint } from '@cipherlog/format'
import type { Proposal } from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import { assembleNote, cosignCheckpoint, signCheckpoint } from '@cipherlog/merkle/tree'
import { cosignerName, formatCheckpoint, leafHash, origin, verifyInclusion } from '@cipherlog/merkle/verify'
import { until } from '@cipherlog/testkit/eventually'
import { expect, test } from 'vitest'
import type { GroupMember } from '../group-member.ts'
import { CheckpointRecorder, type CheckpointFrame } from './checkpoint-recorder.ts'

const group = new Uint8Array(16).fill(1)
const size = 6
const records = Array.from({ length: size }, (_, n) => Uint8Array.of(n))
const hashes = records.map((record) => leafHash(record))
const rootHash = rootOfBatch(hashes)
const text = formatCheckpoint({ origin: 'log', size, rootHash })
const note = assembleNote(text, [signCheckpoint(text, { name: 'log', secretKey: new Uint8Array(32) })])

const idOf = (n: number): Uint8Array => new Uint8Array(16).fill(n)
const secretOf = (n: number): Uint8Array => new Uint8Array(32).fill(n)
const memberOf = (n: number): object => ({
  peerId: idOf(n),
  logKey: publicKeyOf(secretOf(n)),
  cosignerKey: publicKeyOf(secretOf(n + 10)),
})

/** The leader of a root log, and a group with six published leaves. Its other members are nodes 2 and 3. */
class Leader {
  now = 0
  hasQuorum = true
  hasReplica = true
  isDamaged = false
  /** How often the name of the cluster was read, which each check of signatures does. */
  checks = 0
  readonly entry = {
    group,
    number: 0,
    generation: 0,
    members: { members: [1, 2, 3].map(memberOf), quorum: 2 },
    order: undefined as { number: number } | undefined,
    recorded: undefined as { treeSize: number } | undefined,
  }
  readonly group: { answeredOrder?: { order: number; leaf: number } } = {}
  readonly recorded: GroupCheckpoint[] = []
  readonly sent: { readonly to: string; readonly frame: CheckpointFrame }[] = []
  readonly recording: CheckpointRecorder
  /** Node that leads the root log; 1 is this one. */
  leads = 1

  constructor() {
    const propose = ({ signed }: Proposal): Promise<void> => {
      this.recorded.push(...decode(groupCheckpoints, decode(unsignedLeaf, signed)[0]).checkpoints)
      return this.hasQuorum ? Promise.resolve() : new Promise(() => {})
    }
    const nameRead = (): void => void this.checks++
    const genesis = {
      get name() {
        nameRead()
        return 'log'
      },
    }
    const root = {
      ledger: {
        group: group0,
        registry: { cluster: new Uint8Array(32), genesis },
        directory: { entries: [this.entry], present: () => this.entry },
      },
      replicator: {
        leadingSince: () => (this.leads === 1 ? 1 : undefined),
        status: () => ({ leaderId: toHex(idOf(this.leads)) }),
      },
      replica: { propose },
    }
    const member = {
      ledger: { group, role: this.group },
      trail: {
        checkpoint: () => note,
        readTile: (_level: number, _index: number, width: number) =>
          this.isDamaged ? Promise.reject(new Error('lost')) : Promise.resolve(concatBytes(...hashes.slice(0, width))),
        readEntry: (index: number) => Promise.resolve(records[index]),
        readSigned: (index: number) => Promise.resolve(Uint8Array.of(0x81, index)),
      },
    }
    this.recording = new CheckpointRecorder({
      selfId: toHex(idOf(1)),
      root: root as unknown as GroupMember,
      find: () => (this.hasReplica ? (member as unknown as GroupMember) : undefined),
      connected: () => true,
      send: (to, frame) => this.sent.push({ to, frame }) > 0,
      clock: { monotonic: () => this.now },
      logger: silentLogger,
    })
  }

  async tick(laterMs = 0): Promise<void> {
    this.now += laterMs
    this.recording.tick()
    for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve))
  }

  /** The questions since the last call, with the node that got them. */
  takeQuestions(): object[] {
    return this.sent.splice(0).map(({ to, frame }) => ({ to: Number(`0x${to.slice(0, 2)}`), ...frame }))
  }
}

test('a group that has replaced a node is recorded at once, with the leaf of the replacement', async () => {
  const leader = new Leader()
  await leader.tick()
  await leader.tick()
  expect(leader.recorded).toMatchObject([{ group, checkpoint: note }])
  expect(leader.recorded[0]!.answer).toBeUndefined()

  leader.entry.order = { number: 4 }
  leader.group.answeredOrder = { order: 3, leaf: 1 }
  await leader.tick()
  leader.group.answeredOrder = { order: 4, leaf: size }
  await leader.tick()
  expect(leader.recorded).toHaveLength(1)

  for (const [leaf, leafIndex] of [
    [2, 2],
    [size - 2, undefined],
  ] as const) {
    leader.recorded.length = 0
    leader.group.answeredOrder = { order: 4, leaf }
    await leader.tick()
    const { answer } = leader.recorded[0]!
    expect(answer).toMatchObject({ leafRecord: records[leaf], signed: Uint8Array.of(0x81, leaf) })
    expect(answer!.leafIndex).toBe(leafIndex)
    verifyInclusion({ leafIndex: leaf, treeSize: size, rootHash, leafHash: hashes[leaf]!, proof: answer!.path })
  }
})

test('an answer is not recorded before the root log knows the order', async () => {
  const leader = new Leader()
  leader.group.answeredOrder = { order: 4, leaf: size - 2 }
  await leader.tick()
  expect(leader.recorded).toEqual([])
  leader.entry.order = { number: 4 }
  await leader.tick()
  expect(leader.recorded).toMatchObject([{ group, answer: { leafRecord: records[size - 2] } }])
})

test('members of a remote group are polled in turn, each once a minute, and continuously while it has an order', async () => {
  const leader = new Leader()
  leader.hasReplica = false
  leader.entry.recorded = { treeSize: 2 }
  const question = { type: 'checkpointQuestion', group, treeSize: 2 }
  await leader.tick()
  await leader.tick(499)
  expect(leader.takeQuestions()).toEqual([{ to: 2, ...question }])
  await leader.tick(1)
  expect(leader.takeQuestions()).toEqual([{ to: 3, ...question }])
  for (let n = 0; n < 50; n++) await leader.tick(1000)
  expect(leader.takeQuestions()).toEqual([])

  leader.entry.order = { number: 7 }
  for (let n = 0; n < 4; n++) await leader.tick(500)
  expect(leader.takeQuestions()).toEqual([2, 3, 2].map((to) => ({ to, ...question, order: 7 })))
  leader.entry.order = undefined
  for (let n = 0; n < 20; n++) await leader.tick(1000)
  expect(leader.takeQuestions()).toEqual([2, 3].map((to) => ({ to, ...question })))
})

test('a group that starts after the root log gets its first record at once', async () => {
  const leader = new Leader()
  leader.hasReplica = false
  for (let n = 0; n < 5; n++) await leader.tick(500)
  leader.hasReplica = true
  await leader.tick()
  expect(leader.recorded).toMatchObject([{ group, checkpoint: note }])
})

test('another member is asked if the trail of this node does not reach back far enough', async () => {
  const leader = new Leader()
  leader.isDamaged = true
  leader.group.answeredOrder = { order: 1, leaf: 2 }
  leader.entry.order = { number: 1 }
  await leader.tick()
  expect(leader.recorded).toEqual([])
  expect(leader.takeQuestions()).toMatchObject([{ to: 2, order: 1 }, { to: 2 }])
})

test('a member answers only with a checkpoint that it can prove', async () => {
  const member = new Leader()
  const asked = async (question: { readonly treeSize: number; readonly order?: number }): Promise<object[]> => {
    member.recording.receive('02', { type: 'checkpointQuestion', group, ...question })
    await new Promise((resolve) => setTimeout(resolve, 20))
    return member.sent.splice(0)
  }
  expect(await asked({ treeSize: 0 })).toMatchObject([{ to: '02', frame: { checkpoint: { checkpoint: note } } }])
  expect(await asked({ treeSize: size })).toEqual([])
  expect(await asked({ treeSize: 0, order: 1 })).toEqual([])
  member.group.answeredOrder = { order: 1, leaf: 2 }
  expect(await asked({ treeSize: 0, order: 1 })).toMatchObject([
    { frame: { checkpoint: { answer: { leafIndex: 2 } } } },
  ])
  expect(await asked({ treeSize: 4 })).toHaveLength(1)
  member.isDamaged = true
  expect(await asked({ treeSize: 4 })).toEqual([])
  member.isDamaged = false
  member.hasReplica = false
  expect(await asked({ treeSize: 0 })).toEqual([])
})

test('an answer without the signatures of the members is not recorded', async () => {
  const leader = new Leader()
  leader.hasReplica = false
  await leader.tick()
  leader.recording.receive('02', { type: 'checkpointAnswer', checkpoint: { group, checkpoint: note, consistency: [] } })
  await leader.tick()
  expect(leader.recorded).toEqual([])
})

test('signature checks for a faulty peer are limited, and signatures of other peers are still checked', async () => {
  const leader = new Leader()
  leader.hasReplica = false
  await leader.tick()
  const receive = (from: string, checkpoint: string): void =>
    leader.recording.receive(from, { type: 'checkpointAnswer', checkpoint: { group, checkpoint, consistency: [] } })
  for (let n = 0; n < 1000; n++) receive('02', note)
  expect(leader.checks).toBeLessThan(100)
  expect(leader.checks).toBeGreaterThan(0)

  leader.now += 1
  leader.checks = 0
  const text = formatCheckpoint({
    size,
    rootHash,
    origin: origin({ name: 'log', cluster: new Uint8Array(32), group, generation: 0 }),
  })
  const signed = assembleNote(text, [
    signCheckpoint(text, { name: text.slice(0, text.indexOf('\n')), secretKey: secretOf(1) }),
    ...[1, 2].map((n) =>
      cosignCheckpoint(text, {
        name: cosignerName('log', toHex(idOf(n))),
        secretKey: secretOf(n + 10),
        timeSeconds: 1_790_000_000,
      }),
    ),
  ])
  for (let n = 0; n < 1000; n++) receive('03', signed)
  expect(leader.checks).toBeLessThan(10)
  await leader.tick()
  expect(leader.recorded).toMatchObject([{ checkpoint: signed }])
})

test('an awaited checkpoint is sent to the leader at most once a second', async () => {
  const follower = new Leader()
  follower.leads = 3
  for (const laterMs of [0, 100, 1000]) {
    follower.recording.request(toHex(group))
    await follower.tick(laterMs)
  }
  const frame = { type: 'checkpointAnswer', checkpoint: { group, checkpoint: note } }
  expect(follower.sent).toMatchObject([
    { to: toHex(idOf(3)), frame },
    { to: toHex(idOf(3)), frame },
  ])
  expect(follower.recorded).toEqual([])
})

test('a node can stop while the root log has no quorum', async () => {
  const leader = new Leader()
  leader.hasQuorum = false
  leader.recording.tick()
  await leader.recording.idle()
  await until(() => leader.recorded.length === 1, 'the checkpoint is proposed')
  await leader.recording.idle()
})
