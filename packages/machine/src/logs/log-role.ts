/**
 * What a ledger is in its cluster: the root log, or a group that serves a range of places. The two differ in who signs,
 * in which proposals they take, and in their state root.
 */
import { type Cells } from '../cells/cells.ts'
import { type ClosedBatch } from '../state/entry.ts'
import { type Directory } from './directory.ts'
import { type BatchRecord, type CosignerSet, type ListedErasures, type NamedAddress } from '@cipherlog/format'
import { type CosignerSetEntry, type PlaceRange } from '@cipherlog/registry'

/** Who signs the checkpoints of a log. */
export interface LogSigners {
  /** In order: the last one governs the sizes that come. */
  readonly sets: readonly CosignerSetEntry[]
  /** Every one of these sets must sign a checkpoint of this size. */
  setsFor(size: number): readonly CosignerSet[]
  /** Whether the newest set waits for the batch record that makes its transition size. */
  readonly transitionPending: boolean
}

/** A log that goes on from this one. Every replica that has this log's state can begin it, and all begin it alike. */
export interface Successor {
  readonly group: Uint8Array
  /** The encoded `successor-start`. */
  readonly start: Uint8Array
  /** The first members. */
  readonly members: CosignerSet
  /** Where they are, as far as this log knew. */
  readonly addresses: readonly NamedAddress[]
  /** Cells that this log had. They keep their numbers, but in a merge. */
  readonly cellCount: number
  /** After a restore: what operators do not bring back. */
  readonly erasures?: ListedErasures | undefined
}

/** The tree and the state as of a batch record. */
export interface BatchEnd extends Pick<ClosedBatch, 'size' | 'rootHash'> {
  readonly logTime: number
  readonly cellCount: number
}

export interface LogRole {
  readonly group: Uint8Array
  readonly generation: number
  readonly origin: string
  readonly signers: LogSigners
  /** Places whose data the log serves; undefined once it has handed them over. */
  readonly range: PlaceRange | undefined
  /** Places whose data are part of the state: also those of an ended group, and none of a root log with a directory. */
  readonly kept: PlaceRange | undefined
  /** Of the root log, in a cluster with many logs. */
  readonly directory: Directory | undefined
  /** Empty while the log serves, and in the right group of a merge: the left one names their successor. */
  readonly successors: readonly Successor[]
  /** Whether the log has handed its data over, in a batch that is closed. */
  readonly hasEnded: boolean
  /** Whether the last leaf ends its batch, however small that is. */
  readonly closesBatch: boolean
  /** The state root of the batch that is being closed. The cells are those of its end. */
  recordRoot(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot']
  /** The state root as of the newest batch record. */
  root(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot']
  /** Called in one step with the batch record. */
  batchEnded(end: BatchEnd): void
}
