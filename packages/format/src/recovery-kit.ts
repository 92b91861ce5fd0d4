/**
 * Recovery kit: all that a person needs, beside a backup, to restore, read and operate a cluster. The file is sealed
 * under a passphrase, as a keyring is (scrypt, AES-256-GCM).
 */
import { array, bytes, constant, record, text, type TypeOf } from '@cipherlog/core'
import { formatVersion } from './common.ts'
import { trustPolicy } from './trust-policy.ts'

export const recoveryKit = record(
  'recovery-kit',
  {
    version: [0, constant(formatVersion)],
    /** `https://host:port` of each replica. */
    endpoints: [1, array(text(512), 64, 1)],
    trustPolicy: [2, trustPolicy],
    /** The signed genesis. */
    genesis: [3, bytes(1, 270_000)],
    /** An encoded keyring: the kit's client and reader, a copy of its owner's operator keys, and older secrets. */
    keyring: [4, bytes(1, 62_914_560)],
  },
  {
    /** The age identities that decrypt backups. */
    identities: [5, array(text(512), 64, 1)],
    /** The PKCS #11 URI of the token that holds an operator key. */
    token: [6, text(4096)],
  },
)
export type RecoveryKit = TypeOf<typeof recoveryKit>
