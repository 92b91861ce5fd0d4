/**
 * Types of membership (etcd's `raftpb`): voters, learners, and changes of them.
 *
 * A configuration is *joint* while `votersOutgoing` is not empty. Every decision then needs a majority of `voters` and
 * one of `votersOutgoing` (Raft §4.3). Lists are sorted and hold no id twice. A learner is in neither list of voters.
 */
import { fromHex, toHex } from '@cipherlog/core'
import { isU32 } from './numbers.ts'

/** A replica: 32 lowercase hex digits of 12 random bytes ‖ u32 incarnation. An id is never reused on another disk. */
export type PeerId = string

/** The members. `learnersNext` still vote in the outgoing configuration, and become learners when it ends. */
export interface ConfState {
  readonly voters: readonly PeerId[]
  readonly learners: readonly PeerId[]
  /** Voters of the outgoing configuration; empty unless joint. */
  readonly votersOutgoing: readonly PeerId[]
  /** Outgoing voters that become learners. */
  readonly learnersNext: readonly PeerId[]
  /** The leader ends the joint configuration by itself. */
  readonly autoLeave: boolean
}

/** One step of a change: etcd's AddNode, AddLearnerNode, RemoveNode. */
export interface ConfChangeSingle {
  readonly type: 'addVoter' | 'addLearner' | 'remove'
  readonly peer: PeerId
}

/**
 * `auto`: simple if it is one step, else joint and ended automatically. `jointImplicit`: joint, ended automatically.
 * `jointExplicit`: joint until a change ends it. `auto` without changes ends the joint configuration.
 */
export interface ConfChange {
  readonly transition: 'auto' | 'jointImplicit' | 'jointExplicit'
  readonly changes: readonly ConfChangeSingle[]
}

/** Ends the joint configuration. The leader appends it by itself, without payload, if `autoLeave` is set. */
export const leaveJoint: ConfChange = { transition: 'auto', changes: [] }

/** The core's data of a snapshot. `digest` identifies its manifest, which has the rest. */
export interface SnapshotMeta {
  /** Index of the last entry in it. Term and log time (ms) are that entry's. */
  readonly index: number
  readonly term: number
  readonly time: number
  /** The configuration as of `index`. */
  readonly confState: ConfState
  /** SHA-256 of the manifest, 32 bytes. */
  readonly digest: Uint8Array
}

/** Largest number of members of a configuration, and of steps of a change. */
const membersMax = 255

/** A configuration of voters only. */
export function confStateOf(voters: readonly PeerId[]): ConfState {
  return { voters: voters.toSorted(), learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false }
}

/** No configuration yet: the replica waits for a leader to contact it. */
export const emptyConfState: ConfState = confStateOf([])

export function isPeerId(id: unknown): id is PeerId {
  return typeof id === 'string' && /^[0-9a-f]{32}$/.test(id)
}

const isSortedSet = (ids: readonly PeerId[]): boolean =>
  Array.isArray(ids) &&
  ids.length <= membersMax &&
  ids.every((id, at) => isPeerId(id) && (at === 0 || ids[at - 1]! < id))

/** Whether `conf` satisfies the invariants above. Only a configuration without any member may lack voters. */
export function isConfState(conf: ConfState): boolean {
  const { voters, learners, votersOutgoing, learnersNext, autoLeave } = conf
  if (![voters, learners, votersOutgoing, learnersNext].every(isSortedSet) || typeof autoLeave !== 'boolean') {
    return false
  }
  const joint = votersOutgoing.length > 0
  return (
    (voters.length > 0 || (learners.length === 0 && !joint)) &&
    (joint || (learnersNext.length === 0 && !autoLeave)) &&
    learners.every((id) => !voters.includes(id) && !votersOutgoing.includes(id)) &&
    learnersNext.every((id) => votersOutgoing.includes(id) && !voters.includes(id))
  )
}

/** Whether `change` is well-formed. The configuration decides whether it can be applied. */
export function isConfChange({ transition, changes }: ConfChange): boolean {
  return (
    (transition === 'auto' || transition === 'jointImplicit' || transition === 'jointExplicit') &&
    Array.isArray(changes) &&
    changes.length <= membersMax &&
    changes.every(
      ({ type, peer }: ConfChangeSingle) =>
        (type === 'addVoter' || type === 'addLearner' || type === 'remove') && isPeerId(peer),
    )
  )
}

/** Whether every field of `meta` is within the bounds of {@link SnapshotMeta}. */
export function isSnapshotMeta({ index, term, time, confState, digest }: SnapshotMeta): boolean {
  return (
    Number.isSafeInteger(index) &&
    index >= 1 &&
    isU32(term) &&
    term >= 1 &&
    Number.isSafeInteger(time) &&
    time >= 0 &&
    digest.length === 32 &&
    isConfState(confState) &&
    confState.voters.length > 0
  )
}

/** A snapshot as plain JSON; null: none. */
export interface SnapshotDump extends Omit<SnapshotMeta, 'digest'> {
  readonly digest: string
}

export function dumpSnapshot(meta: SnapshotMeta | undefined): SnapshotDump | null {
  return meta === undefined ? null : { ...meta, digest: toHex(meta.digest) }
}

export function loadSnapshot(dump: SnapshotDump | null): SnapshotMeta | undefined {
  return dump === null ? undefined : { ...dump, digest: fromHex(dump.digest) }
}
