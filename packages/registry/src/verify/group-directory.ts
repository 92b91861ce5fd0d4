/**
 * The root log's directory entry for a group: its key range, its members, and whether it has ended. An entry is proven
 * under a checkpoint of the root log, whose last leaf contains the root hash of the directory.
 */
import {
  compareBytes,
  concatBytes,
  decode,
  encode,
  equalBytes,
  errorCode,
  fromBase64,
  utf8,
  VerificationError,
} from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  batchRecord as batchRecordCodec,
  directoryRootAlgorithm,
  entryProof,
  groupEntry,
  successorIdInput,
  type BatchRecord,
  type CosignerSet,
  type EntryProof,
  type GroupEntry,
} from '@cipherlog/format'
import { checkpointIn, leafHash, origin, parseTlogProof, verifyInclusion } from '@cipherlog/merkle/verify'
import { type VerifiedCheckpoint, verifyCheckpoint } from './checkpoint-policy.ts'
import type { PolicyView } from './policy-chain.ts'
import { checkNotReplaced, openRescuedEnd, type Restores } from './rescued-end.ts'

/** The routing keys that a group serves: `from` is included, and `to` is not. */
export type KeyRange = Pick<GroupEntry, 'from' | 'to'>

/** The namespace of the last routing key, and its bytes. Encoding a name costs more than the rest of the routing. */
let last: { readonly namespace: string; readonly prefix: Uint8Array } = { namespace: '', prefix: Uint8Array.of(0) }

/**
 * The routing key of a command, which decides its group: the namespace, a zero byte, and the stored key. A command
 * without a key is routed by the empty key.
 */
export function routingKeyOf(namespace: string, key: Uint8Array = new Uint8Array(0)): Uint8Array {
  if (namespace !== last.namespace) last = { namespace, prefix: concatBytes(utf8(namespace), Uint8Array.of(0)) }
  return concatBytes(last.prefix, key)
}

/** Whether a routing key lies in a range. */
export function rangeContains({ from, to }: KeyRange, routingKey: Uint8Array): boolean {
  return compareBytes(from, routingKey) <= 0 && (to === undefined || compareBytes(routingKey, to) < 0)
}

/** Id of a successor. @param which - 0, or 1 for the upper half of a split. */
export function successorId(cluster: Uint8Array, order: number, which: 0 | 1): Uint8Array {
  return labelledHash(labels.successor, encode(successorIdInput, [cluster, order, which])).slice(0, 16)
}

/** An attestation of the root log: a verified checkpoint, and the batch record that is its last leaf. */
export interface RootAttestation {
  readonly batchRecord: BatchRecord
  readonly checkpoint: VerifiedCheckpoint
}

/**
 * Verifies a checkpoint of the root log and the batch record that is its last leaf.
 * @throws as {@link PolicyView.verifyCheckpoint}; VerificationError `ERR_VERIFY_INCLUSION`; DecodeError.
 */
export function openRootAttestation(
  policy: Pick<PolicyView, 'verifyCheckpoint'>,
  batchRecord: Uint8Array,
  tlogProof: string,
): RootAttestation {
  const { index, proof, checkpoint: note } = parseTlogProof(tlogProof)
  const checkpoint = policy.verifyCheckpoint(note)
  const { size: treeSize, rootHash } = checkpoint
  if (index !== treeSize - 1) throw wrongEntry('The batch record is not the last leaf of its checkpoint')
  verifyInclusion({ leafIndex: index, treeSize, rootHash, leafHash: leafHash(batchRecord), proof })
  return { batchRecord: decode(batchRecordCodec, batchRecord), checkpoint }
}

/**
 * The entry of a group under a batch record of the root log.
 * @throws VerificationError `ERR_VERIFY_GROUP`, `ERR_VERIFY_INCLUSION`; DecodeError.
 */
export function openEntry(
  { entry: bytes, entryCount, path }: EntryProof,
  { stateRoot }: Pick<BatchRecord, 'stateRoot'>,
): GroupEntry {
  if (stateRoot?.[0] !== directoryRootAlgorithm) throw wrongEntry('The root log has no directory at this checkpoint')
  const entry = decode(groupEntry, bytes)
  verifyInclusion({
    leafIndex: entry.number,
    treeSize: entryCount,
    rootHash: stateRoot[1],
    leafHash: leafHash(bytes),
    proof: path,
  })
  return entry
}

/** The signers of a group, with their proof under a policy chain. Bytes are in base64, because JSON files store it. */
export interface GroupAttestation {
  /** The encoded {@link EntryProof}. */
  readonly entry: string
  /** The last leaf of the checkpoint in `rootTlogProof`. */
  readonly rootBatchRecord: string
  /** Plain text. */
  readonly rootTlogProof: string
}

/** @throws as {@link openRootAttestation} and {@link openEntry}. */
export function openGroupAttestation(
  policy: Pick<PolicyView, 'verifyCheckpoint'>,
  { entry, rootBatchRecord, rootTlogProof }: GroupAttestation,
): GroupEntry {
  const { batchRecord } = openRootAttestation(policy, fromBase64(rootBatchRecord), rootTlogProof)
  return openEntry(decode(entryProof, fromBase64(entry)), batchRecord)
}

/** The origin of a group's checkpoints. */
export function originOfGroup(
  { cluster, genesis: { name } }: Pick<PolicyView, 'cluster' | 'genesis'>,
  { group, generation }: Pick<GroupEntry, 'group' | 'generation'>,
): string {
  return origin({ name, cluster, group, generation })
}

/**
 * Verifies a checkpoint of a group by the members of its entry.
 * @param sets - every one of them must have signed it.
 * @throws as {@link verifyCheckpoint}.
 */
export function verifyGroupCheckpoint(
  log: Pick<PolicyView, 'cluster' | 'genesis'>,
  entry: GroupEntry,
  note: string,
  sets: readonly CosignerSet[] = [entry.members],
): VerifiedCheckpoint {
  return verifyCheckpoint(note, {
    origin: originOfGroup(log, entry),
    clusterName: log.genesis.name,
    sets,
    witnesses: [],
    witnessesRequired: 0,
  })
}

/**
 * A group may have changed its members after the backup from which it was restored, and the directory keeps only the last ones.
 * Operators have signed the end of that backup in `restoreGroup`, and the root log has recorded it, so it needs no other signer.
 * @returns undefined unless the note has exactly that tree.
 */
function openEndOfLostGroup(log: GroupLog, entry: GroupEntry, note: string): VerifiedCheckpoint | undefined {
  const { group, successors, order, recorded, endedAt } = entry
  if (successors === undefined || order !== undefined || recorded === undefined || endedAt === undefined)
    return undefined
  // The restore of the whole cluster has ended these, together with the directory that names their members.
  const ended = log.groupStarts.flatMap(({ start: { groups = [] } }) => groups)
  if (ended.some((each) => equalBytes(each.group, group))) return undefined
  const { origin: claimed, size, rootHash } = checkpointIn(note)
  if (claimed !== originOfGroup(log, entry) || size !== recorded.treeSize || !equalBytes(rootHash, recorded.rootHash))
    return undefined
  const cosignedAtSeconds = Math.floor(endedAt / 1000)
  return {
    origin: claimed,
    size,
    rootHash,
    cosignedAtSeconds,
    cosignatures: [],
    witnesses: 0,
    unknownLines: [],
    rescued: true,
  }
}

const lacksSigners: ReadonlySet<string | undefined> = new Set([
  'ERR_VERIFY_NOTE_UNSIGNED',
  'ERR_POLICY_ORIGIN',
  'ERR_POLICY_LOG_KEY',
  'ERR_POLICY_QUORUM',
])

type GroupLog = Pick<PolicyView, 'cluster' | 'genesis'> & Restores

/** As {@link verifyGroupCheckpoint}, but the end of a lost group may lack the signatures of its last members. A wrong one is refused. */
export function verifyCheckpointOrLostEnd(log: GroupLog, entry: GroupEntry, note: string): VerifiedCheckpoint {
  try {
    return verifyGroupCheckpoint(log, entry, note)
  } catch (error) {
    const end = lacksSigners.has(errorCode(error)) ? openEndOfLostGroup(log, entry, note) : undefined
    if (end === undefined) throw error
    return end
  }
}

/** As {@link verifyCheckpointOrLostEnd}. For a group that has ended, it also accepts the end that operators have signed in a rescue. */
export function verifyCheckpointOrEnd(policy: GroupLog, entry: GroupEntry, note: string): VerifiedCheckpoint {
  const { successors, recorded } = entry
  const end = successors && openRescuedEnd(policy, originOfGroup(policy, entry), note)
  if (end !== undefined && end.size === recorded?.treeSize && equalBytes(end.rootHash, recorded.rootHash)) return end
  const checkpoint = verifyCheckpointOrLostEnd(policy, entry, note)
  checkNotReplaced(policy, checkpoint)
  return checkpoint
}

function wrongEntry(what: string): VerificationError {
  return new VerificationError('ERR_VERIFY_GROUP', `${what}; the replica's claim about the group is rejected.`)
}
