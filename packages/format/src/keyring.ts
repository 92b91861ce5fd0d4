/** Keyring: the secrets of a person or an application in one file, sealed under a passphrase (scrypt, AES-256-GCM). */
import { array, boolean, bytes, choice, constant, record, text, uint, type TypeOf } from '@cipherlog/core'
import { clusterId, digest, formatVersion, id16, namespaceName } from './common.ts'

export const keyringEntry = choice('keyring-entry', {
  /** A writer's signing key (Ed25519 seed). */
  client: [1, record('client-key', { cluster: [1, clusterId], client: [2, id16], secretKey: [3, bytes(32)] })],
  /** An operator's signing key and its index among the operators. */
  operator: [2, record('operator-key', { cluster: [1, clusterId], index: [2, uint(15)], secretKey: [3, bytes(32)] })],
  /** A reader: member of keysets. */
  reader: [3, record('reader-key', { cluster: [1, clusterId], signingKey: [2, bytes(32)], kemKey: [3, bytes(32)] })],
  /** Blinds names, so that servers cannot read them. */
  nameKey: [
    4,
    record(
      'name-key',
      { cluster: [1, clusterId], version: [2, uint(255)], key: [3, bytes(32)] },
      {
        /** A key event introduced this key. Absent: it dates from the creation of the cluster. */
        later: [4, boolean()],
      },
    ),
  ],
  /**
   * The secret of a key version: X-Wing seed 32, ElGamal scalar 32, BFV a SEAL secret key. Its public key tells which
   * version it belongs to.
   */
  keyVersion: [
    5,
    record('key-version-secret', {
      cluster: [1, clusterId],
      keyset: [2, id16],
      /** The nth further secret of an epoch has n × 2^20 added. */
      keyEpoch: [3, uint(0xffff_ffff, 1)],
      suite: [4, uint(5, 1)],
      secret: [5, bytes(1, 700_000)],
    }),
  ],
  /** A content key whose envelope is on the log. Later sessions of the same epoch use it again. */
  contentKey: [
    6,
    record('content-key', {
      cluster: [1, clusterId],
      keyset: [2, id16],
      keyEpoch: [3, uint(0xffff_ffff, 1)],
      envelope: [4, digest],
      /** All zeros: a secret of this epoch was destroyed, and `envelope` is its fingerprint. */
      key: [5, bytes(32)],
    }),
  ],
  /** The next signing key of a writer, from before the change is announced until it is seen to be active. */
  nextClient: [7, record('next-client-key', { cluster: [1, clusterId], client: [2, id16], secretKey: [3, bytes(32)] })],
  /**
   * A signing key that a writer has replaced. It becomes valid again after a restore from a backup that is older than the
   * change.
   */
  formerClient: [
    8,
    record('former-client-key', { cluster: [1, clusterId], client: [2, id16], secretKey: [3, bytes(32)] }),
  ],
  /** A trustee's share of a key, under the SHA-256 of the key version. The log holds no copy of it. */
  trusteeShare: [
    11,
    record('trustee-share', { cluster: [1, clusterId], version: [2, digest], secret: [3, bytes(32)] }),
  ],
  /** A poll that the trustee has opened, with the SHA-256 of its tally. The trustee opens no other tally of it. */
  openedPoll: [12, record('opened-poll', { cluster: [1, clusterId], poll: [2, namespaceName], tally: [3, digest] })],
})
export type KeyringEntry = TypeOf<typeof keyringEntry>

export const keyringContent = record('keyring', {
  version: [0, constant(formatVersion)],
  entries: [1, array(keyringEntry, 4096)],
  label: [2, text(64)],
})
