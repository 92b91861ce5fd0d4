/**
 * Receipts (docs/reference/protocol.md "Receipts") prove that a leaf stands in the log at a position, under a valid checkpoint.
 * Anyone with the trust policy can verify one offline, at any later time.
 *
 * A receipt shows the verdict that the replicas cosigned. Only an audit shows whether it was right, because the
 * client's key, grant and proof are on the log and not in the receipt.
 */
import { decode, encode, equalBytes, PolicyError } from '@cipherlog/core'
import {
  formatVersion,
  groupReceipt as groupReceiptCodec,
  receipt as receiptCodec,
  type GroupReceipt,
  type TrustPolicy,
} from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { formatTlogProof, parseCheckpoint, parseNote, parseTlogProof } from '@cipherlog/merkle/verify'
import { openEntry, openRootAttestation, verifyGroupCheckpoint } from './group-directory.ts'
import { ownCopy } from '../model/own-copy.ts'
import { openPolicyChain, splitView, type PolicyView } from './policy-chain.ts'
import { openLeaf, type VerifiedReceipt } from './receipt-leaf.ts'

/** Bytes of an encoded receipt. */
export const receiptBytesMax = policyChainBytesMax + 524_288

/** Makes a receipt of its parts; nothing is verified. */
export function encodeReceipt(parts: {
  /** Encoded. */
  readonly leafRecord: Uint8Array
  readonly leafIndex: number
  /** Path from the leaf to the checkpoint's root, the leaf's sibling first. */
  readonly inclusionProof: readonly Uint8Array[]
  /** The note. */
  readonly checkpoint: string
  /** Encoded. */
  readonly policyChain: Uint8Array
}): Uint8Array {
  const { leafRecord, leafIndex, inclusionProof, checkpoint, policyChain } = parts
  const tlogProof = formatTlogProof({ index: leafIndex, proof: inclusionProof, checkpoint })
  return encode(receiptCodec, { version: formatVersion, leafRecord, tlogProof, policyChain })
}

/**
 * Verifies a receipt. With `bundle` it also checks that the receipt is about this bundle, and with `command` it reads
 * that command's verdict.
 * @param parts.bundle - the signed CBOR array of the leaf (bundle, opening, key event), as it was sent.
 * @param parts.command - counted from 0.
 * @throws {@link DecodeError} `ERR_DECODE_*`.
 * @throws as {@link openPolicyChain} and {@link PolicyView.verifyCheckpoint}.
 * @throws {@link VerificationError} `ERR_VERIFY_INCLUSION`; `ERR_VERIFY_LEAF` if the leaf is of another group or its
 *   parts contradict each other, or it has no such command; `ERR_VERIFY_BUNDLE` if it is not about this bundle.
 */
export function verifyReceipt(parts: {
  readonly receipt: Uint8Array
  readonly trustPolicy: TrustPolicy
  readonly bundle?: Uint8Array
  readonly command?: number
}): VerifiedReceipt {
  return openReceipt(parts)(parts.command)
}

/**
 * Verifies a receipt once for all commands of its leaf, as {@link verifyReceipt} does.
 * @returns a function that reads one command, or the leaf if none is named.
 */
export function openReceipt(parts: {
  readonly receipt: Uint8Array
  readonly trustPolicy: TrustPolicy
  readonly bundle?: Uint8Array
}): (command?: number) => VerifiedReceipt {
  const bytes = ownCopy(parts.receipt, receiptBytesMax, 'receipt')
  if (isOfGroup(bytes)) return openGroupReceipt(decode(groupReceiptCodec, bytes), parts)
  const receipt = decode(receiptCodec, bytes)
  const { index: leafIndex, proof, checkpoint: note } = parseTlogProof(receipt.tlogProof)
  const policy = openPolicyChain(receipt.policyChain, parts.trustPolicy)
  const checkpoint = isEnd(policy, note) ? policy.verifyEnd(note) : policy.verifyCheckpoint(note)
  const next = policy.groupStarts.find(({ start }) => start.oldOrigin === checkpoint.origin)
  const { group } = parts.trustPolicy
  const endedAt = next?.start.end.treeSize
  const { leafRecord } = receipt
  return openLeaf({ leafRecord, leafIndex, proof, checkpoint, group, bundle: parts.bundle, endedAt })
}

/** A receipt begins with its version: a map, key 0, and the number. */
function isOfGroup(bytes: Uint8Array): boolean {
  return bytes[1] === 0 && bytes[2] === 2
}

/**
 * The root log names the members of the group, and they have signed the checkpoint with the leaf. A trust policy that
 * asks for outside witnesses accepts the checkpoints that the root log has recorded, because witnesses sign those.
 */
function openGroupReceipt(
  { leafRecord, tlogProof, entry: entryProof, rootBatchRecord, rootTlogProof, policyChain }: GroupReceipt,
  { trustPolicy, bundle }: { readonly trustPolicy: TrustPolicy; readonly bundle?: Uint8Array },
): (command?: number) => VerifiedReceipt {
  const policy = openPolicyChain(policyChain, trustPolicy)
  const { batchRecord } = openRootAttestation(policy, rootBatchRecord, rootTlogProof)
  const entry = openEntry(entryProof, batchRecord)
  const { index: leafIndex, proof, checkpoint: note } = parseTlogProof(tlogProof)
  const checkpoint = verifyGroupCheckpoint(policy, entry, note)
  const { recorded, group } = entry
  if (recorded?.treeSize === checkpoint.size && !equalBytes(recorded.rootHash, checkpoint.rootHash)) {
    throw splitView(note, checkpoint, recorded.rootHash)
  }
  if (trustPolicy.witnessesRequired > 0 && recorded?.treeSize !== checkpoint.size) {
    throw new PolicyError(
      'ERR_POLICY_WITNESSES',
      'The root log has not recorded this checkpoint, so no witness has seen it; ask for the receipt again in a minute.',
    )
  }
  return openLeaf({ leafRecord, leafIndex, proof, checkpoint, group, bundle })
}

/**
 * Whether a restore continued this checkpoint. Leaves under it stay proven, even if the trust policy demands a later
 * generation.
 */
function isEnd(policy: PolicyView, note: string): boolean {
  const { origin, size } = parseCheckpoint(parseNote(note).text)
  return policy.groupStarts.some(({ start }) => start.oldOrigin === origin && start.end.treeSize === size)
}
