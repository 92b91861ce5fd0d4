/** The differences between a member of the root log and a member of a group. A cluster with one log has only the root log. */
import type { TimedClock } from '@cipherlog/core'
import type { Registry } from '@cipherlog/registry'
import type { TrailReader, TrailStore } from '@cipherlog/storage'
import { clusterClock } from './cluster-time.ts'
import type { Members } from './membership/members.ts'
import type { MarksOfNode } from './propose/marks.ts'
import { fetchedTrail } from './read/fetched-trail.ts'
import { olderTreesOf, type OlderTree } from './repair/older-trails.ts'
import type { TrailHolders } from './repair/trail-holders.ts'
import type { RootLog } from './root/root-log.ts'

export interface MemberRole {
  /** The root log, with which a group syncs. Undefined for the root log itself. */
  readonly root: RootLog | undefined
  /** Shared by the groups of this node, so that they close idle batches one at a time. */
  readonly marks: MarksOfNode | undefined
  /** Whether an unchanged checkpoint is signed again, so that its age shows that the replicas are running. */
  readonly renewsCheckpoints: boolean
  /** Whether the log elects a leader as soon as another member is there, without an election timeout. */
  readonly electsEarly: boolean
  /** Whether a new member can begin only with a snapshot, because the log does not begin with the genesis. */
  readonly needsSnapshot: boolean
  /** The clock for the times in cosignatures. */
  signingClock(clock: TimedClock): TimedClock
  /** The number of the newest key event that a reader of this log may rely on. */
  syncedEvent(registry: Registry): number | undefined
  /** The trees of earlier generations whose trails this member has to fetch if they are missing. */
  olderTrees(registry: Registry): readonly OlderTree[]
  /** The peers to ask for missing leaves. */
  trailPeers(members: Members): readonly string[]
  /** The trail from which clients are answered. */
  servedTrail(trail: TrailStore, holders: TrailHolders): TrailReader
}

export const rootRole: MemberRole = {
  root: undefined,
  // The groups wait for the root log, so it never waits for them.
  marks: undefined,
  renewsCheckpoints: true,
  electsEarly: false,
  needsSnapshot: false,
  signingClock: (clock) => clock,
  // A reader that does not know the newest name key would miss the names that it blinds, and one that does not know
  // the newest indexes would miss records.
  syncedEvent: ({ nameKeys, lastIndexEvent }) =>
    Math.max(nameKeys.at(-1)?.eventNumber ?? 0, lastIndexEvent) || undefined,
  olderTrees: olderTreesOf,
  trailPeers: (members) => members.connected(),
  // A client asks another node sooner than this one could, so only the files on this disk are tried.
  servedTrail: (trail, holders) => fetchedTrail(() => trail, { ...holders, peers: () => [] }),
}

/** The role of all groups on one node. */
export function groupRole(root: RootLog): MemberRole {
  return {
    root,
    marks: new Set(),
    // Readers check the age of the root log's checkpoint instead.
    renewsCheckpoints: false,
    // Writers wait for the halves of a group that was split.
    electsEarly: true,
    needsSnapshot: true,
    // A minority of the cluster's clocks can be the quorum of a group.
    signingClock: clusterClock,
    syncedEvent: ({ head }) => head.number,
    // The node fetches the trails of predecessors for all its groups.
    olderTrees: () => [],
    // A node that has left the group may still have its leaves.
    trailPeers: (members) => members.withTrail(),
    // A group can lose all the members that had its first leaves.
    servedTrail: (trail, holders) => fetchedTrail(() => trail, holders),
  }
}
