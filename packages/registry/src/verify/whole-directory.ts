/**
 * Verifies the whole directory of groups that a replica has sent (docs/reference/formats/group-directory.md). The last leaf of
 * a checkpoint of the root log is a batch record, which has the root hash of all entries.
 */
import { decode, emptyBytes, equalBytes, VerificationError } from '@cipherlog/core'
import { batchRecord, directoryRootAlgorithm, groupEntry, type BatchRecord, type GroupEntry } from '@cipherlog/format'
import { leafHash, nodeHash, verifyInclusion } from '@cipherlog/merkle/verify'
import type { VerifiedCheckpoint } from './checkpoint-policy.ts'

const batchRecordBytesMax = 1024

/** Whether a state of the root log has a directory. If it does, the root log serves no data itself. */
export function hasDirectory({ stateRoot }: Pick<BatchRecord, 'stateRoot'>): boolean {
  return stateRoot?.[0] === directoryRootAlgorithm
}

/** @throws VerificationError `ERR_VERIFY_INCLUSION` unless the leaf is the last of the checkpoint; DecodeError. */
export function openLastBatch(
  { size: treeSize, rootHash }: VerifiedCheckpoint,
  { lastLeaf, proof }: { readonly lastLeaf: Uint8Array; readonly proof: readonly Uint8Array[] },
): BatchRecord {
  verifyInclusion({ leafIndex: treeSize - 1, treeSize, rootHash, leafHash: leafHash(lastLeaf), proof })
  return decode(batchRecord, lastLeaf, batchRecordBytesMax)
}

/** The root hash of encoded entries (RFC 6962, section 2.1). No directory is empty, so an empty list matches none. */
export function directoryHash(encoded: readonly Uint8Array[]): Uint8Array {
  let level = encoded.map((entry) => leafHash(entry))
  while (level.length > 1) {
    level = level.flatMap((left, i, all) =>
      i % 2 === 1 ? [] : [i + 1 < all.length ? nodeHash(left, all[i + 1]!) : left],
    )
  }
  return level[0] ?? emptyBytes
}

/**
 * @param proven - a proven batch record of the root log.
 * @returns the entries by number.
 * @throws VerificationError `ERR_VERIFY_GROUP`; DecodeError.
 */
export function openDirectory(encoded: readonly Uint8Array[], proven: Pick<BatchRecord, 'stateRoot'>): GroupEntry[] {
  if (!hasDirectory(proven) || !equalBytes(directoryHash(encoded), proven.stateRoot![1]))
    throw wrongDirectory('does not match the root log')
  const entries = encoded.map((entry) => decode(groupEntry, entry))
  if (entries.some(({ number }, i) => number !== i)) throw wrongDirectory('has entries out of order')
  return entries
}

export function wrongDirectory(what: string): VerificationError {
  return new VerificationError('ERR_VERIFY_GROUP', `The directory of groups ${what}; ask another replica.`)
}
