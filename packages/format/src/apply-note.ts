/**
 * Apply note: a replica records the entries at which it stopped, so that it does not stop at the same entry forever. The
 * note is a file in the replica's data directory. It is never signed or sent. A replica that loses it stops three more
 * times.
 */
import { boolean, constant, record, text, uint, type TypeOf } from '@cipherlog/core'
import { digest, formatVersion } from './common.ts'

/** An entry at which this replica stopped, or which it is about to apply after a stop near it. */
export const stoppedEntry = record('stopped-entry', {
  index: [1, uint(Number.MAX_SAFE_INTEGER, 1)],
  /** SHA-256 of its payload. */
  digest: [2, digest],
  stops: [3, uint(0xffff, 1)],
  /** Version of the software that stopped. Another version tries the entry again. */
  software: [4, text(64)],
})
export type StoppedEntry = TypeOf<typeof stoppedEntry>

export const applyNote = record(
  'apply-note',
  {
    version: [0, constant(formatVersion)],
    /** Where the last run began: the applied index of its state store. */
    from: [1, uint()],
    /** False while the run is in progress, and therefore also after a run that was killed. */
    ended: [2, boolean()],
  },
  { entry: [3, stoppedEntry] },
)
export type ApplyNote = TypeOf<typeof applyNote>
