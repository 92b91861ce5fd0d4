/** Warns a writer that is the only reader of a key version and lacks its secret: perhaps nobody can read what it writes. */
import { equalBytes, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { KeyVersion } from '@cipherlog/format'
import { noResult } from '../model/errors.ts'
import type { LogView } from '../trust/log-view.ts'
import type { ActiveVersion } from '../trust/namespaces.ts'
import { findSecret } from './key-shares.ts'
import type { Keyring } from './keyring.ts'

/** A key version whose only reader lacks its secret. */
export interface MissingKey {
  /** 16 bytes. */
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  /** Says what is wrong and what to do. */
  readonly message: string
}

/** @returns a function to call for each write. It checks a version once, and never delays or fails the write. */
export function soleReaderCheck(
  keyring: Keyring,
  view: Pick<LogView, 'current'>,
  onKeyMissing: (key: MissingKey) => void = ({ message }) => console.warn(`Cipherlog: ${message}`),
): (active: ActiveVersion) => void {
  const checked = new WeakSet<KeyVersion>()
  const check = async ({ keyset, keyEpoch }: ActiveVersion): Promise<void> => {
    const { registry } = view.current
    const entry = registry.keyset(keyset)
    if (entry?.readers.size !== 1 || entry.current.keyEpoch !== keyEpoch) return
    const [reader] = entry.readers.values()
    const own = keyring.of('reader', registry.cluster)
    if (!own.some(({ signingKey }) => equalBytes(publicKeyOf(signingKey), reader!.signingKey))) return
    if ((await findSecret(keyring, registry.cluster, entry, entry.current).catch(noResult)) !== undefined) return
    const message = `This keyring is the only reader of keyset ${toHex(keyset)}, but lacks the secret of its active version ${keyEpoch}, so it cannot read what it writes. Use the copy of the keyring that rotated the key. If that is lost, run \`cipherlog keys rotate ${toHex(keyset)} --grace 0s\` at once.`
    // The callback is deferred, so that an error in it cannot fail a call of the SDK.
    queueMicrotask(() => onKeyMissing({ keyset, keyEpoch, message }))
  }
  return (active) => {
    if (checked.has(active.version)) return
    checked.add(active.version)
    void check(active)
  }
}
