/**
 * Quarantines (docs/reference/protocol.md "Resource failures"): k operators make replicas skip one entry of a group's
 * log, by index and digest. This file makes and opens them and checks their signatures, which needs only the operators.
 * The ledger decides the effect.
 */
import { decode, encode, equalBytes, RefusedError } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import {
  formatVersion,
  quarantine as quarantineCodec,
  signedQuarantine,
  type KeyQuorum,
  type Quarantine,
} from '@cipherlog/format'
import { checkSignedByOperators, signAsOperator, type OperatorSigner } from '../model/operator-signatures.ts'
import { refuse } from '../model/refusal.ts'

/** The group and its operators. A `Registry` has the operators. */
export interface QuarantineContext {
  readonly cluster: Uint8Array
  readonly group: Uint8Array
  readonly generation: number
  readonly operatorSetVersion: number
  readonly operators: KeyQuorum
}

/** The bytes that operators sign. */
export function buildQuarantine(
  context: Omit<QuarantineContext, 'operators'>,
  entry: {
    /** Log index. */
    readonly index: number
    /** SHA-256 of the entry's signed CBOR array, 32 bytes. */
    readonly digest: Uint8Array
  },
): Uint8Array {
  const { cluster, group, generation, operatorSetVersion } = context
  const { index, digest } = entry
  return encode(quarantineCodec, {
    version: formatVersion,
    cluster,
    group,
    generation,
    index,
    digest,
    operatorSetVersion,
  })
}

/** A quarantine signed by operators whose keys are available. */
export function signQuarantine(quarantineBytes: Uint8Array, signers: readonly OperatorSigner[]): Uint8Array {
  const signatures = signers.map((signer) => signAsOperator(labels.quarantine, quarantineBytes, signer))
  return encode(signedQuarantine, [quarantineBytes, signatures])
}

/**
 * Opens a signed quarantine, which is attacker-controlled: of this log, signed by k operators.
 * @throws {@link DecodeError}; {@link RefusedError} `ERR_OTHER_CLUSTER`, `ERR_OTHER_GROUP`,
 * `ERR_REGISTRY_OPERATOR_SET`, `ERR_REGISTRY_SIGNATURES`.
 */
export function openQuarantine(signed: Uint8Array, context: QuarantineContext): Quarantine {
  const [bytes, signatures] = decode(signedQuarantine, signed)
  const quarantine = decode(quarantineCodec, bytes)
  if (!equalBytes(quarantine.cluster, context.cluster)) {
    throw new RefusedError('ERR_OTHER_CLUSTER', 'The quarantine is for another cluster; send it there.')
  }
  if (!equalBytes(quarantine.group, context.group) || quarantine.generation !== context.generation) {
    throw new RefusedError(
      'ERR_OTHER_GROUP',
      'The quarantine is for another group or generation; sign a quarantine for this one.',
    )
  }
  if (quarantine.operatorSetVersion !== context.operatorSetVersion) {
    refuse(
      'ERR_REGISTRY_OPERATOR_SET',
      `The quarantine is signed for operator set ${quarantine.operatorSetVersion}, but the current set is ${context.operatorSetVersion}; have the present operators sign.`,
    )
  }
  checkSignedByOperators('quarantine', labels.quarantine, bytes, signatures, context.operators)
  return quarantine
}
