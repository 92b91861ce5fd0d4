/**
 * Receipts: a leaf record, its C2SP `.tlog-proof` and the policy chain. Anyone can verify a receipt offline, at any
 * later time.
 */
import { bytes, constant, record, text, type TypeOf } from '@cipherlog/core'
import { formatVersion } from './common.ts'
import { entryProof } from './group-directory.ts'
import { leafRecordBytesMax } from './leaf-record.ts'

export const receipt = record('receipt', {
  version: [0, constant(formatVersion)],
  leafRecord: [1, bytes(1, leafRecordBytesMax)],
  tlogProof: [2, text(131_072)],
  policyChain: [3, bytes(1, 4_194_304)],
})

/**
 * The receipt of a leaf in a group. The policy chain says who signs for the root log. The root log names the members of
 * the group, and their quorum has signed the checkpoint with the leaf.
 */
export const groupReceipt = record('group-receipt', {
  version: [0, constant(2)],
  leafRecord: [1, bytes(1, leafRecordBytesMax)],
  tlogProof: [2, text(131_072)],
  entry: [3, entryProof],
  /** The last leaf of the checkpoint in `rootTlogProof`. */
  rootBatchRecord: [4, bytes(1, 1024)],
  rootTlogProof: [5, text(131_072)],
  policyChain: [6, bytes(1, 4_194_304)],
})
export type GroupReceipt = TypeOf<typeof groupReceipt>
