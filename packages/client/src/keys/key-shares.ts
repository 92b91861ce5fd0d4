/**
 * Seals the secrets of shared key versions for the members of a keyset. Each share is sealed to a member's X-Wing key
 * and is stored in the key event (docs/reference/formats/key-event.md, `shares`).
 *
 * The HPKE `info` binds a share to cluster, keyset, epoch and public part, so it cannot be used elsewhere.
 */
import { CipherlogError, encode, equalBytes, systemRandom, toHex, utf8, type Random } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { generateReaderKey, openFromSender, readerKeyId, sealToReader } from '@cipherlog/crypto/seal'
import { keyVersionClaim, wrapInfo, type KeyVersion } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { keyVersionDigest, type KeysetEntry, type KeyVersionEntry, type Registry } from '@cipherlog/registry'
import { keyMissing } from '../model/errors.ts'
import type { Keyring } from './keyring.ts'
import { isSecretOf } from './version-secret.ts'

/** The states in which readers do not use a version. */
const keyEndNames: Readonly<Record<number, string>> = { [keyEnds.retired]: 'retired', [keyEnds.destroyed]: 'destroyed' }

const shareLabel = utf8('cipherlog/v1/share-info')

export interface SharedVersion {
  readonly cluster: Uint8Array
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  readonly version: KeyVersion
}

/** Seals a version's secret to one member. @param kemKey - the member's X-Wing key, 1,216 bytes. */
export function sealShare(
  shared: SharedVersion,
  kemKey: Uint8Array,
  secret: Uint8Array,
  random: Random = systemRandom,
): Promise<{ enc: Uint8Array; ciphertext: Uint8Array }> {
  return sealToReader({ publicKey: kemKey, info: shareInfo(shared, kemKey), plaintext: secret, random })
}

/**
 * The secret of a key version, which is recognised by its public key. If the keyring lacks it, it is opened from a share
 * for one of the keyring's readers and added to the keyring (call `save` to keep it).
 * @throws CipherlogError `ERR_KEY_MISSING`, also for a version that is retired or destroyed.
 */
export async function secretOfVersion(
  keyring: Keyring,
  registry: Registry,
  keyset: Uint8Array,
  keyEpoch: number,
): Promise<Uint8Array> {
  const { cluster } = registry
  const entry = registry.keyset(keyset)
  const held = entry?.versions.get(keyEpoch)
  const state = keyEndNames[held?.end ?? keyEnds.decryptOnly]
  if (state !== undefined) {
    throw new CipherlogError(
      'ERR_KEY_MISSING',
      `Version ${keyEpoch} of keyset ${toHex(keyset)} is ${state}, so it can no longer decrypt${state === 'retired' ? '; an operator can undo that with `cipherlog keys retire --undo`' : ''}.`,
      { details: { keyset, keyEpoch, state } },
    )
  }
  const secret =
    entry === undefined || held === undefined
      ? keyring.keyVersion(cluster, keyset, keyEpoch)
      : await findSecret(keyring, cluster, entry, held)
  if (secret !== undefined) return secret
  throw keyMissing(`the secret of version ${keyEpoch} of keyset ${toHex(keyset)}`, { keyset, keyEpoch })
}

/** As {@link secretOfVersion}, for a version in any state. Undefined if the keyring cannot get the secret. */
export async function findSecret(
  keyring: Keyring,
  cluster: Uint8Array,
  keyset: KeysetEntry,
  held: KeyVersionEntry,
): Promise<Uint8Array | undefined> {
  const stored = async (): Promise<Uint8Array | undefined> => {
    for (const [rank, entry] of keyring.keyVersions(cluster, keyset.id, held.keyEpoch).entries()) {
      if (!(await isSecretOf(keyset.suite, held.version, entry.secret))) continue
      // Later look-ups try the preferred secret first.
      if (rank > 0 && keyring.entries.includes(entry)) keyring.add(entry)
      return entry.secret
    }
    return undefined
  }
  const found = (await stored()) ?? (await openShare(keyring, cluster, keyset, held))
  if (found !== undefined) return found
  // Another process may have rotated a destroyable key, whose secret is in the keyring's file alone.
  await keyring.reload()
  return stored()
}

/** Opens the keyring's share of a version, if it has one, and adds the secret to the keyring. */
export async function openShare(
  keyring: Keyring,
  cluster: Uint8Array,
  { id: keyset, suite }: KeysetEntry,
  { keyEpoch, version, members }: KeyVersionEntry,
): Promise<Uint8Array | undefined> {
  if (version.shares === undefined) return undefined
  for (const reader of keyring.of('reader', cluster)) {
    // X-Wing derives its public key from the seed, so generating a key from that seed returns it.
    const { publicKey } = await generateReaderKey({ bytes: () => reader.kemKey.slice() })
    const member = members.findIndex(({ kemKey }) => equalBytes(kemKey, publicKey))
    const share = version.shares.find((candidate) => candidate.member === member)
    if (share === undefined) continue
    const secret = await openFromSender({
      secretKey: reader.kemKey,
      enc: share.enc,
      info: shareInfo({ cluster, keyset, keyEpoch, version }, publicKey),
      ciphertext: share.ciphertext,
    })
    if (!(await isSecretOf(suite, version, secret))) continue
    keyring.addShared({ type: 'keyVersion', cluster, keyset, keyEpoch, suite, secret })
    return secret
  }
  return undefined
}

/** CBOR [label, SHA-256 of the version's claim, epoch, reader key id]. */
function shareInfo({ cluster, keyset, keyEpoch, version }: SharedVersion, kemKey: Uint8Array): Uint8Array {
  const claim = encode(keyVersionClaim, [cluster, keyset, keyEpoch, keyVersionDigest(version)])
  return encode(wrapInfo, [shareLabel, sha256(claim), keyEpoch, readerKeyId(kemKey)])
}
