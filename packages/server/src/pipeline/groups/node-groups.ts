/**
 * The root log and the groups of a node together: which of them run here (running-groups.ts), the work that their
 * leaders do for each other, and the orders that operators give.
 */
import { RefusedError, equalBytes, errorCode, toHex } from '@cipherlog/core'
import { splitOrigin, type OrderedChange } from '@cipherlog/format'
import { orderProposal } from '@cipherlog/machine'
import type { TrailReader } from '@cipherlog/storage'
import type { Readiness, TrailHealth } from '../../node-api.ts'
import { readinessOf, type Problem, type ProblemCode } from '../../problem.ts'
import type { GroupMember } from '../group-member.ts'
import { CheckpointRecorder, type CheckpointFrame } from '../root/checkpoint-recorder.ts'
import { packLeaves } from '../erase/erased-leaves.ts'
import { NodeRetention } from '../retention/node-retention.ts'
import type { SweepProgress } from '../retention/sweep-progress.ts'
import { inMemoryMarker } from '../marker.ts'
import type { LocalTrail } from '../repair/trail-repairs.ts'
import { TrailScrubber, type ScrubPosition, type TrailScrubberOptions } from '../repair/trail-scrubber.ts'
import { LogLength, type LogLengthOptions } from '../snapshots/log-length.ts'
import { clusterNow } from '../cluster-time.ts'
import { keptShares, type DiskReserve } from '../space/disk-reserve.ts'
import type { PeerDisks, SpaceReport } from '../space/peer-disks.ts'
import type { SpaceAdmission } from '../space/space-admission.ts'
import { Reclaimer } from '../space/reclaimer.ts'
import { lossProblems, reportLosses, type LossReport } from '../repair/trail-losses.ts'
import type { GroupHeader, GroupRouter } from './group-router.ts'
import { RunningGroups, type GroupFrame, type RunningGroupsOptions } from './running-groups.ts'
import { timeAheadProblems } from './time-ahead.ts'

/** The frames between nodes that are not addressed to a member of a group. */
export type NodeFrame = CheckpointFrame | GroupFrame | SpaceReport

/** How a node scrubs, repairs and backfills its trails. */
export interface TrailUpkeep
  extends Pick<TrailScrubberOptions, 'bytesPerSecond' | 'marker'>, Pick<RunningGroupsOptions, 'seed' | 'oldestFirst'> {
  /** Called with the number of files that this disk had damaged, once they are repaired. */
  readonly onRepaired?: (files: number) => void
}

export interface NodeGroupsOptions
  extends
    Omit<RunningGroupsOptions, 'router' | 'send' | 'seed' | 'oldestFirst' | 'claimRoom' | 'hasRoom' | 'canRewriteLog'>,
    Pick<LogLengthOptions, 'bytesMax'> {
  readonly wal: RunningGroupsOptions['wal'] & LogLengthOptions['wal']
  readonly router: Pick<GroupRouter, 'add' | 'receive'>
  readonly reserve: DiskReserve
  readonly peerDisks: PeerDisks
  readonly spaceAdmission: Pick<SpaceAdmission, 'checkOrder'>
  readonly sweepProgress: SweepProgress
  /** Default: damage that reads meet is repaired, and nothing is scrubbed. */
  readonly trails?: TrailUpkeep | undefined
  /** Keeps the bodies whose retention has expired. */
  readonly pauseRetention?: boolean | undefined
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: NodeFrame, bodies?: readonly Uint8Array[]) => boolean
}

export class NodeGroups {
  readonly #options: NodeGroupsOptions
  readonly #running: RunningGroups
  readonly #recorder: CheckpointRecorder
  readonly #logLength: LogLength
  readonly #reclaimer: Reclaimer
  readonly #scrubber: TrailScrubber
  readonly #retention: NodeRetention

  constructor(options: NodeGroupsOptions) {
    this.#options = options
    const { selfId, root, stores, router, wal, bytesMax, send, connected, clock, logger, onFatal } = options
    const find = (group: string) => this.find(group)
    const { sweepProgress, reserve } = options
    const {
      bytesPerSecond = 0,
      marker = inMemoryMarker<ScrubPosition>(),
      seed,
      oldestFirst,
      onRepaired,
    } = options.trails ?? {}
    this.#running = new RunningGroups({
      selfId,
      root,
      stores,
      router,
      connected,
      isReceiving: options.isReceiving,
      send,
      wal: { purge: async () => this.canRewriteLog() && wal.purge() },
      sweepProgress,
      seed,
      index: options.index,
      oldestFirst,
      claimRoom: reserve.claimForTrail,
      hasRoom: () => reserve.fits(0, keptShares.upkeep),
      canRewriteLog: () => this.#reclaimer.canRewriteLog(),
      clock,
      logger,
      onFatal,
    })
    this.#scrubber = new TrailScrubber({
      trails: () => this.#running.trails?.all(),
      groups: { entries: () => root.ledger.directory?.entries, runs: (group) => find(group) !== undefined },
      bytesPerSecond,
      marker,
      canErase: (head) => this.root.ledger.erasures.canErase(head),
      clock,
      logger,
      // The repaired pack may have bodies again that retention had dropped.
      onChange: ({ origin }, tile) =>
        sweepProgress.invalidate(splitOrigin(origin).generation, tile * packLeaves, (tile + 1) * packLeaves),
      onRepaired: (files, wasOpen, { origin, tile }) => {
        if (!wasOpen) onRepaired?.(files)
        this.members.find(({ ledger }) => ledger.origin === origin)?.ownSnapshots.repaired(tile)
      },
      onFatal,
    })
    this.#retention = new NodeRetention({
      members: () => this.members,
      earlier: this.#running.earlier,
      endedTrails: () => this.#running.trails?.ended() ?? [],
      judge: this.successors.judge.judgeForRetention,
      progress: sweepProgress,
      reserve: options.reserve,
      clock,
      logger,
      onFatal,
    })
    this.#recorder = new CheckpointRecorder({ selfId, root, find, send, connected, clock, logger })
    this.#logLength = new LogLength({ wal, bytesMax, reserve, members: () => this.members, clock, onFatal })
    this.#reclaimer = new Reclaimer({ reserve, wal, members: () => this.members, clock, onFatal })
    reserve.countUnwritten(() =>
      this.members.reduce((sum, { ownSnapshots }) => sum + ownSnapshots.unwrittenTrailBytes, 0),
    )
  }

  get successors(): RunningGroups['successors'] {
    return this.#running.successors
  }

  get root(): GroupMember {
    return this.#options.root
  }

  /** The member of the root log, and then the others in the order in which their logs began. */
  get members(): readonly GroupMember[] {
    return this.#running.members
  }

  /** @param group - its id in hex. */
  find(group: string): GroupMember | undefined {
    return this.#running.find(group)
  }

  /** As {@link RunningGroups.isJoining}. */
  isJoining(group: string): boolean {
    return this.#running.isJoining(group)
  }

  /** As {@link RunningGroups.holds}. */
  holds(group: string): boolean {
    return this.#running.holds(group)
  }

  /** The trail of a log, also of one that has no replica here. @param group - its id in hex. */
  trailOf(group: string): TrailReader | undefined {
    return this.#running.trailOf(group)
  }

  /** Every trail on this disk; none until all groups are open. */
  get localTrails(): readonly Pick<LocalTrail, 'origin' | 'store'>[] {
    return this.#running.trails?.all() ?? []
  }

  /** As {@link RunningGroups.lackingLeaves}. */
  lackingLeaves(member: GroupMember): number {
    return this.#running.lackingLeaves(member)
  }

  /** Undefined until all groups are open. */
  get losses(): LossReport | undefined {
    const trails = this.#running.trails?.all()
    // A trail that has not begun here has no gap to count.
    const absent = this.#missingCopies(false).filter(({ code }) => code !== 'member-gone').length * packLeaves
    const due = this.#scrubber.isRecheckDue ? packLeaves : 0
    return trails && reportLosses(trails, this.#scrubber, this.trailHealth.missingLeaves + absent + due)
  }

  /** As {@link TrailScrubber.searchAgain}. */
  searchAgain(): void {
    this.#scrubber.searchAgain()
  }

  /** As {@link TrailScrubber.acceptLoss}. */
  acceptLoss(name: string): Promise<boolean> {
    return this.#scrubber.acceptLoss(name)
  }

  /** As {@link TrailScrubber.mend}. */
  mendTile(origin: string, tile: number): Promise<void> {
    return this.#scrubber.mend(origin, tile)
  }

  get trailHealth(): TrailHealth {
    const stores = this.#running.trails?.all().map(({ store }) => store) ?? this.members.map(({ trail }) => trail)
    const gaps = stores.map(({ trailFrom, held, marks }) => trailFrom - held + marks.openLeaves)
    const missing = [...gaps, ...this.root.backfill.missingTrees.map(({ treeSize }) => treeSize)]
    return { ...this.#scrubber.health, missingLeaves: missing.reduce((sum, leaves) => sum + leaves, 0) }
  }

  /** Asks the root log to record the newest checkpoint of a group within seconds. @param group - its id in hex. */
  recordSoon(group: string): void {
    this.#recorder.request(group)
  }

  /** A frame of an authenticated peer. @throws CipherlogError if the peer is at fault: its connection ends. */
  receive(from: string, header: GroupHeader | NodeFrame, bodies: Uint8Array): void {
    const { type } = header
    if (type === 'checkpointQuestion' || type === 'checkpointAnswer') this.#recorder.receive(from, header)
    else if (type === 'groupQuestion' || type === 'groupAnswer') this.#running.receive(from, header)
    else if (type === 'erasedBodies' || type === 'bodiesGone') this.#running.receiveErasure(from, header)
    else if (type === 'bodyQuestion' || type === 'bodyAnswer') this.successors.questions.receive(from, header)
    else if (type === 'spaceReport') this.#options.peerDisks.receive(from, header)
    else this.#options.router.receive(from, header, bodies)
  }

  /** The problems of all its members. */
  problems(): readonly Problem[] {
    const own = this.members.flatMap((member, i) => {
      if (i === 0) return member.problems()
      // An order has moved the group elsewhere, and the node leaves it by itself.
      if (member.membership === 'removed') return []
      const group = `group ${toHex(member.ledger.group)}`
      const entry = this.root.ledger.directory?.entries.find((each) => equalBytes(each.group, member.ledger.group))
      // The other members of an ended group may have left already, and its successors serve its data.
      const matters = ({ code }: Problem): boolean => code !== 'no-leader' || entry?.successors === undefined
      return member
        .problems()
        .filter(matters)
        .map((problem) => ({
          ...problem,
          subject: problem.subject === 'cluster' ? group : `${problem.subject} ${group}`,
          says: `${group}: ${problem.says}`,
        }))
    })
    const isNew = ({ code, subject }: Problem): boolean =>
      !own.some((each) => each.code === code && each.subject === subject)
    const trails = this.localTrails
    const formerMembers = this.#running.trails?.formerMembers
    return [
      ...own,
      ...this.#withoutMajority().filter(isNew),
      ...lossProblems(trails, this.#scrubber.cuts, this.#options.selfId),
      ...this.#missingCopies(trails.some(({ store }) => store.marks.openLeaves > 0)),
      ...this.#lostFiles(),
      ...this.successors.judge.unfinished.problems(),
      ...this.members.slice(1).flatMap((member) => formerMembers?.problems(member) ?? []),
      ...this.members.flatMap(({ ledger }) => timeAheadProblems(ledger, clusterNow(this.#options.clock))),
    ]
  }

  /** The files of trails that are damaged or missing here, and that no other replica has supplied. */
  #lostFiles(): Problem[] {
    const inGaps = [
      ...this.members.flatMap(({ ledger, backfill: { lacking } }) => (lacking ? [[toHex(ledger.group), lacking]] : [])),
      ...(this.#running.trails?.lacking() ?? []),
    ]
    const files = [
      ...this.#scrubber.unrepaired.map(({ origin, path }) => `${path} of ${origin}`),
      ...inGaps.map(([group, path]) => `${path} of group ${group}`),
    ]
    if (files.length === 0) return []
    const { selfId } = this.#options
    const others = files.length === 1 ? '' : `, and of ${files.length - 1} more`
    const says = `no replica has supplied to ${selfId} an intact copy of the trail file ${files[0]}${others}`
    const action =
      'start the nodes that are down and replace none; if all are up, name a backup in `storage.seed`, at a path that the node can read'
    return [{ code: 'trail-damaged', severity: 'warning', subject: `replica ${selfId}`, says, action }]
  }

  /** The logs that have fewer copies than members, and so bear fewer failures than their size suggests. */
  #missingCopies(hasOpenTiles: boolean): Problem[] {
    const { root, selfId } = this.#options
    const { voters, learners, votersOutgoing } = root.replicator.status().configuration
    const nodes = new Set([...voters, ...learners, ...votersOutgoing])
    const problems: Problem[] = []
    const hasSeed = this.#options.trails?.seed !== undefined
    const keep = hasSeed
      ? 'keep the backup at the path in `storage.seed`, where the node must be able to read it, and '
      : ''
    const action = `${keep}stop or replace no other node until this has ended`
    // An operator deletes that backup as soon as no history is reported missing.
    const warn = (code: ProblemCode, subject: string, says: string, advice = action): void =>
      void problems.push({
        code,
        severity: 'warning',
        subject,
        says,
        action: advice,
        isPrompt: hasSeed && code === 'history-missing',
      })
    if (
      hasOpenTiles ||
      root.trail.trailFrom > 0 ||
      root.backfill.missingTrees.length > 0 ||
      root.olderTrails.areWhole?.() === false
    )
      warn('history-missing', `replica ${selfId}`, 'this replica lacks a part of the history')
    const { damaged } = this.#running
    for (const group of damaged) {
      const says = `group ${group}: the files of this replica are damaged or missing, so it cannot vote`
      warn(
        'state-missing',
        `replica ${selfId} group ${group}`,
        says,
        'stop the node and run `cipherlog node fsck`, or replace it',
      )
    }
    for (const entry of root.ledger.directory?.entries ?? []) {
      if (entry.successors !== undefined) continue
      const group = toHex(entry.group)
      const members = entry.members.members.map(({ peerId }) => toHex(peerId))
      const comes = entry.order?.change.type === 'move' ? entry.order.change.comes : undefined
      if (comes !== undefined && toHex(comes) === selfId && this.#running.isBarredFrom(group)) {
        const says = `group ${group} cannot move to ${selfId}, because damage has cost that node the record of its earlier part in it`
        const cancel = `run \`cipherlog cluster groups cancel ${group}\`, and choose another node or replace this one`
        warn('move-slow', `replica ${selfId} group ${group}`, says, cancel)
      }
      if (!members.includes(selfId) || damaged.has(group)) continue
      const member = this.find(group)
      const subject = `replica ${selfId} group ${group}`
      if (member === undefined) {
        warn('state-missing', subject, `group ${group}: this replica lacks the state, and cannot vote`)
      } else if (member.trail.trailFrom > 0 || member.olderTrails.areWhole?.() === false) {
        warn('history-missing', subject, `group ${group}: this replica lacks a part of the history`)
      }
      // A node that is joining or replaying does not know the present nodes yet.
      const gone = nodes.has(selfId) ? members.find((peerId) => !nodes.has(peerId)) : undefined
      if (gone === undefined) continue
      const move = `run \`cipherlog cluster groups move ${group} --from ${gone} --to NODE\``
      warn('member-gone', `group ${group}`, `group ${group} has the member ${gone}, which has left the cluster`, move)
    }
    return problems
  }

  /** A group that sleeps does not notice that it has lost its majority, and all of its members may be down. */
  #withoutMajority(): Problem[] {
    const { root, selfId, connected } = this.#options
    const isDown = (peer: string): boolean => peer !== selfId && !connected(peer)
    if (root.ledger.directory === undefined) return []
    return root.ledger.directory.entries.flatMap(({ group, successors, members }): Problem[] => {
      if (successors !== undefined) return []
      const down = members.members.map(({ peerId }) => toHex(peerId)).filter(isDown)
      if (members.members.length - down.length >= members.quorum) return []
      const subject = `group ${toHex(group)}`
      const action = `start node ${down.join(', ')}, or repair the network`
      return [{ code: 'no-leader', severity: 'critical', subject, says: `${subject} has no majority`, action }]
    })
  }

  ready(): Readiness {
    return readinessOf(this.problems())
  }

  /** Advances all timers. */
  tick(): void {
    this.#running.tick()
    this.#options.peerDisks.tick()
    this.#recorder.tick()
    this.#logLength.tick()
    if (this.#options.stores.readOnly !== true) this.#reclaimer.tick()
    this.#scrubber.tick()
    if (this.#options.pauseRetention !== true) this.#retention.tick()
  }

  /** As {@link Reclaimer.claimRewrite}. */
  canRewriteLog(): boolean {
    return this.#reclaimer.claimRewrite()
  }

  /** Opens the groups that have data here, and those that can begin. A fault goes to `onFatal`. */
  openAll(): Promise<void> {
    return this.#running.openAll()
  }

  /**
   * A routing key near the middle of a group's keys. Undefined if the group has no replica here, or its keys cannot be
   * divided.
   */
  async splitPointOf(group: Uint8Array): Promise<Uint8Array | undefined> {
    const member = this.find(toHex(group))
    try {
      // A follower applies acknowledged writes only after a while, unless a caller waits for them.
      if (member?.ledger.hasEnded === false) await member.replica.caughtUp()
    } catch (error) {
      // A group without a leader can still be given an order, and the keys here are then the best advice.
      if (!['ERR_NOT_LEADER', 'ERR_UNAVAILABLE', 'ERR_BUSY'].includes(errorCode(error) ?? '')) throw error
    }
    return (await member?.ledger.splitPoint())?.at
  }

  /**
   * Orders a group to split. Resolves once the root log has the order.
   * @param at - first routing key of the upper half; default: near the middle of its keys.
   * @returns the number of the order.
   * @throws NotLeaderError; RefusedError `ERR_GROUP_ORDER`, `ERR_OTHER_GROUP`, `ERR_DISK_FULL`.
   */
  async split(group: Uint8Array, at?: Uint8Array): Promise<number> {
    const splitPoint = at ?? (await this.splitPointOf(group))
    if (splitPoint === undefined) {
      throw new RefusedError('ERR_GROUP_ORDER', 'This replica cannot find a split point for the group; name one.')
    }
    return this.#order(group, { type: 'split', at: splitPoint })
  }

  /**
   * Orders a group to add, remove or replace a node. Resolves once the root log has the order.
   * @param change - peer ids, 16 bytes each: at least one.
   * @returns the number of the order.
   * @throws as {@link NodeGroups.split}
   */
  move(group: Uint8Array, change: { readonly comes?: Uint8Array; readonly goes?: Uint8Array }): Promise<number> {
    return this.#order(group, { type: 'move', ...change })
  }

  /**
   * Orders two neighbours to become one group. They have the same members. Resolves once the root log has the order.
   * @param right - the group whose range begins where that of `left` ends.
   * @returns the number of the order.
   * @throws as {@link NodeGroups.split}
   */
  merge(left: Uint8Array, right: Uint8Array): Promise<number> {
    return this.#order(left, { type: 'merge', with: right })
  }

  async #order(group: Uint8Array, change: OrderedChange): Promise<number> {
    const { ledger, replica } = this.#options.root
    const members = ledger.directory?.entries.find((each) => equalBytes(each.group, group))?.members.members ?? []
    const growing = change.type === 'move' ? [change.comes ?? []].flat() : members.map(({ peerId }) => peerId)
    this.#options.spaceAdmission.checkOrder(growing.map((peerId) => toHex(peerId)))
    const number = (ledger.role.lastOrder ?? 0) + 1
    // The group learns of the order once the batch is closed.
    await replica.propose({ ...orderProposal({ version: 1, number, group, change }), receipt: true })
    return number
  }

  /** Stops all members at once, after a fault in one of them. */
  halt(): void {
    this.#scrubber.halt()
    this.#running.halt()
  }

  /** Stops all members but the root log's. Resolves when no write is in progress. */
  async stop(): Promise<void> {
    await this.#scrubber.stop()
    await this.#logLength.idle()
    await this.#reclaimer.idle()
    // An erasure may be queued behind a fetch from a peer, which ends with the member. Closing a trail waits for both.
    this.#retention.stop()
    await this.#running.stop(() => this.#recorder.idle())
    await this.#options.sweepProgress.save()
  }
}
