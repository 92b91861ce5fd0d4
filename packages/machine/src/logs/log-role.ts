/**
 * The role of a ledger in its cluster: the root log, or a group that serves a key range. The two differ in their
 * signers, in which proposals they take, and in their state root.
 */
import type { Cells } from '../cells/cells.ts'
import type { ClosedBatch } from '../state/entry.ts'
import type { Directory } from './directory.ts'
import type { BatchRecord, CosignerSet, GroupEntry, ListedErasures, NamedAddress } from '@cipherlog/format'
import type { StoredGroup } from '@cipherlog/format/group-state'
import type { CosignerSetEntry, KeyRange } from '@cipherlog/registry'

/** The signers of a log's checkpoints. */
export interface LogSigners {
  /** In order: the last one governs future tree sizes. */
  readonly sets: readonly CosignerSetEntry[]
  /** Every one of these sets must sign a checkpoint of this size. */
  setsFor(size: number): readonly CosignerSet[]
  /** Whether the newest set waits for the batch record that makes its transition size. */
  readonly transitionPending: boolean
}

/** A log that succeeds this one. Every replica that has this log's state can begin it, with the same result. */
export interface Successor {
  readonly group: Uint8Array
  /** The encoded `successor-start`. */
  readonly start: Uint8Array
  /** The first members. */
  readonly members: CosignerSet
  /** Their addresses, as far as this log knew them. */
  readonly addresses: readonly NamedAddress[]
  /** The number of cells that this log had. They keep their numbers, except in a merge. */
  readonly cellCount: number
  /** After a restore: the data that was erased after the backup and must stay erased. */
  readonly erasures?: ListedErasures | undefined
}

/** The tree and the state as of a batch record. */
export interface BatchEnd extends Pick<ClosedBatch, 'size' | 'rootHash'> {
  readonly logTime: number
  readonly cellCount: number
}

export interface LogRole {
  readonly kind: 'root' | 'group'
  readonly group: Uint8Array
  readonly generation: number
  readonly origin: string
  readonly signers: LogSigners
  /** The key range that the log serves; undefined once it has handed its data over. */
  readonly range: KeyRange | undefined
  /** The key range whose data is part of the state. An ended group keeps it; a root log with a directory has none. */
  readonly kept: KeyRange | undefined
  /** The directory of groups. Only the root log of a cluster with many logs has one. */
  readonly directory: Directory | undefined
  /** Empty while the log serves, and in the right group of a merge: the left one names their successor. */
  readonly successors: readonly Successor[]
  /** Whether the log has handed its data over, in a batch that is closed. */
  readonly hasEnded: boolean
  /** Whether the last leaf ends its batch, however small that is. */
  readonly closesBatch: boolean
  /** Whether the log takes no more entries once it has handed its data over. True for a group. */
  readonly endsWithItsData: boolean
  /** The number of the root log's last order, or 0 if there was none. Undefined in a group. */
  readonly lastOrder: number | undefined
  /**
   * When the root log's cosigners signed the group's newest attestation, in milliseconds. Undefined in the root log.
   */
  readonly attestedAt: number | undefined
  /** The order that the group has not answered yet. */
  readonly openOrder: GroupEntry['order']
  /** The last order that the group has answered, and the leaf of the answer. */
  readonly answeredOrder: StoredGroup['answered']
  /** The size of the root log in the newest attestation that the group has synced. */
  readonly attestedRootSize: number
  /** Whether the group may not answer its order yet, because its right neighbour must end first. */
  readonly waitsForNeighbour: boolean
  /**
   * Whether the old and the new members of a group both sign its checkpoints. Their joint configuration must stay
   * active until this is false.
   */
  readonly isMoving: boolean
  /** @throws RefusedError `ERR_GROUP_RANGE` if the key belongs to another group. */
  checkKey(namespace: string, key?: Uint8Array): void
  /**
   * Checks that the root log's attestation is recent, so that a client whose rights have ended cannot write for long.
   * @throws RefusedError `ERR_GROUP_STALE`.
   */
  checkAttestationAge(logTime: number): void
  /** The state root of the batch that is being closed. The cells are those of its end. */
  recordRoot(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot']
  /** The state root as of the newest batch record. */
  root(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot']
  /** Called in one step with the batch record. */
  batchEnded(end: BatchEnd): void
}
