/**
 * How a group syncs with the root log. A `registry` leaf brings a batch record of the root log under a checkpoint, and
 * the key events since the previous such leaf. A replica accepts them only together: the batch record names the newest
 * event, each event names the one before it, and the cosigners of the root log have signed the batch record's tree.
 *
 * Expiry and `seen` of an event were checked by the root log, which is the only log that can check them.
 */
import { decode, equalBytes, VerificationError } from '@cipherlog/core'
import {
  batchRecord as batchRecordCodec,
  formatVersion,
  group0,
  type BatchRecord,
  type GroupEntry,
  type RegistryLeaf,
} from '@cipherlog/format'
import { checkpointIn, leafHash, parseTlogProof, verifyInclusion } from '@cipherlog/merkle/verify'
import { type VerifiedCheckpoint, verifyCheckpoint } from './checkpoint-policy.ts'
import { openEntry } from './group-directory.ts'
import { changesPolicy } from '../events/operator-sets.ts'
import type { CheckedKeyEvent, Registry } from '../registry.ts'
import { openPolicyChain, type PolicyView } from './policy-chain.ts'
import { refuse } from '../model/refusal.ts'

/** A registry that was synced with the root log. */
export interface SyncedRegistry extends Attestation {
  /** The registry after the events: a copy, if there are any. */
  readonly registry: Registry
  readonly events: readonly SyncedEvent[]
  /** The entries of the directory that came with the attestation. */
  readonly entries: readonly GroupEntry[]
}

/** An attestation of the root log at one of its batch records. */
interface Attestation {
  readonly batchRecord: BatchRecord
  /** Leaves of the root log up to the batch record, itself included. */
  readonly treeSize: number
  /** The latest time at which the attestation is known to be current, in milliseconds. */
  readonly heardAt: number
}

/** A key event that a group has synced. */
export interface SyncedEvent extends Pick<CheckedKeyEvent, 'event' | 'signed'> {
  /** For a cosigner set: the leaf of its event in the root log, and the size that the old and the new set signed. */
  readonly transition?: { readonly eventLeaf: number; readonly transitionSize: number }
}

/**
 * Checks an attestation of the root log, and applies its key events to a copy of the registry.
 * @param signed - the key events since the registry's head, in order.
 * @param logTime - the group's log time, at which the events take effect there.
 * @throws RefusedError `ERR_REGISTRY_*`; VerificationError, PolicyError, DecodeError.
 */
export function syncRegistry(
  registry: Registry,
  { rootBatchRecord, tlogProof, policyChain, entries = [] }: RegistryLeaf,
  signed: readonly Uint8Array[],
  logTime: number,
): SyncedRegistry {
  const next = signed.length === 0 ? registry : registry.copy()
  const policy = policyChain === undefined ? undefined : openedPolicy(policyChain, registry)
  const events = signed.map((event) => syncEvent(next, event, policy, logTime))
  const attestation = openAttestation(
    rootBatchRecord,
    tlogProof,
    policy ?? { verifyCheckpoint: (note) => checkpointOf(next, note) },
  )
  const { number, digest } = attestation.batchRecord.registryHead
  if (number !== next.head.number || !equalBytes(digest, next.head.digest)) {
    refuse('ERR_REGISTRY_NUMBER', `The root log is at key event ${number}, and the events lead to ${next.head.number}.`)
  }
  return {
    ...attestation,
    registry: next,
    events,
    entries: entries.map((entry) => openEntry(entry, attestation.batchRecord)),
  }
}

/**
 * Checks a batch record of the root log, which may be ahead of the registry's key events.
 * @throws VerificationError, PolicyError, DecodeError.
 */
export function openRootRecord(
  registry: Registry,
  { rootBatchRecord, tlogProof, policyChain }: Pick<RegistryLeaf, 'rootBatchRecord' | 'tlogProof' | 'policyChain'>,
): Pick<Attestation, 'batchRecord' | 'treeSize'> {
  const policy = policyChain === undefined ? undefined : openedPolicy(policyChain, registry)
  return openAttestation(rootBatchRecord, tlogProof, {
    verifyCheckpoint(note) {
      const checkpoint = policy?.verifyCheckpoint(note) ?? checkpointOf(registry, note)
      if (checkpoint.origin === registry.origin) return checkpoint
      throw new VerificationError('ERR_VERIFY_GROUP', 'The checkpoint is of another generation of the root log.')
    },
  })
}

/**
 * The batch record may be an older one than the last under its checkpoint. A group that was away for long then catches
 * up in steps, because a log entry holds a limited number of key events.
 */
function openAttestation(
  batchRecord: Uint8Array,
  tlogProof: string,
  cosigners: Pick<PolicyView, 'verifyCheckpoint'>,
): Attestation {
  const { index, proof, checkpoint: note } = parseTlogProof(tlogProof)
  const { size, rootHash, cosignedAtSeconds } = cosigners.verifyCheckpoint(note)
  verifyInclusion({ leafIndex: index, treeSize: size, rootHash, leafHash: leafHash(batchRecord), proof })
  const record = decode(batchRecordCodec, batchRecord)
  const heardAt = index === size - 1 ? cosignedAtSeconds * 1000 : record.logTime
  return { batchRecord: record, treeSize: index + 1, heardAt }
}

function openedPolicy(policyChain: Uint8Array, { cluster, generation }: Registry): PolicyView {
  const trust = { version: formatVersion, cluster, group: group0, generation } as const
  return openPolicyChain(policyChain, { ...trust, witnesses: [], witnessesRequired: 0 })
}

function syncEvent(
  registry: Registry,
  signed: Uint8Array,
  policy: PolicyView | undefined,
  logTime: number,
): SyncedEvent {
  const checked = registry.checkUnplaced(signed)
  if (checked.kind === 'duplicate') refuse('ERR_REGISTRY_NUMBER', `The group has key event ${checked.number} already.`)
  const { event, digest } = checked
  if (!changesPolicy(event.operation)) {
    registry.applyUnplaced(checked, undefined, logTime)
    return { event, signed: checked.signed }
  }
  const set = policy?.cosignerSets.find((each) => equalBytes(each.digest, digest))
  if (set?.transitionSize === undefined) {
    refuse('ERR_REGISTRY_COSIGNERS', `The policy chain lacks the cosigner set of key event ${event.number}.`)
  }
  const { eventLeaf, transitionSize } = set
  registry.applyUnplaced(checked, eventLeaf, logTime)
  registry.noteTransition(transitionSize)
  return { event, signed: checked.signed, transition: { eventLeaf, transitionSize } }
}

/** Verifies a checkpoint of the root log with the cosigner sets that the group knows. */
function checkpointOf(registry: Registry, note: string): VerifiedCheckpoint {
  const { origin, genesis } = registry
  // Attacker-controlled until it is verified below. Here it only selects the sets.
  const { size } = checkpointIn(note)
  return verifyCheckpoint(note, {
    origin,
    clusterName: genesis.name,
    sets: registry.setsFor(size),
    witnesses: [],
    witnessesRequired: 0,
  })
}
