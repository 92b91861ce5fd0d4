/**
 * Idempotency keys in the form that servers see (docs/reference/formats/command-arguments.md). They show which texts are equal
 * within a namespace, and whether two commands under one key are the same. The hash of the text is keyed by the name
 * key, so every writer can test guesses of it. The hash of the content is also keyed by a secret of the client.
 */
import { emptyBytes } from '@cipherlog/core'
import { cborArray } from '../hash/cbor-array.ts'
import { labelledMac, labels, sha256 } from '../hash/index.ts'
import { isExternalKey, signLabelled } from '../signature/index.ts'

/**
 * The two hashes under the name key, 32 bytes each. Pass `content` through {@link privateContentHash} before it leaves the
 * process: all its other inputs are public.
 * @param input.key - stored key of the command's name or sum, if it has one.
 * @param input.content - bytes that are equal for equal commands.
 * @throws RangeError if the name key is not 32 bytes.
 */
export function blindIdempotencyKey(input: {
  readonly nameKey: Uint8Array
  /** 32 bytes. */
  readonly cluster: Uint8Array
  readonly namespace: string
  readonly idempotencyKey: string
  readonly op: string
  readonly key: Uint8Array | undefined
  readonly content: Uint8Array
}): { readonly key: Uint8Array; readonly content: Uint8Array } {
  const { nameKey, cluster, namespace, idempotencyKey, op } = input
  if (nameKey.length !== 32) throw new RangeError(`a name key is 32 bytes, not ${nameKey.length}`)
  const key = labelledMac(nameKey, labels.idempotencyKey, cborArray(cluster, namespace, idempotencyKey))
  const command = cborArray(cluster, namespace, key, op, input.key ?? emptyBytes, sha256(input.content))
  return { key, content: labelledMac(nameKey, labels.idempotentContent, command) }
}

/**
 * Derives the 32-byte secret with which a client keys its content hashes.
 * @param signingKey - an Ed25519 seed, or the reference to a key in a token.
 * @throws CipherlogError `ERR_TOKEN` if the token is not open or no longer has the key.
 */
export function contentSecretOf(signingKey: Uint8Array, cluster: Uint8Array): Uint8Array {
  const input = cborArray(cluster)
  // A reference follows from the public key. Ed25519 signatures are deterministic, and this one is never published.
  if (isExternalKey(signingKey)) return sha256(signLabelled(signingKey, labels.contentSecret, input))
  return labelledMac(signingKey, labels.contentSecret, input)
}

/**
 * The content hash that a command carries, 32 bytes. Testing a guess takes the client's secret and the text of the key.
 * @param secret - from {@link contentSecretOf}.
 * @param content - from {@link blindIdempotencyKey}.
 */
export function privateContentHash(secret: Uint8Array, idempotencyKey: string, content: Uint8Array): Uint8Array {
  return labelledMac(secret, labels.privateContent, cborArray(idempotencyKey, content))
}
