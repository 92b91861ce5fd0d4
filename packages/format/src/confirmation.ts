/**
 * Confirmations: a replica's signed statement of the newest command under some keys, or under all keys of a page. Its
 * answer key signs it, with label `confirmation`.
 *
 * The request is never sent in this form. Client and replica both encode it, and the confirmation holds its digest.
 */
import { array, boolean, bytes, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { digest, formatVersion, peerId, signature } from './common.ts'

export const confirmationNonceBytes = 16

/** A request has either `keys`, or `prefix`, `after` and `max`. */
export const confirmationRequest = record(
  'confirmation-request',
  {
    version: [0, constant(formatVersion)],
    /** Random, so that a confirmation of an earlier read is not valid for this one. */
    nonce: [1, bytes(confirmationNonceBytes)],
    namespace: [2, text(512)],
  },
  {
    keys: [3, array(bytes(1, 512), 256, 1)],
    prefix: [4, bytes(0, 512)],
    after: [5, bytes(0, 512)],
    max: [6, uint(256, 1)],
  },
)

/** A stored key and the position of its newest command. */
export const confirmedKey = record('confirmed-key', {
  key: [1, bytes(1, 512)],
  generation: [2, uint()],
  leaf: [3, uint()],
  command: [4, uint(255)],
  /** The value is deleted, erased or expired, and the record hides a value under an earlier name key. */
  gone: [5, boolean()],
})
export type ConfirmedKey = TypeOf<typeof confirmedKey>

export const confirmation = record('confirmation', {
  version: [0, constant(formatVersion)],
  origin: [1, text(256)],
  replica: [2, peerId],
  /** SHA-256 of the `confirmation-request`. */
  request: [3, digest],
  /** The leaves that the replica had applied after its read barrier, and before it began to read. */
  treeSize: [4, uint()],
  /** The number of the newest key event that replaced the name key in this log; 0 if there is none. */
  nameKeyEvent: [5, uint()],
  /** In the order of the request, or of the page. A key that is not listed has no value. */
  found: [6, array(confirmedKey, 256)],
  /** The page is full, and the confirmation says nothing about keys after its last one. */
  more: [7, boolean()],
})
export type Confirmation = TypeOf<typeof confirmation>

/** 256 keys of 512 bytes with their positions take 140 KiB. */
export const signedConfirmation = tuple(bytes(1, 147_456), signature)
