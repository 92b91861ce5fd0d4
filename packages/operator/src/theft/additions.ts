/** Finds who has gained keys or rights since the theft of an operator's keyring. Any of them may be the thief. */
import { latestTimeOf, type KeyLog } from '@cipherlog/client/internal'
import { toHex } from '@cipherlog/core'
import type { Grant, KeyOperation, KeysetMember } from '@cipherlog/format'
import { decodeKeyEvent, readersOf, type Registry } from '@cipherlog/registry'
import { isMarkedAsKit, nameOfClient } from '@cipherlog/registry/access'
import { isAmong } from '../reader-keys.ts'
import { joinGrants } from '../readers.ts'

export interface Addition {
  readonly kind: 'client' | 'recovery kit' | 'reader' | 'operator' | 'recovery key'
  /** The id of a client or kit, and otherwise the public key, in hex. */
  readonly id: string
  /** The label of a client or kit, and otherwise its id. */
  readonly name: string
}

export const describeAddition = ({ kind, id, name }: Addition): string =>
  `the ${kind} ${name}${name === id ? '' : ` (${id})`}`

export const operationAt = (registry: Registry, number: number): KeyOperation =>
  decodeKeyEvent(registry.signedEvent(number)).event.operation

/** The number of the first key event that may have been applied at `time` or later. */
export async function firstEventSince(log: KeyLog, time: number): Promise<number> {
  let [earlier, first] = [0, log.view.current.registry.head.number + 1]
  while (first - earlier > 1) {
    const middle = Math.floor((earlier + first) / 2)
    if ((await latestTimeOf(log, middle)) < time) earlier = middle
    else first = middle
  }
  return first
}

function readersIn(operation: KeyOperation): readonly KeysetMember[] {
  if (operation.type === 'createKeyset') return operation.members
  if (operation.type === 'addKeyVersion') return operation.version.members ?? []
  return 'reader' in operation && operation.reader !== undefined ? [operation.reader] : []
}

/**
 * Returns a reader as the log has first named it. Its proof of possession covers only its signing key, so a thief can list that
 * key again with an X-Wing key of their own.
 */
export function genuineReaders(registry: Registry): (reader: KeysetMember) => KeysetMember {
  const firsts = new Map<string, KeysetMember>()
  for (let number = registry.head.number; number > 0; number--)
    for (const reader of readersIn(operationAt(registry, number))) firsts.set(toHex(reader.signingKey), reader)
  return (reader) => firsts.get(toHex(reader.signingKey)) ?? reader
}

/** The operators, the recovery set, the readers and the clients' rights before an event. */
export function stateBefore(registry: Registry, first: number) {
  let { operators, recovery } = registry.genesis
  const readers = new Set<string>()
  const clients = new Map<string, readonly Grant[]>()
  for (let number = 1; number < first; number++) {
    const operation = operationAt(registry, number)
    if (operation.type === 'setOperators') [operators, recovery] = [operation.operators, operation.recovery ?? recovery]
    for (const { signingKey } of readersIn(operation)) readers.add(toHex(signingKey))
    if (operation.type === 'addClient' || operation.type === 'setGrants')
      clients.set(toHex(operation.client), operation.grants)
  }
  return { operators, recovery, readers, clients }
}

/** The signing keys, in hex, of the present readers of a keyset that had other readers before an event. */
function joinedSince(registry: Registry, first: number): Set<string> {
  const had = new Map<string, KeysetMember[]>()
  for (let number = 1; number < first; number++) {
    const operation = operationAt(registry, number)
    if (operation.type === 'addReader') had.get(toHex(operation.keyset))?.push(operation.reader)
    if (operation.type !== 'activateKeyVersion') continue
    const { suite, versions } = registry.keyset(operation.keyset)!
    const { version, members } = versions.get(operation.keyEpoch)!
    had.set(
      toHex(operation.keyset),
      readersOf(suite, version).map((index) => members[index]!),
    )
  }
  const joined = registry.keysets().flatMap(({ id, readers }) => {
    const earlier = had.get(toHex(id))
    return earlier === undefined ? [] : [...readers.values()].filter((reader) => !isAmong(earlier, reader))
  })
  return new Set(joined.map(({ signingKey }) => toHex(signingKey)))
}

/** The additions that are still in effect. A client counts too if it has gained a grant or a key. */
export function additionsSince(registry: Registry, first: number): Addition[] {
  const before = stateBefore(registry, first)
  const joined = joinedSince(registry, first)
  const withNewKey = new Set(
    registry.clients().flatMap(({ id, reader }) => (reader && joined.has(toHex(reader.signingKey)) ? toHex(id) : [])),
  )
  for (let number = first; number <= registry.head.number; number++) {
    const operation = operationAt(registry, number)
    if (operation.type === 'setGrants' && (operation.reader ?? operation.kemKey) !== undefined)
      withNewKey.add(toHex(operation.client))
  }
  const keysAdded = (kind: Addition['kind'], now: readonly Uint8Array[], known: readonly string[]): Addition[] =>
    [...new Set(now.map(toHex))].filter((id) => !known.includes(id)).map((id) => ({ kind, id, name: id }))
  const clients = registry.clients().flatMap((client): Addition[] => {
    const id = toHex(client.id)
    const grants = before.clients.get(id)
    const hasGained =
      grants === undefined || withNewKey.has(id) || joinGrants(grants, client.grants).length > grants.length
    if (client.revoked !== undefined || !hasGained) return []
    return [{ kind: isMarkedAsKit(client) ? 'recovery kit' : 'client', id, name: nameOfClient(client) }]
  })
  const { quorum, recovery } = registry.operatorSet
  const readers = registry
    .keysets()
    .flatMap((keyset) => [...keyset.readers.values()].map(({ signingKey }) => signingKey))
  const ofClients = registry.clients().flatMap(({ reader }) => (reader === undefined ? [] : toHex(reader.signingKey)))
  return [
    ...keysAdded('operator', quorum.keys, before.operators.keys.map(toHex)),
    ...keysAdded('recovery key', recovery?.keys.keys ?? [], before.recovery?.keys.keys.map(toHex) ?? []),
    ...clients,
    ...keysAdded('reader', readers, [...[...before.readers].filter((key) => !joined.has(key)), ...ofClients]),
  ]
}
