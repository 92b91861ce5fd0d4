/**
 * Quarantine: k operators make nodes skip a log entry at which they stop (docs/internals/design.md "Quarantine"). It
 * is on the log after the entry that it names. It is not a key event, because the entry that blocks the log may itself be
 * a key event.
 *
 * It travels as CBOR [quarantine bytes, [[role, index, signature] …]]; label `quarantine`, by k distinct operators.
 */
import { array, bytes, constant, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { clusterId, digest, formatVersion, groupId } from './common.ts'
import { roleSignature } from './genesis.ts'

export const quarantine = record('quarantine', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  group: [2, groupId],
  generation: [3, uint()],
  /** Log index of the entry. */
  index: [4, uint(Number.MAX_SAFE_INTEGER, 1)],
  /** SHA-256 of the entry's signed CBOR array, as its leaf record has it. */
  digest: [5, digest],
  operatorSetVersion: [6, uint()],
})
export type Quarantine = TypeOf<typeof quarantine>

export const signedQuarantine = tuple(bytes(1, 256), array(roleSignature, 16, 1))
