/**
 * Key commitment for AES-GCM, which alone lets one ciphertext open under two keys. This is the derivation of the AWS
 * Encryption SDK's algorithm suite `04 78`: HKDF-SHA512 (RFC 5869) makes the encryption key and the commitment from one
 * key and the message's id. Source: https://docs.aws.amazon.com/encryption-sdk/latest/developer-guide/algorithms-reference.html
 */
import { concatBytes, utf8 } from '@cipherlog/core'
import { expand, extract } from '@noble/hashes/hkdf.js'
import { sha512 } from '@noble/hashes/sha2.js'

export const keyCommitmentBytes = 32

const encryptionInfo = concatBytes(Uint8Array.of(0x04, 0x78), utf8('DERIVEKEY'))
const commitmentInfo = utf8('COMMITKEY')

/** @param salt - 32 bytes that no other message under this key has. */
export function committingKeys(
  messageKey: Uint8Array,
  salt: Uint8Array,
): { readonly encryptionKey: Uint8Array; readonly commitment: Uint8Array } {
  const pseudorandomKey = extract(sha512, messageKey, salt)
  return {
    encryptionKey: expand(sha512, pseudorandomKey, encryptionInfo, 32),
    commitment: expand(sha512, pseudorandomKey, commitmentInfo, keyCommitmentBytes),
  }
}
