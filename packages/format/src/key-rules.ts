/** The lifecycle of key versions: when one is due for rotation, and how it ends once it is no longer needed. */
import { record, uint, type TypeOf } from '@cipherlog/core'
import { id16 } from './common.ts'

/** A second to a year of log time. */
const lifeMs = uint(31_536_000_000, 1000)
const count = uint(Number.MAX_SAFE_INTEGER, 1)

/** Replaces all earlier rules of a keyset. */
export const setKeyRules = record(
  'set-key-rules',
  { keyset: [1, id16] },
  {
    /** Age at which the active version is due for rotation. */
    rotateAfterMs: [2, lifeMs],
    /** How long after that it stops accepting commands if it was not rotated. Absent: it never stops. */
    endAfterMs: [3, lifeMs],
    /** The number of entries under the active version at which it is due for rotation. */
    rotateAfterEntries: [4, count],
    /** The number of further entries after which it stops accepting commands. */
    endAfterEntries: [5, count],
    /** The same for the bytes of their ciphertext. */
    rotateAfterBytes: [6, count],
    endAfterBytes: [7, count],
  },
)
export type SetKeyRules = TypeOf<typeof setKeyRules>

/** The target state of an old version: back to `decrypt-only`, or on to retired or destroyed. */
export const keyEnds = { decryptOnly: 0, retired: 1, destroyed: 2 } as const

export const endKeyVersion = record('end-key-version', {
  keyset: [1, id16],
  keyEpoch: [2, uint(0xffff_ffff, 1)],
  /** One of {@link keyEnds}. */
  to: [3, uint(2)],
})
