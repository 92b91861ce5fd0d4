/**
 * Verifies the leaves and commands that replicas return, against the tree and their writers' signatures.
 *
 * A leaf record is accepted if a checkpoint covers it. Its bundle is accepted if it matches the digest in the record
 * and is signed by its client. So not even a majority of replicas can forge a client's command.
 */
import { decode, DecodeError, equalBytes, toHex, VerificationError } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import {
  batchRecord,
  commandBundle,
  groupReceipt,
  leafKinds,
  leafRecord as leafRecordCodec,
  leafRecordBytesMax,
  receipt as receiptCodec,
  signedCommandBundle,
  type BatchRecord,
  type CommandBundle,
  type LeafRecord,
} from '@cipherlog/format'
import { leafHash, parseTlogProof, verifyInclusion } from '@cipherlog/merkle/verify'
import { hasSigned, receiptBytesMax, type VerifiedCheckpoint } from '@cipherlog/registry'
import type { Connection } from '../transport/connection.ts'
import { BehindError } from '../transport/replicas.ts'
import type { LogId, LogView } from './log-view.ts'
import type { Extension } from './interim/tip.ts'

/** A signed bundle: 1 MiB, a signature, and CBOR around them. */
export const signedBundleBytesMax = 1_048_576 + 128

/** Time to wait until a leaf is published. */
const publishedMsMax = 5_000

export interface StoredBundle {
  readonly record: LeafRecord
  readonly bundle: CommandBundle
}

/**
 * The bundle of a leaf; undefined for other kinds of leaves.
 * @param log - the log that contains the leaf, as the replica claims. The client's signature covers it too.
 * @throws VerificationError `ERR_VERIFY_LEAF`.
 */
export async function openBundle(
  view: LogView,
  leaf: { readonly record: Uint8Array; readonly signed: Uint8Array },
  log: LogId,
): Promise<StoredBundle | undefined> {
  // A batch record has no signed bytes, and another format.
  if (leaf.signed.length === 0) return undefined
  const record = decode(leafRecordCodec, leaf.record, leafRecordBytesMax)
  if (record.kind !== leafKinds.commandBundle) return undefined
  if (!equalBytes(record.group, log.group)) throw badLeaf('names another group')
  if (!equalBytes(sha256(leaf.signed), record.digest)) throw badLeaf('does not match its bundle')
  const [bundleBytes, signature] = decode(signedCommandBundle, leaf.signed, signedBundleBytesMax)
  const bundle = decode(commandBundle, bundleBytes)
  const known = await view.find(({ registry }) => registry.client(bundle.client))
  if (known === undefined) throw badLeaf(`is by client ${toHex(bundle.client)}, which the registry does not know`)
  if (!equalBytes(bundle.cluster, view.current.registry.cluster)) throw badLeaf('is for another cluster')
  if (bundle.generation !== log.generation) throw badLeaf(`is for generation ${bundle.generation}`)
  const isSigned = hasSigned(known, labels.bundle, bundleBytes, signature)
  if (!isSigned && !(await isSignedBy(view, bundle.client, bundleBytes, signature)))
    throw badLeaf('is not signed by its client')
  if (record.verdicts?.length !== bundle.heads.length) throw badLeaf('does not have one verdict for each command')
  return { record, bundle }
}

/** Whether a client has signed a bundle, also with a key that it has changed to since the registry was proven. */
export async function isSignedBy(
  view: LogView,
  client: Uint8Array,
  bundle: Uint8Array,
  signature: Uint8Array,
): Promise<boolean> {
  const signer = await view.find(({ registry }) => {
    const entry = registry.client(client)
    return entry !== undefined && hasSigned(entry, labels.bundle, bundle, signature) ? entry : undefined
  })
  return signer !== undefined
}

/**
 * Proves that a leaf is at its index in a log, under a checkpoint at least as large as any seen before.
 * @param leaf.origin - the log that the caller means. A view also accepts the checkpoints of its predecessors.
 */
export async function proveLeaf(
  view: LogView,
  connection: Connection,
  leaf: { readonly origin: string; readonly index: number; readonly record: Uint8Array; readonly tlogProof: string },
): Promise<VerifiedCheckpoint> {
  const { index, proof, checkpoint: note } = parseTlogProof(leaf.tlogProof)
  if (index !== leaf.index) throw badLeaf(`is proven at ${index}, not at ${leaf.index}`)
  const seenSize = view.trusted.head!.treeSize
  const checkpoint = await view.open(connection, note)
  if (checkpoint.origin !== leaf.origin) throw badLeaf('is proven in another log')
  if (checkpoint.size < seenSize && checkpoint.origin === view.trusted.origin) {
    throw new BehindError(
      `The replica's checkpoint has ${checkpoint.size} leaves, but this client has seen ${seenSize}; ask another replica.`,
    )
  }
  verifyRecord(checkpoint, index, leaf.record, proof)
  return checkpoint
}

/** Fetches the record of a leaf of this log or a predecessor, and proves it as {@link proveLeaf} does. */
export async function fetchRecord(
  view: LogView,
  connection: Connection,
  { index, generation = view.generation, waitMs = 0 }: { index: number; generation?: number; waitMs?: number },
) {
  const older = generation === view.generation ? undefined : generation
  const receipt = await connection.receipt(index, waitMs, older)
  const { leafRecord: record, tlogProof } = proofIn(receipt)
  const origin = view.lineage.originOf(generation)
  const checkpoint = await proveLeaf(view, connection, { origin, index, record, tlogProof })
  return { record, tlogProof, checkpoint, receipt }
}

/** @throws VerificationError `ERR_VERIFY_INCLUSION` */
export function verifyRecord(
  { size, rootHash }: VerifiedCheckpoint,
  leafIndex: number,
  record: Uint8Array,
  proof: readonly Uint8Array[],
): void {
  verifyInclusion({ leafIndex, treeSize: size, rootHash, leafHash: leafHash(record), proof })
}

/** The leaf record in a receipt and its proof, of the root log (version 1) or of a group (version 2). Verifies nothing. */
export function proofIn(receipt: Uint8Array): { readonly leafRecord: Uint8Array; readonly tlogProof: string } {
  // A map, key 0, and the version.
  const isOfGroup = receipt[1] === 0 && receipt[2] === 2
  return isOfGroup ? decode(groupReceipt, receipt, receiptBytesMax) : decode(receiptCodec, receipt, receiptBytesMax)
}

/** Waits until a leaf is published, and returns its record and proof. Verifies nothing. */
export async function awaitPublished(connection: Connection, leaf: number) {
  const { leafRecord: record, tlogProof } = proofIn(await connection.receipt(leaf, publishedMsMax))
  const { proof: hashes, checkpoint } = parseTlogProof(tlogProof)
  return { record, proof: { hashes, checkpoint } }
}

/**
 * Waits for the first checkpoint that covers a leaf of this log, which may be an interim one. Verifies nothing.
 * @param bare - the receipt is not needed, only the record and its proof.
 */
export async function awaitSigned(connection: Connection, view: LogView, leaf: number, waitMs: number, bare: boolean) {
  // Outside witnesses sign only published checkpoints.
  const needsWitnesses = view.current.policy.trustPolicy.witnessesRequired > 0
  if (needsWitnesses || view.trusted.head === undefined) {
    const receipt = await connection.receipt(leaf, waitMs)
    return { receipt, ...proofIn(receipt), extension: undefined }
  }
  const from = view.trusted.size
  const answer = await connection.newestReceipt({ leaf, waitMs, knownSize: from, bare })
  const { receipt, record, tlogProof, peaks, hashes, interim } = answer
  const extension: Extension = { from, peaks, hashes, interim }
  return { receipt, ...(bare && record.length > 0 ? { leafRecord: record, tlogProof } : proofIn(receipt)), extension }
}

/** As {@link awaitPublished}, under the first checkpoint that covers the leaf. */
export async function awaitProof(connection: Connection, view: LogView, leaf: number) {
  const { leafRecord: record, tlogProof, extension } = await awaitSigned(connection, view, leaf, publishedMsMax, true)
  const { proof: hashes, checkpoint } = parseTlogProof(tlogProof)
  return { record, proof: { hashes, checkpoint }, extension }
}

function badLeaf(what: string): VerificationError {
  return new VerificationError('ERR_VERIFY_LEAF', `The leaf that the replica returned ${what}; ask another replica.`)
}

/**
 * Returns the ciphertext if it matches the digest in its head.
 * @throws DecodeError if it was omitted, erased or altered.
 */
export function bodyOf(ciphertext: Uint8Array | undefined, sha256Wanted: Uint8Array): Uint8Array {
  if (ciphertext === undefined || !equalBytes(sha256(ciphertext), sha256Wanted)) {
    throw new DecodeError('ERR_DECODE_BODY', 'The ciphertext is not the one that its head names: erased or altered.')
  }
  return ciphertext
}

/**
 * The proven batch record that ends a replica's newest checkpoint. It shows how far the log has published.
 * @throws as {@link LogView.accept}; VerificationError.
 */
export async function newestBatchRecord(connection: Connection, view: LogView): Promise<BatchRecord> {
  const { checkpoint: note, lastLeaf, proof } = await connection.checkpoint()
  const { size: treeSize, rootHash } = await view.accept(connection, note)
  verifyInclusion({ leafIndex: treeSize - 1, treeSize, rootHash, leafHash: leafHash(lastLeaf), proof })
  return decode(batchRecord, lastLeaf)
}

/** Log time of a leaf record or batch record, milliseconds. */
export function logTimeOf(record: Uint8Array): number {
  // Both formats begin with the kind: a map, key 1, and a number below 24.
  const isBatchRecord = record[2] === leafKinds.batchRecord
  return (isBatchRecord ? decode(batchRecord, record) : decode(leafRecordCodec, record, leafRecordBytesMax)).logTime
}
