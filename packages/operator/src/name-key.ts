/** Replaces the name key, so that former clients cannot recognise names that are written from now on. */
import type { Cipherlog } from '@cipherlog/client'
import { checkOfNameKey, keyMissing, sealNameKey } from '@cipherlog/client/internal'
import { equalBytes, toHex } from '@cipherlog/core'
import { readerKeyId } from '@cipherlog/crypto/seal'
import type { KeyOperation } from '@cipherlog/format'
import { nameKeySharesMax } from '@cipherlog/format/name-key'
import type { ClientEntry, Registry } from '@cipherlog/registry'
import type { AppliedEvent, Operator } from './operator.ts'
import { kitsOf } from './kit/coverage.ts'
import { memberOf } from './reader-keys.ts'

/** The result of {@link Operator.replaceNameKey}. */
export interface ReplacedNameKey {
  readonly version: number
  readonly event: AppliedEvent
  /**
   * The ids, 16 bytes each, of the clients that have no X-Wing key on the log. They need an invitation or a copy of the
   * new key before they can write or read new names.
   */
  readonly withoutKey: readonly Uint8Array[]
}

/** {@link Operator.replaceNameKey} describes it. */
export async function replaceNameKey(operator: Pick<Operator, 'submit'>, log: Cipherlog): Promise<ReplacedNameKey> {
  const { keyring, view, identity } = log
  await view.refresh()
  let made!: Replacement
  // Called again if another event came first, because it may have taken the version or revoked a client.
  const event = await operator.submit(async () => (made = await nextNameKey(log)))
  await keyring.save()
  const sealed = new Set(made.shares.map(({ reader }) => toHex(reader)))
  const withoutKey = view.current.registry.clients().filter((client) => {
    const kemKey = kemKeyOf(client)
    const isOwn = identity !== undefined && equalBytes(client.id, identity.client)
    return client.revoked === undefined && !isOwn && !(kemKey && sealed.has(toHex(readerKeyId(kemKey))))
  })
  return { version: made.version, event, withoutKey: withoutKey.map(({ id }) => id) }
}

type Replacement = Extract<KeyOperation, { type: 'replaceNameKey' }>

async function nextNameKey(log: Cipherlog): Promise<Replacement> {
  const { cluster, keyring, random, view } = log
  const { registry } = view.current
  // The keyring may have later keys whose events a restore has lost. Counting from those would make the names under the
  // first key unreachable.
  const first = keyring.nameKeys(cluster).find(({ later }) => later !== true)
  const last = registry.nameKeys.at(-1)?.version ?? first?.version
  if (last === undefined) throw keyMissing('the present name key of this cluster')
  // This keyring gets the key from its own share too, so the key is stored nowhere before the log has it.
  const own = await memberOf(keyring, cluster, random)
  await keyring.save()
  const kemKeys = new Map([own.kemKey, ...kemKeysOf(registry)].map((kemKey) => [toHex(readerKeyId(kemKey)), kemKey]))
  const nameKey = { cluster, version: last + 1, key: random.bytes(32) }
  const shares = []
  for (const kemKey of [...kemKeys.values()].slice(0, nameKeySharesMax)) {
    shares.push(await sealNameKey(nameKey, kemKey, random))
  }
  // The event will follow the newest proven one, so nothing else would notice that it was overtaken.
  if ((await view.fresh()).registry.head.number !== registry.head.number) return nextNameKey(log)
  return { type: 'replaceNameKey', version: nameKey.version, check: checkOfNameKey(nameKey), shares }
}

const kemKeyOf = ({ reader, kemKey }: ClientEntry): Uint8Array | undefined => reader?.kemKey ?? kemKey

/** X-Wing keys of all who write or read, without those of revoked clients. */
function kemKeysOf(registry: Registry): Uint8Array[] {
  const keysOf = (isRevoked: boolean) =>
    registry
      .clients()
      .filter(({ revoked }) => (revoked !== undefined) === isRevoked)
      .flatMap((client) => kemKeyOf(client) ?? [])
  const gone = new Set(keysOf(true).map(toHex))
  // Nobody else can remove the readers of a keyset that a thief has made, so its revocation ends their right to names.
  const readers = registry
    .keysets()
    .filter(({ id }) => registry.activeEpoch(id) !== undefined)
    .flatMap((keyset) => [...keyset.readers.values()].map(({ kemKey }) => kemKey))
  // Kits come first, because the event has room for a limited number of shares, and nobody can invite a kit.
  const kits = kitsOf(registry).map(({ reader }) => reader.kemKey)
  return [...kits, ...readers, ...keysOf(false)].filter((kemKey) => !gone.has(toHex(kemKey)))
}
