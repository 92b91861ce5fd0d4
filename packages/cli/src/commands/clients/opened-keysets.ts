/** The keysets that a client can open, for the commands that take them away. */
import type { Cipherlog } from '@cipherlog/client'
import { keysetsOf } from '@cipherlog/client/operator'
import { equalBytes, toHex } from '@cipherlog/core'
import { readersOf, type KeyVersionEntry } from '@cipherlog/registry'
import { accessOf } from '@cipherlog/registry/access'
import { logTimeOf } from '../../admin/access-findings.ts'
import { namespacesOf } from '../../arguments/keysets.ts'
import type { Context } from '../../context.ts'

export interface NamedKeyset {
  readonly keyset: Uint8Array
  readonly namespaces: readonly string[]
}

/** Includes keysets that serve no namespace yet. */
export function openedBy(log: Cipherlog, client: Uint8Array): NamedKeyset[] {
  const { registry } = log.view.current
  const reader = registry.client(client)?.reader
  if (reader === undefined) return []
  const opened = accessOf(registry, logTimeOf(log))
    .filter(({ openers }) => openers.some((opener) => opener.reader === toHex(reader.signingKey)))
    .map(({ keyset }) => keyset)
    .concat(keysetsOf(registry, reader).map(({ id }) => id))
  return registry
    .keysets()
    .filter(({ id }) => opened.some((keyset) => equalBytes(keyset, id)))
    .map(({ id }) => ({ keyset: id, namespaces: namespacesOf(registry, id) }))
}

/** A command that was interrupted after it had taken a key from the client has not asked for a backup of the new one. */
export function warnOfEarlierRotations({ output }: Context, { view, keyring }: Cipherlog, client: Uint8Array): void {
  const { registry } = view.current
  const reader = registry.client(client)?.reader
  if (reader === undefined) return
  for (const { id, suite, current, versions } of registry.keysets()) {
    const has = (held: KeyVersionEntry | undefined) =>
      held !== undefined &&
      [...readersOf(suite, held.version), ...(held.joined?.members ?? [])].some((index) =>
        equalBytes(held.members[index]!.signingKey, reader.signingKey),
      )
    const isOnlyCopy =
      current.version.shares === undefined && keyring.keyVersion(registry.cluster, id, current.keyEpoch) !== undefined
    if (!isOnlyCopy || has(current) || !has(versions.get(current.keyEpoch - 1))) continue
    const names = namespacesOf(registry, id).join(', ') || toHex(id)
    output.warn(`This keyring holds the only copy of the newest key of ${names}. Back it up, unless you have done so.`)
  }
}
