/** The callbacks through which a caller observes and pauses a running audit. */
import type { Ledger } from '@cipherlog/machine'
import type { PolicyView, Registry } from '@cipherlog/registry'
import type { AuditRemark } from './report.ts'
import type { TrailLeaf } from './trail-leaves.ts'

export interface AuditProgress {
  /** `files`: tiles, records and digests; `replay`: rules, proofs and sums. */
  readonly step: 'files' | 'replay'
  /** The number of leaves that are done. */
  readonly done: number
  readonly total: number
  /** Set for a log other than the audited one, and named as in remarks: `generation 0`, or `group` with its id. */
  readonly log?: string
}

/** A leaf as the trail has it. */
export interface AuditedLeaf extends TrailLeaf {
  /** False if the leaf has a problem of its own, which is in the report. */
  readonly sound: boolean
  /** As in {@link AuditProgress}. */
  readonly log?: string
}

export interface AuditWatchers {
  /**
   * Called after every leaf of each step. `done` reaches `total` if nothing stops the step. The audit waits for a promise, so
   * it can be paused. It ends with the error that the function throws.
   */
  readonly onProgress?: (progress: AuditProgress) => unknown
  /** Called once for every leaf that can be read, in order. Its record is not proven before the audit has ended. */
  readonly onLeaf?: (leaf: AuditedLeaf) => void
  /** Called with each problem and finding once it is known. */
  readonly onRemark?: (kind: 'problem' | 'finding', remark: AuditRemark) => void
}

/** What the replay of the root log has learned about the cluster's logs. */
export interface AuditEnd {
  readonly policy: PolicyView
  readonly ledger: Pick<Ledger, 'registry' | 'directory'>
}

/** A further check that runs inside an audit. */
export interface AuditObserver {
  /**
   * @param size - the number of leaves that are part of the cluster's history. A restore has lost any further ones.
   * @param unreplayed - the registry of the root log, for a group that is not replayed. The audit then verifies no signature of its clients.
   * @returns the function that gets each sound leaf of the log, in order.
   */
  ofLog(origin: string, size: number, unreplayed?: Registry): (leaf: TrailLeaf) => void
  /** Is called only if every generation of the root log was replayed. */
  seeEnd(end: AuditEnd): void
}

export interface Watchers extends AuditWatchers {
  readonly observer?: AuditObserver | undefined
}

/** The callbacks of both passes over one log. */
export interface LogWatch {
  readonly files: (leaf: TrailLeaf, sound: boolean) => unknown
  readonly replay: (done: number) => unknown
}

/** @param log - undefined for the audited log itself. */
export function watchLog(
  { onProgress, onLeaf }: AuditWatchers,
  total: number,
  log?: string,
  observe?: (leaf: TrailLeaf) => void,
): LogWatch {
  const named = log === undefined ? {} : { log }
  return {
    files(leaf, sound) {
      if (sound) observe?.(leaf)
      onLeaf?.({ ...leaf, ...named, sound })
      return onProgress?.({ step: 'files', done: leaf.index + 1, total, ...named })
    },
    replay: (done) => onProgress?.({ step: 'replay', done, total, ...named }),
  }
}
