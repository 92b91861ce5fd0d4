/**
 * A replica of a group that has no state: it is new to the group, or lacks the data with which the group began. The
 * leader of the group notices its empty log, and offers a snapshot.
 *
 * Invariants:
 * - It never votes. Two replicas with empty logs could elect each other, and the group would begin a second time.
 * - While it is recovering, it acknowledges nothing at all. It may have voted for a later leader.
 */
import { equalBytes, toHex } from '@cipherlog/core'
import { fromStoredConfState } from '@cipherlog/format'
import { splitPayloads } from '@cipherlog/format/peer-frame'
import { confStateOf } from '@cipherlog/raft'
import { openMemoryTrail } from '@cipherlog/storage'
import type { OfferedSnapshot, SnapshotReceiver } from '../../replicator.ts'
import type { AppliedState } from '../applied-state.ts'
import { toRaftMessage } from '../consensus/peer-messages.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'
import { readRaftState } from '../consensus/raft-state.ts'
import { createInstaller, createReplicator, type GroupMemberOptions } from '../member-options.ts'
import { isUnused } from './begin-log.ts'
import { emptyLog } from './left-log.ts'
import type { GroupToJoin } from './group-stores.ts'
import type { GroupEndpoint, GroupHeader } from './group-router.ts'
import { Members } from '../membership/members.ts'
import type { SnapshotInstaller } from '../snapshots/snapshot-installer.ts'
import { DiskReserve } from '../space/disk-reserve.ts'
import { FollowerSpace } from '../space/follower-space.ts'

/** The Raft messages that it handles. It ignores those that ask for its vote or make it leader. */
const handledTypes: ReadonlySet<string> = new Set(['append', 'heartbeat', 'snapshot'])

/** Ticks between two questions during recovery. */
const askTicks = 10

/** The contents of an empty log. */
const noEntries = { hardState: undefined, baseIndex: 0, baseTerm: 0, baseTime: 0, refs: [], holes: [] }

interface Parts extends Pick<GroupMemberOptions, 'send' | 'onFatal'> {
  readonly selfId: string
  readonly group: Uint8Array
  readonly members: Members
  readonly isRecovering: boolean
  readonly replicator: RaftReplicator
  readonly space: FollowerSpace
  readonly installer: SnapshotInstaller
  readonly receiver: SnapshotReceiver
  readonly applied: () => AppliedState
  readonly joined: Promise<void>
}

export class JoiningMember implements GroupEndpoint {
  readonly #parts: Parts
  #installing: Promise<void> | undefined
  #ticks = 0

  private constructor(parts: Parts) {
    this.#parts = parts
  }

  /** Resolves once the state, the trail and the beginning of the log are durable. */
  get joined(): Promise<void> {
    return this.#parts.joined
  }

  /**
   * @param options - those of the member that follows it. The stores are empty, except for files of an earlier attempt.
   */
  static async open(
    options: GroupMemberOptions,
    { group, members: { members }, addresses, root }: GroupToJoin,
  ): Promise<JoiningMember> {
    const { stores, keys, logger, send, connected, diskReserve: reserve = new DiskReserve(), onFatal } = options
    const { wal, contents } = stores
    const isRecovering = contents.recovery !== undefined || stores.readOnly === true
    const selfId = toHex(keys.peerId)
    const confState = confStateOf(members.map(({ peerId }) => toHex(peerId)))
    // A crash may have interrupted the beginning of the group here, after its log had begun.
    const isBegun = !isRecovering && contents.baseIndex > 0 && isUnused(contents)
    if (isBegun) await emptyLog(wal, group, contents)
    const log = isRecovering || isBegun ? noEntries : contents
    const state = await readRaftState({ group, wal, contents: log, applied: 0, confState, confIndex: 0 })
    const replicator = createReplicator(options, root.registry, { group, state, onFatal })
    // The files of an earlier trail are kept, and the new trail reuses those that fit.
    let applied: AppliedState = { state: stores.state, trail: await openMemoryTrail(0), ledger: root }
    const { promise: joined, resolve: onJoined } = Promise.withResolvers<void>()
    const known = new Members({ selfId, replicator, addresses, connected, logger })
    const installer = createInstaller(options, {
      cluster: root.registry.cluster,
      group,
      members: known,
      applied: () => applied,
      // The members of a group never change by a transition, so no note of one is needed.
      trailOf: () => ({ file: () => Promise.resolve(undefined) }),
      leave: () => Promise.resolve(),
      enter: (next) => {
        applied = next
      },
      begin: () => Promise.resolve(onJoined()),
      onFatal,
    })
    /**
     * The members that the directory names now must confirm a snapshot. The members in the snapshot itself may all have
     * left, because an idle group keeps its first snapshot.
     */
    const confirmed = (offer: OfferedSnapshot): OfferedSnapshot => {
      const entry = root.directory?.entries.find((each) => equalBytes(each.group, group))
      const voters = (entry?.members.members ?? members).map(({ peerId }) => toHex(peerId))
      return { ...offer, configuration: { ...offer.configuration, voters, votersOutgoing: [] } }
    }
    const receiver: SnapshotReceiver = {
      fetch: (offer, from) => installer.fetch(confirmed(offer), from),
      install: (offer) => installer.install(offer),
      installed: (offer) => installer.installed(offer),
    }
    replicator.onSnapshotOffer(receiver)
    return new JoiningMember({
      selfId,
      receiver,
      group,
      members: known,
      isRecovering,
      replicator,
      space: new FollowerSpace({ selfId, group, replicator, reserve, connected }),
      installer,
      joined,
      send,
      onFatal,
      applied: () => applied,
    })
  }

  receive(from: string, header: GroupHeader, bodies: Uint8Array): void {
    const { selfId, isRecovering, space, installer, onFatal } = this.#parts
    if ('term' in header) {
      if (isRecovering || !handledTypes.has(header.type)) return
      const message = toRaftMessage(header, from, selfId)
      const payloads = header.type === 'append' ? splitPayloads(header.entries, bodies) : []
      if (message !== undefined) space.receive(message, payloads)
    } else if (header.type === 'snapshotAnswer' || header.type === 'chunk') {
      installer.receive(from, header, bodies)
    } else if (header.type === 'doubtAnswer' && isRecovering && header.log?.snapshot !== undefined) {
      const { index, digest, confState } = header.log.snapshot
      const offer = { index, digest, configuration: fromStoredConfState(confState) }
      this.#installing ??= this.#install(offer, from)
        .catch(onFatal)
        .finally(() => (this.#installing = undefined))
    }
  }

  /**
   * Asks the members for their newest snapshot, and installs it. The member that follows this one completes the
   * recovery.
   */
  #askInRecovery(): void {
    const { group, members, send } = this.#parts
    if (this.#installing !== undefined || this.#ticks++ % askTicks !== 0) return
    for (const peer of members.connected()) {
      send(peer, { type: 'doubtQuestion', group, nonce: this.#ticks, fromIndex: 1, anyLog: true }, [])
    }
  }

  async #install(offer: OfferedSnapshot, from: string): Promise<void> {
    const { receiver } = this.#parts
    if (!(await receiver.fetch(offer, from))) return
    await receiver.install(offer)
    receiver.installed(offer)
  }

  peerStateChanged(): void {}

  /** The Raft core gets no ticks, so it never starts an election. */
  tick(): void {
    this.#parts.installer.tick()
    if (this.#parts.isRecovering) this.#askInRecovery()
  }

  /** Answers no peer and begins no write from now on. */
  halt(): void {
    this.#parts.replicator.stop()
    this.#parts.installer.stop()
  }

  /** Resolves when no write is in progress. */
  async stop(): Promise<void> {
    const { installer, applied } = this.#parts
    this.halt()
    await this.#installing
    await installer.ended()
    const { trail, state } = applied()
    await trail.close()
    await state.close()
  }
}
