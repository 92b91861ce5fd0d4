/**
 * The logs of which this node has a replica: the root log, and each group of which the directory makes the node a
 * member. The node begins the successors of ended logs from a copy of their state, and joins other groups
 * (group-steps.ts). It leaves the groups that have replaced it or have ended (ended-group.ts).
 */
import {
  emptyBytes,
  equalBytes,
  errorCode,
  fromHex,
  Semaphore,
  toHex,
  type CipherlogError,
  type Clock,
  type Logger,
} from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import type { Successor } from '@cipherlog/machine'
import { clusterNow } from '../cluster-time.ts'
import type { JoiningMember } from './joining-member.ts'
import { mayLeave } from './ended-group.ts'
import type { ErasureFrame } from '../erase/earlier-logs.ts'
import { wholeLog } from '../erase/former-members.ts'
import type { GroupMember } from '../group-member.ts'
import type { GroupStores } from './group-stores.ts'
import { GroupQuestions, type GroupAnswer, type GroupQuestion } from './group-questions.ts'
import type { GroupRouter } from './group-router.ts'
import { electsWithout, isExchanged, isToCome, mayBegin, nextStep, type NodeView } from './group-steps.ts'
import { noLaterOrder } from './left-log.ts'
import { NodeTrails, type NodeTrailsOptions } from './node-trails.ts'
import type { TrailReader, Wal } from '@cipherlog/storage'
import type { TrailPiece, TrailRequest } from '../repair/trail-exchange.ts'
import { RangeCleanup } from './range-cleanup.ts'
import type { IsReceiving } from '../waiting-ticks.ts'
import type { BodyFrame } from '../bodies/body-questions.ts'
import { lackingLeavesOf } from '../repair/trail-holders.ts'
import { isLostGroup } from '../repair/restored-lineage.ts'

/** The time between two checks whether the node is still a member of each group. */
const lookMs = 1_000
/** Groups that are begun or opened concurrently. Each waits for its disk most of the time. */
const opensAtOnceMax = 8
/** The member of a sleeping group gets only one tick in this many, for its work other than Raft. */
const ticksAsleep = 10

export type GroupFrame = GroupQuestion | GroupAnswer | TrailRequest | TrailPiece | ErasureFrame | BodyFrame

export interface RunningGroupsOptions extends Pick<NodeTrailsOptions, 'seed' | 'oldestFirst' | 'claimRoom' | 'index'> {
  /** Peer id of this replica, in hex. */
  readonly selfId: string
  readonly root: GroupMember
  readonly stores: GroupStores
  readonly router: Pick<GroupRouter, 'add'>
  readonly connected: (peerId: string) => boolean
  readonly isReceiving?: IsReceiving
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: GroupFrame, bodies?: readonly Uint8Array[]) => boolean
  readonly wal: Pick<Wal, 'purge'>
  /** Whether the disk can take the first files of a group. */
  readonly hasRoom: () => boolean
  /** Whether there is room to purge the write-ahead log. */
  readonly canRewriteLog: () => boolean
  readonly sweepProgress: NodeTrailsOptions['sweepProgress']
  readonly clock: Pick<Clock, 'monotonic' | 'now'>
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

export class RunningGroups {
  readonly #options: RunningGroupsOptions
  /** The member of the root log, and then the others by generation. */
  #members: ReadonlyMap<string, GroupMember> = new Map()
  readonly #joining = new Map<string, JoiningMember>()
  /** The groups whose state has been fetched, so that they can be opened. */
  readonly #joined = new Set<string>()
  readonly #left = new Map<string, number>()
  readonly #lacking = new Set<string>()
  /** The groups that this node was joining when it last stopped, or whose state it had lost. */
  readonly #interrupted = new Set<string>()
  /** Those of them that it has not joined again, each with the nodes that have asked it to give up its files. */
  readonly #unopened = new Map<string, Set<string>>()
  /** The group whose files are being deleted. */
  #leaving: string | undefined
  /** The members that have halted because their files are damaged, and are not closed yet. */
  readonly #halted = new Map<string, CipherlogError>()
  /** The groups that do not run here because their files are damaged. */
  readonly #damaged = new Set<string>()
  /** For each member, the function that removes it from the router. */
  readonly #routes = new Map<string, () => void>()
  readonly #questions: GroupQuestions
  readonly #trails: NodeTrails
  readonly #cleanup: RangeCleanup<GroupMember>
  #work: Promise<void> | undefined
  #isKnown = false
  /** The node has left a group that still serves, and the write-ahead log has its entries. */
  #isPurgeDue = false
  #looked = { changes: '', until: 0 }
  /** The size of the root log, and the ticks since it changed. */
  #ticks = { treeSize: 0, sinceNews: 0 }
  #stopped = false

  constructor(options: RunningGroupsOptions) {
    this.#options = options
    const { selfId, stores, router, connected, send, wal, clock, logger, onFatal } = options
    this.#questions = new GroupQuestions({ connected, send, clock })
    this.#cleanup = new RangeCleanup({ logger, markers: stores.cleanupMarkers, stopped: () => this.#stopped })
    this.#trails = new NodeTrails({
      selfId,
      files: stores.trails,
      seed: options.seed,
      index: options.index,
      isReceiving: options.isReceiving,
      oldestFirst: options.oldestFirst,
      claimRoom: options.claimRoom,
      router,
      send,
      wal,
      clock,
      logger,
      onFatal,
      sweepProgress: options.sweepProgress,
      questions: this.#questions,
      running: () => this.members,
      find: (group) => this.#members.get(group),
      entries: () => this.#view.entries,
      nodes: () => this.#nodes(),
      canPurge: () => this.#reachesAllFiles && stores.readOnly !== true && options.canRewriteLog(),
    })
    this.#add(options.root)
  }

  /** The root log's member first, then the others in the order in which their logs began. */
  get members(): readonly GroupMember[] {
    return [...this.#members.values()]
  }

  /** @param group - its id in hex. */
  find(group: string): GroupMember | undefined {
    return this.#members.get(group)
  }

  /** The trail of a log, also if this node has no replica of it. @param group - its id in hex. */
  trailOf(group: string): TrailReader | undefined {
    return this.#members.get(group)?.trail ?? this.#trails.find(group)?.trail
  }

  get earlier(): NodeTrails['earlier'] {
    return this.#trails.earlier
  }

  get successors(): NodeTrails['successors'] {
    return this.#trails.successors
  }

  /** As {@link NodeTrails.lackingLeaves}. */
  lackingLeaves(member: GroupMember): number {
    return this.#trails.lackingLeaves(member)
  }

  /** Undefined until all groups are open, and while a ledger is older than the trail and may not know what is erased in it. */
  get trails(): Pick<NodeTrails, 'all' | 'lacking' | 'ended' | 'formerMembers'> | undefined {
    return this.#isKnown && !this.members.some(({ isRebuilding }) => isRebuilding) ? this.#trails : undefined
  }

  get #view(): NodeView<GroupMember> {
    const { selfId, root } = this.#options
    return {
      selfId,
      entries: root.ledger.directory?.entries ?? [],
      running: this.#members,
      // A group that waits to be opened must not be fetched a second time.
      joining: { has: (group) => this.#joining.has(group) || this.#joined.has(group) },
      left: this.#left,
      lacking: this.#lacking,
    }
  }

  /** The other nodes of the cluster: each has the root log. */
  #nodes(): string[] {
    const { root, selfId } = this.#options
    const { voters, learners, votersOutgoing } = root.replicator.status().configuration
    return [...new Set([...voters, ...learners, ...votersOutgoing])].filter((peer) => peer !== selfId)
  }

  #add(member: GroupMember): void {
    const { group } = member.ledger
    const [root, ...others] = [...this.#members.entries(), [toHex(group), member] as const]
    others.sort(([, a], [, b]) => a.ledger.generation - b.ledger.generation)
    this.#members = new Map([root!, ...others])
    this.#routes.set(toHex(group), this.#options.router.add(group, member))
  }

  /** Whether this node waits for the state of a group from its members. @param group - its id in hex. */
  isJoining(group: string): boolean {
    return this.#joining.has(group)
  }

  /** Whether this node has a replica of a group, or files of one that it has yet to open or delete. */
  holds(group: string): boolean {
    const isBetween =
      this.#joined.has(group) || this.#leaving === group || this.#interrupted.has(group) || !this.#isKnown
    return isBetween || this.#members.has(group) || this.#joining.has(group)
  }

  /** Whether no order can bring a group back to this node. @param group - its id in hex. */
  isBarredFrom(group: string): boolean {
    return this.#left.get(group) === noLaterOrder
  }

  /** The groups that damage keeps from running here, by their ids in hex. */
  get damaged(): ReadonlySet<string> {
    return this.#damaged
  }

  /** Otherwise files that hold erased data could look as if they were missing. */
  get #reachesAllFiles(): boolean {
    return this.#isKnown && this.#damaged.size === 0 && this.#halted.size === 0 && !this.#options.root.isRebuilding
  }

  /** Advances the timers of all members, and begins, joins and leaves groups. */
  tick(): void {
    this.#tickMembers()
    if (this.#stopped) return
    this.#trails.tick()
    // A log that is about to be opened has the same files as a trail without a replica.
    if (this.#isKnown && this.#work === undefined && this.#joined.size === 0) this.#trails.look(this.#joining)
    const view = this.#view
    this.#cleanup.tick(this.#members.values(), (member) => this.#isNeeded(view, member))
    if (this.#work === undefined && this.#isDue()) void this.openAll()
  }

  /**
   * A node may have hundreds of sleeping groups. A new leaf of the root log may concern any of them, so all get full
   * ticks for a while.
   */
  #tickMembers(): void {
    const { treeSize } = this.#options.root.ledger
    if (treeSize !== this.#ticks.treeSize) this.#ticks = { treeSize, sinceNews: 0 }
    const { sinceNews } = this.#ticks
    this.#ticks.sinceNews++
    for (const [i, member] of this.members.entries()) {
      const isDue = sinceNews < ticksAsleep || (sinceNews + i) % ticksAsleep === 0
      if (isDue || !member.replicator.isAsleep) member.tick()
      else member.replicator.tick()
    }
    for (const joining of this.#joining.values()) joining.tick()
  }

  /** Whether a group may still begin here with the data of a log. */
  #isNeeded(view: NodeView, { ledger }: GroupMember): boolean {
    // The root log is about to hand its data over.
    if (ledger.successors.length === 0 && ledger === this.#options.root.ledger && ledger.range === undefined)
      return true
    return ledger.successors.some((successor) => mayBegin(view, successor))
  }

  /** Whether a check is due. A change of the directory or the end of a log makes it due at once. */
  #isDue(): boolean {
    const { root, clock } = this.#options
    let changes = `${root.ledger.treeSize}`
    for (const { ledger } of this.#members.values()) changes += ledger.successors.length
    const now = clock.monotonic()
    if (this.#joined.size === 0 && changes === this.#looked.changes && now < this.#looked.until) return false
    this.#looked = { changes, until: now + lookMs }
    return true
  }

  /** Opens the groups that are here, and begins, joins or leaves groups as needed. A fault goes to `onFatal`. */
  openAll(): Promise<void> {
    this.#work ??= this.#openAll()
      .catch((error: unknown) => {
        if (!this.#stopped) this.#options.onFatal(error)
      })
      .finally(() => {
        this.#work = undefined
      })
    return this.#work
  }

  async #openAll(): Promise<void> {
    if (!this.#isKnown) await this.#openKnown()
    for (const [name, damage] of this.#halted) await this.#closeHalted(name, damage)
    if (this.#options.stores.readOnly === true) return
    for (const name of this.#joined) await this.#open(fromHex(name))
    // Its directory is older than one on which this node has acted.
    if (this.#options.root.isRebuilding) return
    await this.#leaveMoved()
    if (this.#isPurgeDue && this.#options.canRewriteLog()) {
      this.#isPurgeDue = false
      await this.#trails.leftEntries.purge()
    }
    await this.#discardInterrupted()
    await this.#leaveUnopened()
    while (!this.#stopped && this.#options.hasRoom()) {
      const beginning = this.#beginAll()
      await allOf(beginning)
      if (beginning.length > 0) continue
      const step = nextStep(this.#view)
      if (step?.type === 'join') await this.#join(step.entry)
      else {
        if (step !== undefined) this.#looked.until = 0
        return
      }
    }
  }

  /** Begins the groups that can begin, concurrently: writers wait for both halves of one that was split. */
  #beginAll(): Promise<void>[] {
    const beginning = new Map<string, Promise<void>>()
    while (beginning.size < opensAtOnceMax) {
      const view = this.#view
      const step = nextStep({ ...view, joining: { has: (group) => view.joining.has(group) || beginning.has(group) } })
      if (step?.type !== 'begin') break
      beginning.set(toHex(step.successor.group), this.#begin(step.successor, step.before))
    }
    return [...beginning.values()]
  }

  /** Opens the groups and trails from earlier runs. */
  async #openKnown(): Promise<void> {
    const { whole, lacking, left } = await this.#options.stores.known()
    for (const group of lacking) for (const set of [this.#lacking, this.#interrupted]) set.add(toHex(group))
    for (const group of lacking) this.#unopened.set(toHex(group), new Set())
    for (const { group, order } of left) this.#left.set(toHex(group), order)
    for (const group of [...lacking, ...left.map((each) => each.group)]) await this.#trails.keep(group)
    const semaphore = new Semaphore(opensAtOnceMax)
    await allOf(whole.map((group) => semaphore.take(async () => void (this.#stopped || (await this.#open(group))))))
    this.#isKnown = true
  }

  async #open(group: Uint8Array): Promise<void> {
    const { stores, connected } = this.#options
    let member: GroupMember
    try {
      member = await stores.open(group, this.#trails.before(group), (damage) => this.#halted.set(toHex(group), damage))
    } catch (error) {
      return await this.#doWithout(group, error)
    } finally {
      this.#joined.delete(toHex(group))
    }
    this.#lacking.delete(toHex(group))
    this.#add(member)
    // The node has halted meanwhile, perhaps because its disk was set back, so this member must not answer its peers either.
    if (this.#stopped) return member.halt()
    member.start()
    const { voters, learners } = member.replicator.status().configuration
    for (const peer of [...voters, ...learners]) if (connected(peer)) member.peerStateChanged(peer, true)
  }

  async #begin(successor: Successor, before: readonly GroupMember[]): Promise<void> {
    try {
      await this.#options.stores.begin(successor, before)
    } catch (error) {
      return this.#doWithout(successor.group, error)
    }
    await this.#open(successor.group)
  }

  /** Continues with the other groups if only this one lacks its state or is damaged. @throws any other error. */
  async #doWithout(group: Uint8Array, error: unknown): Promise<void> {
    const name = toHex(group)
    if (errorCode(error) === 'ERR_GROUP_STATE') return void this.#lacking.add(name)
    if (errorCode(error) !== 'ERR_GROUP_DAMAGED') throw error
    this.#options.logger.error({ err: error, group: name }, 'a group is damaged: the node continues without it')
    this.#damaged.add(name)
    // Only in memory: the next start tries again.
    this.#left.set(name, noLaterOrder)
    // Successors read their older values from this trail.
    const entry = this.#view.entries.find((each) => equalBytes(each.group, group))
    if (entry?.successors !== undefined && this.#trails.find(name) === undefined) await this.#trails.keep(group)
  }

  /** Closes a member that has met damage, and opens it again if that repairs the damage. */
  async #closeHalted(name: string, damage: CipherlogError): Promise<void> {
    const member = this.#members.get(name)
    if (member !== undefined) {
      this.#routes.get(name)?.()
      this.#members = new Map([...this.#members].filter(([other]) => other !== name))
      await member.stop()
      if (damage.code === 'ERR_STATE_DAMAGED') await this.#open(fromHex(name))
      else await this.#doWithout(fromHex(name), damage)
    }
    if (this.#halted.get(name) === damage) this.#halted.delete(name)
  }

  /** Fetches the state of a group from its members. */
  async #join({ group, members }: GroupEntry): Promise<void> {
    const { stores, router, root, onFatal } = this.#options
    const name = toHex(group)
    this.#interrupted.delete(name)
    this.#unopened.delete(name)
    await this.#trails.release(group)
    let joining: JoiningMember
    try {
      joining = await stores.join({ group, members, addresses: [...root.addresses.values()], root: root.ledger })
    } catch (error) {
      return this.#doWithout(group, error)
    }
    this.#left.delete(name)
    this.#lacking.add(name)
    const leave = router.add(group, joining)
    this.#routes.set(name, leave)
    this.#joining.set(name, joining)
    if (this.#stopped) return joining.halt()
    const goOn = async (): Promise<void> => {
      await joining.joined
      leave()
      if (this.#stopped || this.#joining.get(name) !== joining) return
      await joining.stop()
      // The node may have left the group meanwhile.
      if (this.#joining.get(name) !== joining) return
      this.#joining.delete(name)
      this.#joined.add(name)
    }
    goOn().catch(onFatal)
  }

  /** Leaves the groups that the directory gives to other nodes, once their members have removed this node. */
  async #leaveMoved(): Promise<void> {
    const { root } = this.#options
    for (const name of [...this.#members.keys(), ...this.#joining.keys()].slice(1)) {
      // The marker names the newest order that the directory shows. An open batch can have a later one that brings the
      // node back.
      if (root.ledger.openLeaves > 0) return
      const view = this.#view
      const group = fromHex(name)
      const entry = view.entries.find((each) => equalBytes(each.group, group))
      if (entry === undefined) continue
      const isLost = isLostGroup(entry)
      const member = this.#members.get(name)
      if (member !== undefined && this.#mayLeave(view, member, entry)) {
        await this.#leave(group, member)
        continue
      }
      if (!isLost && !isExchanged(view, group)) continue
      const joining = this.#joining.get(name)
      if (joining !== undefined) await this.#leave(group, joining)
      else if (member !== undefined && (isLost || this.#isRemoved(member, entry))) {
        await this.#leave(group, member)
        // Only members learn what a group erases in its own log, so the purge cannot wait for an erasure.
        this.#isPurgeDue = true
      }
    }
  }

  /** A move may have been declined while this node was down. No erasure would reach the snapshot that it had fetched. */
  async #discardInterrupted(): Promise<void> {
    for (const name of this.#interrupted) {
      if (!isExchanged(this.#view, fromHex(name))) continue
      await this.#options.stores.discardJoin?.(fromHex(name))
      this.#interrupted.delete(name)
    }
  }

  /** A replica that has lost its state keeps its entries, and no member here finds out that it was removed. */
  async #leaveUnopened(): Promise<void> {
    for (const [name, asking] of this.#unopened) {
      const group = fromHex(name)
      if (!isExchanged(this.#view, group) || this.#options.root.ledger.openLeaves > 0) continue
      const { members } = this.#view.entries.find((each) => equalBytes(each.group, group))!.members
      if (!members.some(({ peerId }) => asking.has(toHex(peerId)))) continue
      await this.#leave(group, { stop: () => this.#trails.release(group) })
      this.#unopened.delete(name)
    }
  }

  /** Whether the group has ended, and nobody needs its replica here any more. */
  #mayLeave(view: NodeView, member: GroupMember, entry: GroupEntry): boolean {
    if (entry.successors === undefined) return false
    return mayLeave(member, {
      selfId: view.selfId,
      entry,
      entries: view.entries,
      root: this.#options.root.ledger,
      now: clusterNow(this.#options.clock),
      holdsErased: this.#trails.earlier.awaits(entry.generation),
      isToCome: (group) => isToCome(view, group),
      ask: (peers) => this.#questions.ask(entry.group, peers),
    })
  }

  /**
   * While the configuration is joint, the group may still need this replica. The members report when it is removed. A
   * recovering replica first finds out how it may have voted.
   */
  #isRemoved(member: GroupMember, entry: GroupEntry): boolean {
    const { group, members } = entry
    const peers = members.members.map(({ peerId }) => toHex(peerId))
    const removals = [...this.#questions.ask(group, peers).values()].flatMap(({ removedAt }) => removedAt ?? [])
    for (const removedAt of removals) member.notMember(removedAt)
    const { membership, replicator } = member
    // A replica that was started again after its removal does not know that it ever was a member.
    const reports = removals.filter((index) => index >= replicator.status().commitIndex).length
    const wasRemoved = membership === 'joining' && reports > 0
    return (membership === 'removed' || wasRemoved) && electsWithout(entry, reports) && !replicator.isRecovering
  }

  async #leave(group: Uint8Array, member: Pick<GroupMember, 'stop'>): Promise<void> {
    const { stores, root, logger } = this.#options
    const name = toHex(group)
    const order = root.ledger.role.lastOrder ?? 0
    this.#leaving = name
    await stores.leave(group, order)
    this.#left.set(name, order)
    this.#routes.get(name)?.()
    await this.#trails.leftEntries.during(async () => {
      this.#members = new Map([...this.#members].filter(([other]) => other !== name))
      for (const known of [this.#routes, this.#joining, this.#joined, this.#lacking]) known.delete(name)
      await member.stop()
      // This comes first, because the trail cannot be read until then.
      await this.#trails.keep(group)
      await stores.clear(group)
    })
    this.#leaving = undefined
    logger.info({ group: name }, 'this node has left a group')
  }

  receiveErasure(from: string, frame: ErasureFrame): void {
    const { by, erasure, generation } = frame
    const [name, leaf] = [toHex(by), frame.type === 'bodiesGone' ? frame.leaf : frame.bodies[0]!.leaf]
    if (leaf === wholeLog) {
      const member = this.#members.get(name)
      if (frame.type === 'bodiesGone') return member && this.#trails.formerMembers.receive(member, from, frame)
      this.#unopened.get(name)?.add(from)
      // A group that is about to be joined or opened is in none of the lists.
      if (this.#work !== undefined || !isExchanged(this.#view, by)) return
      if (this.holds(name) || this.#unopened.has(name)) return
      // A node that never had the group need not rewrite its write-ahead log.
      if (!this.#left.has(name) && !this.#lacking.has(name) && !this.#halted.has(name) && !this.#trails.find(name))
        return void this.#options.send(from, { type: 'bodiesGone', by, erasure, generation, leaf })
    }
    if (this.#reachesAllFiles) this.#trails.earlier.receive(from, frame)
  }

  receive(from: string, frame: GroupQuestion | GroupAnswer): void {
    if (frame.type === 'groupAnswer') {
      this.#questions.receive(from, frame)
      const { group, trailFrom } = frame
      this.#members.get(toHex(group))?.receive(from, { type: 'replicaStatus', group, trailFrom }, emptyBytes)
      return
    }
    const answer = this.#answer(from, frame.group)
    if (answer !== undefined) this.#options.send(from, { type: 'groupAnswer', group: frame.group, ...answer })
  }

  /** Describes the trail and the membership that this node has for a group. */
  #answer(from: string, group: Uint8Array): Omit<GroupAnswer, 'type' | 'group'> | undefined {
    const member = this.#members.get(toHex(group))
    if (member === undefined) {
      const kept = this.#trails.find(toHex(group))
      return kept && { trailFrom: lackingLeavesOf(kept.store!), treeSize: kept.size }
    }
    const { configuration, commitIndex } = member.replicator.status()
    const { voters, learners, votersOutgoing } = configuration
    const hasPart = [voters, learners, votersOutgoing].some((peers) => peers.includes(from))
    const treeSize = member.replica.publishedSize
    return { trailFrom: lackingLeavesOf(member.trail), treeSize, ...(hasPart ? {} : { removedAt: commitIndex }) }
  }

  /** Stops all members at once, after a fault in one of them. */
  halt(): void {
    this.#stopped = true
    this.successors.questions.stop()
    for (const member of [...this.#members.values(), ...this.#joining.values()]) member.halt()
  }

  /**
   * Stops all members but the root log's. Resolves when no write is in progress. A group reads the trail of its
   * predecessor, so it stops first.
   * @param idle - resolves when nobody else reads their trails.
   */
  async stop(idle: () => Promise<void>): Promise<void> {
    this.#stopped = true
    this.successors.questions.stop()
    await this.#work
    await idle()
    for (const joining of this.#joining.values()) await joining.stop()
    for (const member of this.members.slice(1).reverse()) await member.stop()
    await this.#trails.stop()
  }
}

/** Waits for all promises even if one rejects, so that no work continues after the error is thrown. */
async function allOf(works: readonly Promise<void>[]): Promise<void> {
  for (const result of await Promise.allSettled(works)) if (result.status === 'rejected') throw result.reason
}
