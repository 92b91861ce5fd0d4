/**
 * Adds the name keys of a cluster to a keyring. The key event that replaces a name key contains the new one for each
 * reader, sealed to the reader's X-Wing key. All other clients get it with an invitation.
 */
import { encode, equalBytes, utf8, type Random } from '@cipherlog/core'
import { blindName, generateReaderKey, openFromSender, readerKeyId, sealToReader } from '@cipherlog/crypto/seal'
import { wrapInfo } from '@cipherlog/format'
import type { ReplaceNameKey } from '@cipherlog/format/name-key'
import type { Registry } from '@cipherlog/registry'
import { noResult } from '../model/errors.ts'
import type { Keyring } from './keyring.ts'

const infoLabel = utf8('cipherlog/v1/name-key-info')

interface NameKey {
  readonly cluster: Uint8Array
  readonly version: number
  readonly key: Uint8Array
}

/**
 * A check value that is equal for equal keys. It blinds the empty name in the unnamed namespace, which has no other
 * use.
 */
export function checkOfNameKey({ cluster, version, key }: NameKey): Uint8Array {
  return blindName({ nameKey: key, nameKeyVersion: version, cluster, namespace: '', name: '' })
}

/** @param kemKey - the reader's X-Wing key, 1,216 bytes. */
export async function sealNameKey(
  { cluster, version, key }: NameKey,
  kemKey: Uint8Array,
  random: Random,
): Promise<ReplaceNameKey['shares'][number]> {
  const info = infoOf(cluster, version, kemKey)
  const sealed = await sealToReader({ publicKey: kemKey, info, plaintext: key, random })
  return { reader: readerKeyId(kemKey), ...sealed }
}

/** Adds the name keys that the registry has for a reader of this keyring. The caller saves it. */
export async function learnNameKeys(
  keyring: Keyring,
  { cluster, nameKeys }: Pick<Registry, 'cluster' | 'nameKeys'>,
): Promise<void> {
  const isRight = (key: Uint8Array, { version, check }: ReplaceNameKey): boolean =>
    equalBytes(checkOfNameKey({ cluster, version, key }), check)
  // Another process may have stored a key that the log does not give to this keyring, such as one from an invitation.
  const isKnown = ({ version }: ReplaceNameKey) => keyring.nameKeys(cluster).some((key) => key.version === version)
  if (!nameKeys.every(isKnown)) await keyring.reload()
  for (const event of nameKeys) {
    const known = keyring.nameKeys(cluster).find(({ version }) => version === event.version)
    if (known !== undefined && isRight(known.key, event)) {
      // The key was imported as if it were the original one.
      if (known.later !== true) keyring.add({ ...known, later: true })
      continue
    }
    for (const { kemKey: secretKey } of keyring.of('reader', cluster)) {
      // X-Wing derives its public key from the seed, so generating a key from that seed returns it.
      const { publicKey } = await generateReaderKey({ bytes: () => secretKey.slice() })
      const share = event.shares.find(({ reader }) => equalBytes(reader, readerKeyId(publicKey)))
      if (share === undefined) continue
      const info = infoOf(cluster, event.version, publicKey)
      // If the share was sealed incorrectly, the key is missing, and a call that needs it reports that.
      const key = await openFromSender({ secretKey, enc: share.enc, info, ciphertext: share.ciphertext }).catch(
        noResult,
      )
      if (key !== undefined && isRight(key, event)) {
        keyring.add({ type: 'nameKey', cluster, version: event.version, key, later: true })
      }
    }
  }
}

/** CBOR [label, cluster, version, reader key id]. */
function infoOf(cluster: Uint8Array, version: number, kemKey: Uint8Array): Uint8Array {
  return encode(wrapInfo, [infoLabel, cluster, version, readerKeyId(kemKey)])
}
