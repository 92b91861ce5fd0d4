/**
 * Finds the keys that a client holds, and takes them away.
 *
 * Invariant: each key that should be taken is rotated, or is named in a warning.
 */
import { equalBytes, RefusedError, toHex, type Warning } from '@cipherlog/core'
import { readPolicies, type KeysetMember } from '@cipherlog/format'
import type { ClientEntry, KeysetEntry, Registry } from '@cipherlog/registry'
import { accessOf, nameOfClient } from '@cipherlog/registry/access'
import type { Cipherlog } from '../../cipherlog.ts'
import type { EventSender } from '../event-sender.ts'
import { describeKeyset, isKit, namespacesOf } from '../kit/coverage.ts'
import { earlierRotationWarnings } from '../kit/only-copies.ts'
import type { Operator } from '../operator.ts'
import { localReaders } from '../reader-keys.ts'
import { keysetsOf, type RemovedReader, type RotatedKeyset } from '../readers.ts'
import { logTimeOf } from './findings.ts'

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
  /** Whether the failure of a rotation becomes a warning. Default: every failure is thrown. */
  readonly tolerates?: (error: unknown) => boolean
}

/** Rotates keysets without a client. Their other readers stay, unless they are revoked. */
export async function takeKeys(
  operator: Operator,
  events: EventSender,
  { client: id, keysets, graceMs = 0, recoverable, tolerates }: Taking,
): Promise<RemovedReader> {
  const { keyring, cluster, view } = events.log
  const client = events.registry.client(id)!
  const { reader } = client
  const rotated: RotatedKeyset[] = []
  const lacking: Uint8Array[] = []
  if (reader === undefined) return { rotated, lacking }
  events.warn(...earlierRotationWarnings(view.current.registry, keyring, reader))
  const members = (staying: readonly KeysetMember[]) =>
    staying.filter(({ signingKey }) => !equalBytes(signingKey, reader.signingKey))
  for (const { keyset } of keysets) {
    const giveUp = (why: string): void => {
      lacking.push(keyset)
      events.warn(keysKept(events.registry, client, [{ keyset }], why))
    }
    const others = members([...events.registry.keyset(keyset)!.readers.values()])
    if (isKit(client)) giveUp('Every key version includes a recovery kit, so revoke the kit.')
    else if (localReaders([keyring], cluster, others).length === 0) {
      giveUp('Only another reader of that key can take it away, so have one repeat this change.')
    } else {
      try {
        const { keyEpoch } = await operator.rotateKey({ keyset, readers: [keyring], members, graceMs, recoverable })
        rotated.push({ keyset, keyEpoch })
      } catch (error) {
        if (tolerates?.(error) !== true) throw error
        giveUp(`The rotation has failed: ${(error as Error).message}`)
      }
    }
  }
  return { rotated, lacking }
}

export function keysKept(
  registry: Registry,
  client: ClientEntry,
  keysets: readonly Pick<NamedKeyset, 'keyset'>[],
  why: string,
): Warning {
  const keys = keysets.map(({ keyset }) => describeKeyset(registry, keyset)).join('; ')
  const message = `The client ${nameOfClient(client)} can still decrypt new values with ${keys}. ${why}`
  return { code: 'keys-not-taken', severity: 'warning', message }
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
