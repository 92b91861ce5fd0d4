/** What a node keeps of its groups, as the pipeline needs it. Hosts and tests have their own. */
import { type GroupEntry } from '@cipherlog/format'
import { type Ledger, type Successor } from '@cipherlog/machine'
import { type ReplicaAddress } from '../../replicator.ts'
import { type KnownTree, type TrailSource, type TrailStore } from '@cipherlog/storage'
import { type JoiningMember } from './joining-member.ts'
import { type GroupMember } from '../group-member.ts'
import { type OlderTrails } from '../repair/older-trails.ts'
import { type CleanupMarkers } from './range-cleanup.ts'

/** The groups of which this node has something. */
export interface KnownGroups {
  /** Their replicas can be opened. */
  readonly whole: readonly Uint8Array[]
  /** Their state is still to come from the others, or is lost. They never begin here again. */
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
  /** Where the nodes of the cluster are. */
  readonly addresses: readonly ReplicaAddress[]
  /** Of the root log. */
  readonly root: Ledger
}

/** The data of groups on this node. */
export interface GroupStores {
  /** The node's log is damaged and may not be written. So what is here is opened, and no group begins, comes or goes. */
  readonly readOnly?: boolean
  /** To be called once, before anything else. Ends what a crash has interrupted. */
  known(): Promise<KnownGroups>
  /**
   * Writes the first data of a successor. Durable when it resolves; after a crash before that, nothing of it is here.
   * @param before - the ended logs that it goes on from.
   * @throws CipherlogError `ERR_GROUP_STATE` if this node lacks the data.
   */
  begin(successor: Successor, before: readonly GroupMember[]): Promise<void>
  /**
   * Opens a replica without state, and takes a snapshot of the group. A group that this node had left counts as lacking
   * from now on.
   */
  join(group: GroupToJoin): Promise<JoiningMember>
  /**
   * Opens the replica of a group.
   * @param olderTrails - of the logs before it. More may be added later.
   */
  open(group: Uint8Array, olderTrails: OlderTrails): Promise<GroupMember>
  /** Notes for ever that this node leaves a group. @param order - the newest that it knows. */
  leave(group: Uint8Array, order: number): Promise<void>
  /**
   * Deletes the state of a group that this node has left, and its log. Its term, vote and signed head stay, and its trail.
   * To be called once its replica has stopped. After a crash it can be called again.
   */
  clear(group: Uint8Array): Promise<void>
  readonly trails: KeptTrailFiles
  /** Default: each run looks for data of other groups in all states. */
  readonly cleanupMarkers?: CleanupMarkers
}

/** Trails of logs that have no replica here. */
export interface KeptTrailFiles {
  /** Undefined if nothing can be used. */
  open(group: Uint8Array): Promise<TrailStore | undefined>
  /** Begins the trail of an ended log with its last leaves, which `source` has. @throws as `beginFileTrail` */
  begin(group: Uint8Array, tree: KnownTree, source: TrailSource): Promise<TrailStore>
  remove(group: Uint8Array): Promise<void>
}
