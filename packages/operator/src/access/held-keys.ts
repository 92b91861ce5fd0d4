/**
 * Finds the keys that a client holds, and takes them away.
 *
 * Invariant: each key that should be taken is rotated, or is named in the call's error.
 */
import type { Cipherlog } from '@cipherlog/client'
import { logTimeOf, type EventSender } from '@cipherlog/client/internal'
import { CipherlogError, equalBytes, errorCode, RefusedError, toHex, type Warning } from '@cipherlog/core'
import { readPolicies, type KeysetMember } from '@cipherlog/format'
import {
  allowsKey,
  decodeKeyEvent,
  readersOf,
  type ClientEntry,
  type KeysetEntry,
  type Registry,
} from '@cipherlog/registry'
import { accessOf, nameOfClient } from '@cipherlog/registry/access'
import { describeKeyset, isKit, namespacesOf } from '../kit/coverage.ts'
import { earlierRotationWarnings } from '../kit/only-copies.ts'
import type { Operator } from '../operator.ts'
import { isAmong, localReaders } from '../reader-keys.ts'
import { keysetsOf, type RemovedReader, type RotatedKeyset } from '../readers.ts'

export interface NamedKeyset {
  readonly keyset: Uint8Array
  readonly namespaces: readonly string[]
}

/** A client as the next event will find it. @throws RefusedError `ERR_REGISTRY_UNKNOWN` */
export async function findClient(events: EventSender, id: Uint8Array): Promise<ClientEntry> {
  const { view } = events.log
  await view.refresh()
  const client = events.registry.client(id) ?? (await view.find(({ registry }) => registry.client(id)))
  if (client !== undefined) return client
  throw new RefusedError(
    'ERR_REGISTRY_UNKNOWN',
    `There is no client ${toHex(id)}; \`cipherlog clients list\` shows all.`,
  )
}

/** Includes keysets that serve no namespace yet, versions in their grace period, and copies in a kit. */
export function openedBy(log: Cipherlog, client: Uint8Array, registry = log.view.current.registry): NamedKeyset[] {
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

/** Whether a client had the version that was the newest at its revocation, or at an earlier event. */
export function heldKeyset({ suite, versions }: KeysetEntry, { reader, revoked }: ClientEntry, at = Infinity): boolean {
  const end = Math.min(at, revoked?.number ?? Infinity)
  const held = [...versions.values()].findLast(({ activatedBy = Infinity }) => activatedBy < end)
  if (held === undefined || reader === undefined) return false
  const holders = [...readersOf(suite, held.version), ...(held.joined?.members ?? [])]
  return isAmong(
    holders.map((index) => held.members[index]!),
    reader,
  )
}

/**
 * The versions whose secret a client did not get, as far as the log shows: a second invitation of a reader leaves no event. An invitation
 * has all versions up to the one that it joins. That of a successor has those of its predecessor, and those since the revocation.
 */
export function lackingEpochs(registry: Registry, id: Uint8Array, keyset: KeysetEntry): number[] {
  const { reader, replaces, eventNumber = 0 } = registry.client(id) ?? {}
  const isIt = (member: KeysetMember | undefined) => reader !== undefined && isAmong([member!], reader)
  const all = [...keyset.versions.values()]
  const invited = all.findLast(({ joined, members }) => joined?.members.some((index) => isIt(members[index])))
  const former = replaces && registry.client(replaces)
  const inherits = former && heldKeyset(keyset, former, eventNumber) && wasAddedToRead(registry, eventNumber, keyset)
  const withheld = inherits && withheldEpochs(registry, former, keyset)
  return all
    .filter(({ keyEpoch, activatedBy }) => activatedBy !== undefined && keyEpoch > (invited?.keyEpoch ?? 0))
    .filter(({ version, members }) => !readersOf(keyset.suite, version).some((index) => isIt(members[index])))
    .filter(({ keyEpoch, activatedBy }) => !withheld || activatedBy! > eventNumber || withheld.includes(keyEpoch))
    .map(({ keyEpoch }) => keyEpoch)
}

/** An invitation has only the keys that the client's first grants allow. */
function wasAddedToRead(registry: Registry, eventNumber: number, { id }: KeysetEntry): boolean {
  const { operation, notAfter } = decodeKeyEvent(registry.signedEvent(eventNumber)).event
  const grants = operation.type === 'addClient' ? operation.grants : []
  return namespacesOf(registry, id).some((name) => allowsKey(registry, grants, name, notAfter))
}

/** The versions that the successor of a client must not get. */
export const withheldEpochs = (registry: Registry, { id, revoked }: ClientEntry, keyset: KeysetEntry): number[] =>
  lackingEpochs(registry, id, keyset).filter(
    (keyEpoch) => keyset.versions.get(keyEpoch)!.activatedBy! < (revoked?.number ?? Infinity),
  )

/** The writers that cannot open the definitions of a namespace's indexes, or the records that they replace. It need not exist yet. */
export function lockedOutByIndex({ view, identity }: Cipherlog, name: string): ClientEntry[] {
  const { registry, batchRecord } = view.current
  const namespace = registry.namespace(name)
  return registry.clients().filter((client) => {
    const may = (operation: string) => registry.grantFor(client.id, name, operation, batchRecord.logTime) !== undefined
    const isOwn = identity !== undefined && equalBytes(identity.client, client.id)
    if (isOwn || isKit(client) || !(may('put') || may('delete')) || may('read')) return false
    if (client.reader === undefined || namespace?.readPolicy !== readPolicies.public) return true
    return !keysetsOf(registry, client.reader).some(({ id }) => equalBytes(id, namespace.keyset))
  })
}

interface Taking {
  readonly client: Uint8Array
  readonly keysets: readonly NamedKeyset[]
  readonly graceMs?: number | undefined
  readonly recoverable?: boolean | undefined
}

/** `kept` has a sentence for each keyset in `lacking`. */
type Taken = RemovedReader & { readonly kept: readonly string[] }

/** A key that this keyring cannot rotate or store must not keep the other keys from being taken. */
const isRefusal = (error: unknown): boolean =>
  /^ERR_(KEY_MISSING|KEYRING_|SECRET|REGISTRY_)/.test(errorCode(error) ?? '')

/** Rotates keysets without a client. Their other readers stay, unless they are revoked. The caller ends with {@link requireTaken}. */
export async function takeKeys(
  operator: Operator,
  events: EventSender,
  { client: id, keysets, graceMs = 0, recoverable }: Taking,
): Promise<Taken> {
  const { keyring, cluster, view } = events.log
  const client = events.registry.client(id)!
  const { reader } = client
  const rotated: RotatedKeyset[] = []
  const lacking: Uint8Array[] = []
  const kept: string[] = []
  if (reader === undefined) return { rotated, lacking, kept }
  events.warn(...earlierRotationWarnings(view.current.registry, keyring, reader))
  const members = (staying: readonly KeysetMember[]) =>
    staying.filter(({ signingKey }) => !equalBytes(signingKey, reader.signingKey))
  for (const { keyset } of keysets) {
    const giveUp = (why: string): void => {
      lacking.push(keyset)
      kept.push(`It can still decrypt new values with ${describeKeyset(events.registry, keyset)}. ${why}`)
    }
    const others = members([...events.registry.keyset(keyset)!.readers.values()])
    if (isKit(client)) giveUp('Every key version includes a recovery kit, so revoke the kit.')
    else if (localReaders([keyring], cluster, others).length === 0) {
      giveUp(whoCanFinish(events.registry, others))
    } else {
      try {
        const { keyEpoch } = await operator.rotateKey({ keyset, readers: [keyring], members, graceMs, recoverable })
        rotated.push({ keyset, keyEpoch })
      } catch (error) {
        if (!isRefusal(error)) throw error
        giveUp(`The rotation has failed: ${(error as Error).message}`)
      }
    }
  }
  return { rotated, lacking, kept }
}

function whoCanFinish(registry: Registry, others: readonly KeysetMember[]): string {
  if (others.length === 0)
    return 'That key has no other reader, so nobody can take it away. Move its data to a new namespace, or have this client invite another reader.'
  const names = registry
    .clients()
    .filter(({ reader, revoked }) => reader !== undefined && revoked === undefined && isAmong(others, reader))
    .map(nameOfClient)
  return `Only another reader of that key can take it away, so repeat this change with the keyring of ${names.slice(0, 10).join(' or ') || 'one'}.`
}

/**
 * Ends a call that has taken a right away.
 * @throws CipherlogError `ERR_KEYS_NOT_TAKEN` if the client keeps a key. Its `details` are the result.
 */
export function requireTaken<T extends Taken>(
  events: EventSender,
  id: Uint8Array,
  { kept, ...result }: T,
): Omit<T, 'kept'> {
  if (kept.length === 0) return result
  const client = events.registry.client(id)!
  const isRevoked = client.revoked !== undefined
  const message = `The client ${nameOfClient(client)} ${isRevoked ? 'is revoked' : 'has its new grants'}, but keeps a key. ${kept.join(' ')}`
  if (!events.isDraft) throw new CipherlogError('ERR_KEYS_NOT_TAKEN', message, { details: result })
  // An error would discard the request, and the revocation with it.
  const code = isRevoked ? 'revoked-client-reads' : 'reader-without-grant'
  events.warn({ code, severity: 'warning', message: `Once this request is submitted: ${message}` })
  return result
}

/**
 * For a client whose reader keys the log does not know. It may be any reader without a client, and a rotation without all of
 * those would lock out others.
 */
export function keysUnknown(
  { log, registry }: EventSender,
  client: ClientEntry,
  among: readonly KeysetEntry[],
): Warning {
  const named = new Set(registry.clients().flatMap(({ reader }) => (reader ? toHex(reader.signingKey) : [])))
  const isStranger = (reader: KeysetMember): boolean =>
    !named.has(toHex(reader.signingKey)) && localReaders([log.keyring], log.cluster, [reader]).length === 0
  const suspect = among.filter(({ readers }) => [...readers.values()].some(isStranger))
  const advice =
    suspect.length === 0
      ? 'If it was given keys, they still open what is sealed for them. `cipherlog keys rotate KEYSET` gives new values another key.'
      : `It may be a reader without a client, as there is for ${suspect.map(({ id }) => describeKeyset(registry, id)).join('; ')}. Rotate without that reader.`
  return {
    code: 'keys-unknown',
    // Rules 1 and 2 record no invited reader.
    severity: suspect.length > 0 || !registry.readersChange ? 'warning' : 'info',
    message: `No key was taken from the client ${nameOfClient(client)}, because the log ties no reader to it. ${advice}`,
  }
}
