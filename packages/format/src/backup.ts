/**
 * Backups hold the trail up to a published checkpoint, and the wraps of content keys, which no trail holds. The wraps are
 * stored in separate files. A backup holds no key of a replica and no signed head.
 *
 * In a cluster with many logs, a backup has the trail of each. The key event `backup` marks the backup point in each.
 */
import { array, bytes, record, type TypeOf } from '@cipherlog/core'
import { digest } from './common.ts'

/** The wraps of one envelope, in the bytes that its command carried. */
export const backedUpEnvelope = record('backed-up-envelope', { id: [1, digest], wraps: [2, bytes(1, 131_072)] })
export type BackedUpEnvelope = TypeOf<typeof backedUpEnvelope>

/** Envelopes in one file. */
export const envelopesPerFile = 1024

/** The file `envelopes/<number, 6 digits>`; numbers count from 0. */
export const backedUpEnvelopes = array(backedUpEnvelope, envelopesPerFile, 1)
/** Largest size of such a file. */
export const backedUpEnvelopesBytesMax = 160 * 1024 * 1024
