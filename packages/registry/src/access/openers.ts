/**
 * Derives from the registry who can open new values of each namespace, and why (docs/operating/access.md "See who can read").
 *
 * Keys decide that, and grants only say who should. A pending key version counts for nothing until it is active. The log does not
 * record secrets that were copied by hand, so their holders are missing here.
 */
import { toHex } from '@cipherlog/core'
import { readersOf, type KeysetEntry } from '../model/key-versions.ts'
import { allowsKey } from '../model/statistics-names.ts'
import type { ClientEntry } from '../registry-state.ts'
import type { Registry } from '../registry.ts'
import { isMarkedAsKit, lastEpochInKit } from './kits.ts'

/** Somebody who has a key under which values can still be written. */
interface Holder {
  /** The reader's signing key, in hex. */
  readonly reader: string
  /** Undefined for a reader that no client names. */
  readonly client: ClientEntry | undefined
  /** Set if it has only replaced versions: the latest log time at which their grace period ends. */
  readonly graceUntilMax: number | undefined
}

export interface Opener extends Holder {
  /** `shared-keyset`: it may read only other namespaces that have the same keyset. */
  readonly why: 'reader' | 'shared-keyset' | 'kit'
  /** Whether a grant allows it to read the namespace. An expired grant does not, and a revoked client has none. */
  readonly isGranted: boolean
}

export interface NamespaceAccess {
  readonly namespace: string
  readonly keyset: Uint8Array
  readonly openers: readonly Opener[]
}

/** For each namespace, in the order of their creation. @param logTime - in milliseconds; grants and grace periods end by it. */
export function accessOf(registry: Registry, logTime: number): NamespaceAccess[] {
  const clients = registry.clients().filter(({ reader }) => reader !== undefined)
  const holders = new Map(
    registry.keysets().map((each) => [toHex(each.id), holdersOf(registry, each, clients, logTime)]),
  )
  const mayRead = (client: ClientEntry | undefined, namespace: string): boolean =>
    client !== undefined && client.revoked === undefined && allowsKey(registry, client.grants, namespace, logTime)
  const needed = new Set(
    registry
      .namespaces()
      .flatMap(({ name, keyset }) => holders.get(toHex(keyset))!.filter(({ client }) => mayRead(client, name))),
  )
  return registry.namespaces().map(({ name: namespace, keyset }) => ({
    namespace,
    keyset,
    openers: holders.get(toHex(keyset))!.map((holder): Opener => {
      const isGranted = mayRead(holder.client, namespace)
      if (holder.client !== undefined && isMarkedAsKit(holder.client)) return { ...holder, isGranted, why: 'kit' }
      return { ...holder, isGranted, why: !isGranted && needed.has(holder) ? 'shared-keyset' : 'reader' }
    }),
  }))
}

/** @param clients - the clients that have reader keys. */
function holdersOf(
  registry: Registry,
  keyset: KeysetEntry,
  clients: readonly ClientEntry[],
  logTime: number,
): Holder[] {
  const readerOf = (client: ClientEntry): string => toHex(client.reader!.signingKey)
  const kits = clients.filter(isMarkedAsKit)
  /** By reader. A later version overwrites an earlier one, whose grace period never ends later. */
  const ends = new Map<string, number | undefined>()
  for (const held of keyset.versions.values()) {
    const graceUntilMax = held === keyset.current ? undefined : registry.graceUntilMax(keyset, held)
    if (graceUntilMax !== undefined && (graceUntilMax <= logTime || held.compromised !== undefined)) continue
    const indexes = [...readersOf(keyset.suite, held.version), ...(held.joined?.members ?? [])]
    const copies = kits.filter((kit) => lastEpochInKit(kit, keyset.id) >= held.keyEpoch)
    for (const index of indexes) ends.set(toHex(held.members[index]!.signingKey), graceUntilMax)
    for (const kit of copies) ends.set(readerOf(kit), graceUntilMax)
  }
  return [...ends].flatMap(([reader, graceUntilMax]) => {
    const named = clients.filter((client) => readerOf(client) === reader)
    return (named.length === 0 ? [undefined] : named).map((client) => ({ reader, client, graceUntilMax }))
  })
}

/** Why somebody opens a namespace, for people. */
export function describeReason({ why, client, isGranted, graceUntilMax }: Opener): string {
  const words = [{ reader: 'reader', 'shared-keyset': 'shared keyset', kit: 'recovery kit' }[why]]
  if (client?.revoked !== undefined) words.push('revoked')
  else if (!isGranted) words.push(client === undefined ? 'no client' : 'no grant')
  if (graceUntilMax !== undefined) words.push(`until ${new Date(graceUntilMax).toISOString()} at the latest`)
  return words.join(', ')
}
