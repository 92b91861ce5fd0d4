/**
 * The signatures that a checkpoint needs: the log key, a quorum of each set that governs its size, and as many outside
 * witnesses as the trust policy demands.
 *
 * Thresholds count distinct keys; the reader of notes counts each key once.
 */
import { PolicyError, toHex } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import {
  cosignatureKeyType,
  cosignerName,
  ed25519KeyType,
  formatVkey,
  type NoteSignature,
  openCheckpoint,
  type OpenedCheckpoint,
  type VerifierKey,
} from '@cipherlog/merkle/verify'

/** Times of a set's cosignatures, as its replicas claim them. */
export interface SetCosignatures {
  readonly quorum: number
  /** Whole seconds since the Unix epoch, newest first; one for each replica that signed, at least `quorum`. */
  readonly timesSeconds: readonly number[]
}

export interface VerifiedCheckpoint {
  readonly origin: string
  readonly size: number
  /** 32 bytes. */
  readonly rootHash: Uint8Array
  /** The q-th newest cosignature time, in whole seconds. At a transition size, the older one of the two sets. */
  readonly cosignedAtSeconds: number
  /** One for each set that governs the size: two at a transition size, else one. */
  readonly cosignatures: readonly SetCosignatures[]
  /** How many outside witnesses of the trust policy have signed. */
  readonly witnesses: number
  /** The time at which enough of them had signed, in whole seconds. Undefined if the policy asks for none. */
  readonly witnessedAtSeconds?: number | undefined
  /** Lines by unknown keys. They are not checked and count for nothing. */
  readonly unknownLines: readonly NoteSignature[]
  /** Operators have signed this end in a rescue or in the restore of a group, at `cosignedAtSeconds`. No replica and no witness vouches for it. */
  readonly rescued?: true
}

/** The signatures that a checkpoint must have. */
export interface CheckpointDemand {
  /** The origin. Log keys carry it as their name. */
  readonly origin: string
  /** The name of the cluster. Cosigner keys carry it in their names. */
  readonly clusterName: string
  /** Every one of these sets must have a quorum. */
  readonly sets: readonly CosignerSet[]
  readonly witnesses: readonly VerifierKey[]
  readonly witnessesRequired: number
}

/**
 * Opens a checkpoint note and checks its signatures against a demand.
 * @throws {@link DecodeError}, {@link VerificationError} `ERR_VERIFY_NOTE_*`.
 * @throws {@link PolicyError} `ERR_POLICY_ORIGIN` (no log key signed it), `ERR_POLICY_LOG_KEY`, `ERR_POLICY_QUORUM`,
 *   `ERR_POLICY_WITNESSES`.
 */
export function verifyCheckpoint(note: string, demand: CheckpointDemand): VerifiedCheckpoint {
  const sets = demand.sets.map((set) => ({ quorum: set.quorum, ...noteKeysOf(set, demand) }))
  const opened = openCheckpoint(note, {
    log: sets.flatMap(({ log }) => log),
    cosigners: [...sets.flatMap(({ cosigners }) => cosigners), ...demand.witnesses],
  })
  const cosignatures = sets.map(({ quorum, log, cosigners }): SetCosignatures => {
    if (!opened.logSignatures.some(({ key }) => includesKey(log, key))) {
      throw new PolicyError(
        'ERR_POLICY_LOG_KEY',
        'The checkpoint lacks a log signature by each cosigner set of its size; fetch a complete one.',
        { details: { size: opened.checkpoint.size } },
      )
    }
    const timesSeconds = timesOf(opened, cosigners)
    if (timesSeconds.length < quorum) {
      throw new PolicyError(
        'ERR_POLICY_QUORUM',
        `${timesSeconds.length} replicas have cosigned the checkpoint, ${quorum} of its set must; fetch a complete one.`,
        { details: { size: opened.checkpoint.size, cosigned: timesSeconds.length, quorum } },
      )
    }
    return { quorum, timesSeconds }
  })
  const witnessTimes = timesOf(opened, demand.witnesses)
  const witnesses = witnessTimes.length
  const required = demand.witnessesRequired
  if (witnesses < required) {
    throw new PolicyError(
      'ERR_POLICY_WITNESSES',
      `${witnesses} outside witnesses of the trust policy have signed the checkpoint, ${required} must; look whether every node.toml names them.`,
      { details: { size: opened.checkpoint.size, witnesses, required } },
    )
  }
  const { origin, size, rootHash } = opened.checkpoint
  return {
    origin,
    size,
    rootHash,
    cosignedAtSeconds: Math.min(...cosignatures.map(({ quorum, timesSeconds }) => timesSeconds[quorum - 1]!)),
    cosignatures,
    witnesses,
    ...(required === 0 ? {} : { witnessedAtSeconds: witnessTimes[required - 1] }),
    unknownLines: opened.unknownLines,
  }
}

/**
 * The demand as C2SP tlog-policies (https://c2sp.org/tlog-policy), one text for each set. At a transition size a
 * checkpoint must meet both.
 */
export function formatTlogPolicies(demand: CheckpointDemand): string[] {
  return demand.sets.map((set) => {
    const { log, cosigners } = noteKeysOf(set, demand)
    const replicas = cosigners.map((key, i) => ({ name: `replica-${i}`, key }))
    const outside = demand.witnesses.map((key, i) => ({ name: `outside-${i}`, key }))
    const asked = demand.witnessesRequired > 0
    return [
      ...log.map((key) => `log ${formatVkey(key)}`),
      ...[...replicas, ...(asked ? outside : [])].map(({ name, key }) => `witness ${name} ${formatVkey(key)}`),
      `group replicas ${set.quorum} ${replicas.map(({ name }) => name).join(' ')}`,
      ...(asked
        ? [
            `group outside ${demand.witnessesRequired} ${outside.map(({ name }) => name).join(' ')}`,
            'group both all replicas outside',
            'quorum both',
          ]
        : ['quorum replicas']),
      '',
    ].join('\n')
  })
}

/** The note keys of a set's replicas, in order: log keys are named by the origin, cosigners by cluster and peer id. */
export function noteKeysOf(
  { members }: CosignerSet,
  { origin, clusterName }: { readonly origin: string; readonly clusterName: string },
): { readonly log: VerifierKey[]; readonly cosigners: VerifierKey[] } {
  return {
    log: members.map(({ logKey }) => ({ name: origin, type: ed25519KeyType, publicKey: logKey })),
    cosigners: members.map(({ peerId, cosignerKey }) => ({
      name: cosignerName(clusterName, toHex(peerId)),
      type: cosignatureKeyType,
      publicKey: cosignerKey,
    })),
  }
}

/** Times at which these keys signed, newest first. */
function timesOf({ cosignatures }: OpenedCheckpoint, keys: readonly VerifierKey[]): number[] {
  return cosignatures
    .filter(({ key }) => includesKey(keys, key))
    .map(({ timeSeconds }) => timeSeconds)
    .sort((a, b) => b - a)
}

function includesKey(keys: readonly VerifierKey[], { name, publicKey }: VerifierKey): boolean {
  return keys.some((key) => key.name === name && toHex(key.publicKey) === toHex(publicKey))
}
