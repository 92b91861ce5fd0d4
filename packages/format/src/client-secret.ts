/**
 * Everything that a client needs to connect, for programs without a folder. It travels as one line of text:
 * `cipherlog-secret:` and base64. It is not encrypted, so it belongs in a secret store.
 */
import { array, bytes, constant, record, text, type TypeOf } from '@cipherlog/core'
import { formatVersion } from './common.ts'
import { keyringEntry } from './keyring.ts'
import { trustPolicy } from './trust-policy.ts'

export const clientSecret = record(
  'client-secret',
  {
    version: [0, constant(formatVersion)],
    /** `https://host:port` of each replica. */
    endpoints: [1, array(text(512), 64, 1)],
    trustPolicy: [2, trustPolicy],
    /** The keyring of one client. */
    keys: [3, array(keyringEntry, 4096)],
  },
  {
    /** The PEM certificates of the CA of the endpoints, or none for the system's CAs. Without this field, TLS keys are pinned. */
    ca: [4, array(text(1_048_576), 64)],
    /** The first 8 bytes of the SHA-256 of this record without the checksum. SDKs before 0.2.0 refuse a secret that has one. */
    checksum: [5, bytes(8)],
  },
)
export type ClientSecret = TypeOf<typeof clientSecret>
