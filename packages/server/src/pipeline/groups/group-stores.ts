/**
 * The interface through which the pipeline keeps the data of groups. The host, the simulator and the tests each
 * implement it.
 */
import type { CipherlogError } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import type { Ledger, Successor } from '@cipherlog/machine'
import type { ReplicaAddress } from '../../replicator.ts'
import type { KnownTree, TrailSource, TrailStore } from '@cipherlog/storage'
import type { JoiningMember } from './joining-member.ts'
import type { GroupMember } from '../group-member.ts'
import type { OlderTrails } from '../repair/older-trails.ts'
import type { CleanupMarkers } from './range-cleanup.ts'

/** The groups of which this node has data. */
export interface KnownGroups {
  /** The groups whose replicas can be opened. */
  readonly whole: readonly Uint8Array[]
  /** The groups whose state is lost, or has yet to be fetched from their members. They never begin here again. */
  readonly lacking: readonly Uint8Array[]
  readonly left: readonly LeftGroup[]
}

/** A group that this node has left. */
export interface LeftGroup {
  readonly group: Uint8Array
  /** Number of the newest order that the node knew then. Only a later one brings it back. */
  readonly order: number
}

/** A group whose state comes from its members. */
export interface GroupToJoin extends Pick<GroupEntry, 'group' | 'members'> {
  /** The addresses of the cluster's nodes. */
  readonly addresses: readonly ReplicaAddress[]
  /** The ledger of the root log. */
  readonly root: Ledger
}

/** The data of groups on this node. `begin`, `join` and `open` throw `ERR_GROUP_DAMAGED` if only that group cannot run here. */
export interface GroupStores {
  /**
   * Set if the node's log is damaged and may not be written. Existing groups are opened, but none is begun, joined or
   * left.
   */
  readonly readOnly?: boolean
  /** Must be called once, before any other method. Finishes the work that a crash has interrupted. */
  known(): Promise<KnownGroups>
  /**
   * Writes the first data of a successor. Durable when it resolves; after a crash before that, nothing of it is here.
   * @param before - its predecessors.
   * @throws CipherlogError `ERR_GROUP_STATE` if this node lacks the data.
   */
  begin(successor: Successor, before: readonly GroupMember[]): Promise<void>
  /**
   * Opens a replica without state, and fetches a snapshot of the group. A group that this node had left counts as
   * lacking from now on.
   */
  join(group: GroupToJoin): Promise<JoiningMember>
  /**
   * Opens the replica of a group.
   * @param olderTrails - the trails of its predecessors. More may be added later.
   * @param onDamage - called instead of `onFatal` if the replica halts with `ERR_GROUP_DAMAGED`, or with `ERR_STATE_DAMAGED`,
   *   which the next opening repairs.
   * @throws CipherlogError `ERR_GROUP_STATE` if the state is lost, and must be fetched from the members.
   */
  open(group: Uint8Array, olderTrails: OlderTrails, onDamage: (error: CipherlogError) => void): Promise<GroupMember>
  /** Records permanently that this node leaves a group. @param order - the newest order that the node knows. */
  leave(group: Uint8Array, order: number): Promise<void>
  /**
   * Deletes the state and the log of a group that this node has left. Its term, vote, signed head and trail stay. Call
   * it once the replica has stopped. After a crash it can be called again.
   */
  clear(group: Uint8Array): Promise<void>
  /** Deletes the data that an unfinished join has fetched, unless the log of the group has begun. No replica may be open. */
  discardJoin?(group: Uint8Array): Promise<void>
  readonly trails: KeptTrailFiles
  /** Default: each run scans all states for data of other groups. */
  readonly cleanupMarkers?: CleanupMarkers
}

/** Trails of logs that have no replica here. */
export interface KeptTrailFiles {
  /** Returns undefined if there is no usable trail. */
  open(group: Uint8Array): Promise<TrailStore | undefined>
  /** Whether there are files of leaves, even if they cannot be opened. */
  has(group: Uint8Array): boolean
  /** Begins the trail of an ended log with its last leaves, which `source` has. @throws as `beginFileTrail` */
  begin(group: Uint8Array, tree: KnownTree, source: TrailSource): Promise<TrailStore>
  /** The checkpoint from which a lost group was restored, if the trail here is longer. Default: it is not stored. */
  readonly restoredEnds?: {
    read(group: Uint8Array): Promise<Uint8Array | undefined>
    write(group: Uint8Array, checkpoint: Uint8Array): Promise<void>
  }
  /** Also removes its files in an archive. @throws `ERR_UNAVAILABLE` if that fails or is aborted: the trail then stays. */
  remove(group: Uint8Array, signal: AbortSignal): Promise<void>
}
