/**
 * Recognises envelopes that their writer has stored with useless wraps. Replicas cannot check wraps, so any writer can
 * store one (docs/reference/protocol.md "Rewrapping").
 *
 * Invariant: a missing or wrong secret in a keyring never makes an envelope look damaged.
 */
import type { ListedEnvelope } from '@cipherlog/api'
import { decode, equalBytes, errorCode } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { commitContentKey, generateReaderKey, openFromSender, readerKeyId } from '@cipherlog/crypto/seal'
import { keyEnvelope, wraps as wrapsCodec, type KeyEnvelope, type Wrap } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import { wrapInfoOf } from '../keys/envelopes.ts'
import type { Keyring } from '../keys/keyring.ts'

/** @param copies - the envelope as the members of a quorum have listed it. One replica must not make it look damaged. */
export async function areDamaged(
  copies: readonly ListedEnvelope[],
  registry: Registry,
  keyrings: readonly Keyring[],
): Promise<boolean> {
  for (const copy of copies) if (!(await isDamaged(copy, registry, keyrings))) return false
  return true
}

/** Whether the wrap for one of these keyrings does not hold the content key, or no wrap is for any reader at all. */
async function isDamaged(
  { fixed, wraps }: ListedEnvelope,
  registry: Registry,
  keyrings: readonly Keyring[],
): Promise<boolean> {
  const envelope = decode(keyEnvelope, fixed, 1024)
  const { keyset } = envelope
  let isForOthers = false
  for (const wrap of decode(wrapsCodec, wraps)) {
    const isFor = (key: Uint8Array | undefined) => key !== undefined && equalBytes(readerKeyId(key), wrap.readerKeyId)
    const version = registry.keyset(keyset)?.versions.get(wrap.wrapEpoch)?.version
    if (!isFor(version?.publicKey) && version?.memberKeys?.some(({ key }) => isFor(key)) !== true) continue
    const secrets = keyrings.flatMap((keyring) => keyring.keyVersions(registry.cluster, keyset, wrap.wrapEpoch))
    for (const { secret: secretKey } of secrets) {
      const { publicKey } = await generateReaderKey({ bytes: () => secretKey.slice() })
      if (isFor(publicKey)) return !(await holdsKey(wrap, labelledHash(labels.envelopeId, fixed), envelope, secretKey))
    }
    isForOthers = true
  }
  return !isForOthers
}

/** Whether a wrap opens to the content key that its envelope commits to. */
export async function holdsKey(
  wrap: Wrap,
  id: Uint8Array,
  { commit, ...envelope }: KeyEnvelope,
  secretKey: Uint8Array,
): Promise<boolean> {
  const { enc, ciphertext, wrapEpoch } = wrap
  try {
    const info = wrapInfoOf(id, wrapEpoch, wrap.readerKeyId)
    const contentKey = await openFromSender({ secretKey, enc, info, ciphertext })
    return contentKey.length === 32 && equalBytes(commitContentKey({ ...envelope, contentKey }), commit)
  } catch (error) {
    if (errorCode(error) === 'ERR_OPEN_FAILED') return false
    throw error
  }
}
