/**
 * Signatures of k of n operators, on key events, quarantines and group starts. The recovery set signs in
 * the same way.
 *
 * Invariant: every signature is valid and by another operator. So a leaf holds no unexplained bytes.
 */
import { toHex } from '@cipherlog/core'
import type { Label } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled, verifyLabelled } from '@cipherlog/crypto/signature'
import { roles, type KeyQuorum, type Role, type SignedKeyEvent } from '@cipherlog/format'
import { refuse } from './refusal.ts'

export interface OperatorSigner {
  /** Index among the operators, or among the keys of the recovery set. */
  readonly index: number
  /** 32-byte seed. */
  readonly secretKey: Uint8Array
}

/** The role of a signer: an operator, or a key of the recovery set. */
export type SigningRole = Extract<Role, typeof roles.operator | typeof roles.recovery>

/**
 * The available keys of a quorum with their indexes, at most as many as must sign. An operator's index changes when
 * others are replaced.
 */
export function signersOf(
  { threshold, keys }: KeyQuorum,
  here: readonly Pick<OperatorSigner, 'secretKey'>[],
): OperatorSigner[] {
  const indexes = new Map(keys.map((key, index) => [toHex(key), index]))
  return here
    .flatMap(({ secretKey }) => {
      const index = indexes.get(toHex(publicKeyOf(secretKey)))
      return index === undefined ? [] : [{ index, secretKey }]
    })
    .slice(0, threshold)
}

/** [role, index, signature]. */
export type OperatorSignature = SignedKeyEvent[1][number]

/** One operator's signature with its role and index. @param role - an operator, or a key of the recovery set. */
export function signAsOperator(
  label: Label,
  bytes: Uint8Array,
  { index, secretKey }: OperatorSigner,
  role: SigningRole = roles.operator,
): OperatorSignature {
  return [role, index, signLabelled(secretKey, label, bytes)]
}

/** Checks that k distinct operators signed `bytes`, and nobody else. @throws as {@link checkSignedBy}. */
export function checkSignedByOperators(
  what: string,
  label: Label,
  bytes: Uint8Array,
  signatures: readonly OperatorSignature[],
  operators: KeyQuorum,
): void {
  checkSignedBy(what, label, bytes, signatures, roles.operator, operators)
}

/**
 * Checks that k distinct keys of a set signed `bytes`, and nobody else.
 * @param what - `key event`, `quarantine`: for the message.
 * @param role - the role that all signers must have.
 * @throws {@link RefusedError} `ERR_REGISTRY_SIGNATURES`.
 */
export function checkSignedBy(
  what: string,
  label: Label,
  bytes: Uint8Array,
  signatures: readonly OperatorSignature[],
  role: SigningRole,
  { threshold, keys }: KeyQuorum,
): void {
  const [holder, holders] = role === roles.operator ? ['operator', 'operators'] : ['recovery key', 'recovery keys']
  const signed = new Set<number>()
  for (const [claimed, index, signature] of signatures) {
    const key = keys[index]
    if (claimed !== role || key === undefined) {
      refuse(
        'ERR_REGISTRY_SIGNATURES',
        `Signer ${index} of role ${claimed} is not a known ${holder}; leave the signature out.`,
      )
    }
    if (signed.has(index)) {
      refuse('ERR_REGISTRY_SIGNATURES', `The ${holder} ${index} has signed twice; keep one of the signatures.`)
    }
    if (!verifyLabelled(key, label, bytes, signature)) {
      refuse(
        'ERR_REGISTRY_SIGNATURES',
        `The signature of ${holder} ${index} does not verify; have the ${what} signed again.`,
      )
    }
    signed.add(index)
  }
  if (signed.size < threshold) {
    refuse(
      'ERR_REGISTRY_SIGNATURES',
      `${signed.size} ${holders} have signed, ${threshold} must; collect more signatures over the same bytes.`,
    )
  }
}

/** A sentence that says why a quorum can never sign. @param what - such as `operators`. */
export function problemOfQuorum(what: string, { threshold, keys }: KeyQuorum): string | undefined {
  if (threshold <= keys.length) return undefined
  return `${threshold} of ${keys.length} ${what} can never sign; lower the threshold.`
}
