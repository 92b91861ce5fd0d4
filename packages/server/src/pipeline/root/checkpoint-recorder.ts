/**
 * Records the checkpoints of groups in the root log: once a minute for each group that has grown, and at once if a
 * group has answered an order. The directory then shows the answer, and clients rely on it. If a client waits for a
 * group's record, the node that it asked sends the checkpoint to the leader, which records it within seconds.
 *
 * The leader of the root log reads the trail of a group that runs on its own node. If that has no newer checkpoint, or
 * there is none, it asks the group's members one after the other, because its own replica may be gone or lag behind.
 */
import { CipherlogError, errorCode, toHex, type Clock, type Logger } from '@cipherlog/core'
import type { GroupCheckpoint, GroupEntry } from '@cipherlog/format'
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import { checkpointsProposal } from '@cipherlog/machine'
import { consistencyProof } from '@cipherlog/merkle/tree'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { checkGroupCheckpoint } from '@cipherlog/registry'
import type { GroupMember } from '../group-member.ts'
import { proveLeaf } from '../trail-leaves.ts'
import { WrongSignatures } from '../publish/wrong-signatures.ts'

const recordMs = 60_000
/** Time until the next try after a failure, and until the next member is asked. */
const retryMs = 500
/** The shortest time between two records of a group for which a client waits. */
const requestMs = 1_000
/** Groups in one entry of the root log. */
const groupsMax = 64
/** Checkpoints that are read for peers at one time. Further questions are dropped, and the peer asks again. */
const readsMax = 8

/** Frames between the leader of the root log and the members of groups. */
export type CheckpointFrame = Extract<PeerHeader, { readonly type: 'checkpointQuestion' | 'checkpointAnswer' }>

type Question = Extract<CheckpointFrame, { readonly type: 'checkpointQuestion' }>

export interface CheckpointRecorderOptions {
  /** Peer id of this node, in hex. */
  readonly selfId: string
  readonly root: GroupMember
  /** A member of this node. @param group - its id in hex. */
  readonly find: (group: string) => GroupMember | undefined
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: CheckpointFrame) => boolean
  readonly connected: (peerId: string) => boolean
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
}

/** The newest checkpoint of a group, as this node reads it or another one has sent it. */
interface News {
  readonly entry: GroupEntry
  readonly questions: readonly CheckpointQuestion[]
  readonly checkpoint: GroupCheckpoint | Promise<GroupCheckpoint>
}

export class CheckpointRecorder {
  readonly #options: CheckpointRecorderOptions
  #recording: Promise<void> | undefined
  #reading: Promise<unknown> | undefined
  #recordAt = 0
  #retryAt = 0
  /** Numbers of the groups whose newest checkpoint is to be recorded, whether they have answered an order or not. */
  readonly #due = new Set<number>()
  /** By the number of the group: when a member was last asked, and the members to ask next. */
  readonly #asked = new Map<number, { readonly at: number; readonly next: readonly string[] }>()
  /** The checkpoints that members have sent, by the number of the group. */
  readonly #answers = new Map<number, GroupCheckpoint>()
  #readsForPeers = 0
  /** The groups, in hex, whose newest checkpoint is to be recorded soon, because a client waits for it. */
  readonly #requested = new Set<string>()
  /** When requests were last forwarded to the leader, and when a checkpoint was last accepted for each group. */
  #requestedAt = -Infinity
  readonly #takenAt = new Map<number, number>()
  readonly #wrong: WrongSignatures

  constructor(options: CheckpointRecorderOptions) {
    this.#options = options
    this.#wrong = new WrongSignatures(options.clock)
  }

  /** Asks for the newest checkpoint of a group to be recorded within seconds. @param group - its id in hex. */
  request(group: string): void {
    this.#requested.add(group)
  }

  tick(): void {
    const { root, clock, logger } = this.#options
    const now = clock.monotonic()
    const { directory } = root.ledger
    if (directory !== undefined && this.#requested.size > 0 && now >= this.#requestedAt + requestMs) this.#passOn(now)
    if (directory === undefined || this.#recording !== undefined || now < this.#retryAt) return
    if (root.replicator.leadingSince() === undefined) return
    if (now >= this.#recordAt) {
      this.#recordAt = now + recordMs
      this.#asked.clear()
      for (const { number, successors } of directory.entries) if (successors === undefined) this.#due.add(number)
    }
    const news: News[] = []
    for (const { number, group, order, successors } of directory.entries) {
      if (successors !== undefined || (order === undefined && !this.#due.has(number))) continue
      // The open batch may have recorded the answer already.
      const entry = directory.present(group)!
      const questions = this.#questions(entry)
      if (questions.length === 0) continue
      const checkpoint = this.#answers.get(number) ?? this.#ownCheckpoint(entry, questions)
      if (checkpoint === undefined) this.#ask(entry, questions)
      else news.push({ entry, questions, checkpoint })
      if (news.length === groupsMax) break
    }
    if (news.length === 0) return
    this.#recording = this.#record(news)
      .catch((error: unknown) => {
        // A group may have published more meanwhile, or this replica may no longer lead.
        logger.debug({ err: error }, 'the checkpoints of groups are not recorded yet')
        this.#retryAt = clock.monotonic() + retryMs
      })
      .finally(() => {
        for (const { entry } of news) this.#answers.delete(entry.number)
        this.#recording = undefined
      })
  }

  /** Sends the newest checkpoints of the requested groups to the leader, which may be this node. */
  #passOn(now: number): void {
    const { root, find, logger } = this.#options
    this.#requestedAt = now
    for (const entry of root.ledger.directory!.entries) {
      const group = toHex(entry.group)
      const member = this.#requested.delete(group) ? find(group) : undefined
      const checkpoint = member && newestCheckpoint(member, { treeSize: entry.recorded?.treeSize ?? 0 })
      checkpoint?.then(
        (found) => this.#sendToLeader(found),
        // The waiting client is told to ask again.
        (error: unknown) => logger.debug({ err: error, group }, 'could not prove the checkpoint of a group'),
      )
    }
    this.#requested.clear()
  }

  #sendToLeader(checkpoint: GroupCheckpoint): void {
    const { root, selfId, send } = this.#options
    const { leaderId } = root.replicator.status()
    if (leaderId === selfId) this.#take(selfId, checkpoint)
    else if (leaderId !== undefined) send(leaderId, { type: 'checkpointAnswer', checkpoint })
  }

  async #record(news: readonly News[]): Promise<void> {
    const reading = Promise.all(news.map((each) => this.#read(each)))
    this.#reading = reading
    const read = await reading
    const checkpoints = read.filter((each) => each !== undefined)
    if (checkpoints.length === 0) return
    const proposal = checkpointsProposal({ version: 1, checkpoints })
    // Writers may wait for the successors of an ended group. They are in the directory once the batch is closed.
    await this.#options.root.replica.propose({ ...proposal, receipt: true })
    for (const [i, { entry }] of news.entries()) if (read[i] !== undefined) this.#due.delete(entry.number)
  }

  /** The trail of this node may not reach back to the recorded checkpoint. Then another member has to prove it. */
  async #read({ entry, questions, checkpoint }: News): Promise<GroupCheckpoint | undefined> {
    try {
      return await checkpoint
    } catch (error) {
      this.#options.logger.debug({ err: error, group: toHex(entry.group) }, 'could not prove the checkpoint of a group')
      this.#ask(entry, questions)
      return undefined
    }
  }

  #ownCheckpoint(
    { group }: GroupEntry,
    questions: readonly CheckpointQuestion[],
  ): Promise<GroupCheckpoint> | undefined {
    const member = this.#options.find(toHex(group))
    if (member === undefined) return undefined
    for (const question of questions) {
      const checkpoint = newestCheckpoint(member, question)
      if (checkpoint !== undefined) return checkpoint
    }
    return undefined
  }

  /** The checkpoints that the root log needs from a group now. */
  #questions({ number, recorded, order, successors }: GroupEntry): CheckpointQuestion[] {
    if (successors !== undefined) return []
    const treeSize = recorded?.treeSize ?? 0
    const answer = order === undefined ? [] : [{ treeSize, order: order.number }]
    return this.#due.has(number) ? [...answer, { treeSize }] : answer
  }

  /**
   * Asks the next member, once the last one has had time to answer. A member without a newer checkpoint does not
   * answer.
   */
  #ask({ number, group, members: { members }, recorded }: GroupEntry, questions: readonly CheckpointQuestion[]): void {
    const { selfId, connected, send, clock } = this.#options
    const now = clock.monotonic()
    const asked = this.#asked.get(number)
    if (asked !== undefined && now < asked.at + retryMs) return
    const others = members.map(({ peerId }) => toHex(peerId)).filter((peer) => peer !== selfId && connected(peer))
    const [peer, ...next] = asked?.next ?? others
    if (peer === undefined) {
      // No member has a newer checkpoint, so the group has not grown. If it has an order, the next tick asks again.
      // A group without a record may still be starting, and a restored root log needs that leaf for its first snapshot.
      if (recorded !== undefined) this.#due.delete(number)
      this.#asked.delete(number)
      return
    }
    this.#asked.set(number, { at: now, next })
    for (const question of questions) send(peer, { type: 'checkpointQuestion', group, ...question })
  }

  /** Handles a frame of another node: a question to a member on this node, or an answer to this node. */
  receive(from: string, frame: CheckpointFrame): void {
    if (frame.type === 'checkpointAnswer') this.#take(from, frame.checkpoint)
    else void this.#answer(from, frame)
  }

  async #answer(to: string, { group, ...question }: Question): Promise<void> {
    const { find, send, logger } = this.#options
    const member = find(toHex(group))
    if (member === undefined || this.#readsForPeers >= readsMax) return
    this.#readsForPeers++
    try {
      const checkpoint = await newestCheckpoint(member, question)
      if (checkpoint !== undefined) send(to, { type: 'checkpointAnswer', checkpoint })
    } catch (error) {
      // The trail may not be here as far back as the recorded checkpoint. Another member is asked next.
      logger.debug({ err: error, code: errorCode(error) }, 'could not prove the checkpoint of a group to a peer')
    } finally {
      this.#readsForPeers--
    }
  }

  /** One wrong answer would get the whole entry refused, so each is checked separately. */
  #take(from: string, checkpoint: GroupCheckpoint): void {
    const { root, logger, clock } = this.#options
    const entry = root.ledger.directory?.present(checkpoint.group)
    if (entry === undefined) return
    const { number } = entry
    const now = clock.monotonic()
    const takenAt = this.#takenAt.get(number) ?? -Infinity
    const wasAskedSince = (this.#asked.get(number)?.at ?? -Infinity) > takenAt
    if (!wasAskedSince && now < takenAt + requestMs) return
    if (this.#wrong.areTooMany(from)) return
    try {
      checkGroupCheckpoint(root.ledger.registry, entry, checkpoint)
      this.#takenAt.set(number, now)
      this.#answers.set(number, checkpoint)
      this.#due.add(number)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      this.#wrong.count(from)
      // It may be an answer to an earlier question.
      logger.debug({ err: error, from }, 'a peer sent a checkpoint of a group that cannot be recorded')
    }
  }

  /** Resolves when no trail is being read. The root log may never answer, if its other replicas have stopped. */
  async idle(): Promise<void> {
    await Promise.allSettled([this.#reading])
  }
}

interface CheckpointQuestion {
  /** The tree size that the root log has recorded. */
  readonly treeSize: number
  /** Only a checkpoint that covers the answer to this order is wanted. */
  readonly order?: number | undefined
}

/**
 * The published checkpoint of a group if it answers the question, else undefined.
 *
 * Without the order the root log could not record the answer later, because it accepts only larger trees. So a
 * checkpoint that covers a new answer is returned for that order alone.
 */
function newestCheckpoint(
  { trail, ledger }: Pick<GroupMember, 'trail' | 'ledger'>,
  { treeSize, order }: CheckpointQuestion,
): Promise<GroupCheckpoint> | undefined {
  const note = trail.checkpoint()
  if (note === undefined) return undefined
  const checkpoint = checkpointIn(note)
  const { size } = checkpoint
  if (size <= treeSize) return undefined
  const { answeredOrder: answered } = ledger.role
  const leafIndex =
    answered !== undefined && answered.leaf >= treeSize && answered.leaf < size ? answered.leaf : undefined
  if (order !== (leafIndex === undefined ? undefined : answered?.order)) return undefined

  const prove = async (): Promise<GroupCheckpoint> => {
    const consistency = await consistencyProof(treeSize, size, (level, index, width) =>
      trail.readTile(level, index, width),
    )
    const head = { group: ledger.group, checkpoint: note, consistency }
    if (leafIndex === undefined) return head
    const leafRecord = await trail.readEntry(leafIndex)
    const path = await proveLeaf(trail, leafIndex, leafRecord, checkpoint)
    const answer = { leafRecord, signed: await trail.readSigned(leafIndex), path }
    return { ...head, answer: leafIndex === size - 2 ? answer : { ...answer, leafIndex } }
  }
  return prove()
}
