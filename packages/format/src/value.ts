/**
 * Values: `salt (32) ‖ AES-256-GCM ciphertext with tag`. Salt and message key are derived from the arrays below. The
 * sealing itself is in `@cipherlog/crypto/seal`.
 *
 * If the head has `valueFormat` 2 (rules 5), a key commitment of 32 bytes follows the tag, and AES-256-GCM uses a derived
 * key. Both are 32 bytes of HKDF-SHA512 with the message key as input and the value's salt as salt. The info is
 * `04 78 ‖ "DERIVEKEY"` for the key, and `"COMMITKEY"` for the commitment.
 */
import { bytes, text, tuple } from '@cipherlog/core'
import { clusterId, digest, namespaceName } from './common.ts'

/** Salt 32, sealed length (u32) and at least one byte 5, tag 16. */
export const sealedValueBytesMin = 32 + 5 + 16
/** The same in format 2, with its key commitment. */
export const committingValueBytesMin = sealedValueBytesMin + 32
/** CBOR [32 random bytes, SHA-256(plaintext)], label `salt`, keyed by the content key. */
export const saltInput = tuple(bytes(32), digest)
/** CBOR [salt, H], label `value`, keyed by the content key: the key of this one message. */
export const messageKeyInput = tuple(bytes(32), digest)
/** CBOR [cluster, namespace, name], label `name`, keyed by the name key. */
export const blindNameInput = tuple(clusterId, namespaceName, text(1024))
