/** Revokes clients and removes readers. The registry alone says what is left to do, so a repeated removal finishes the job. */
import { toHex } from '@cipherlog/core'
import { trusteesOf, type Registry } from '@cipherlog/registry'
import { nameOfClient } from '@cipherlog/registry/access'
import type { EventSender } from '../event-sender.ts'
import { submitOnce } from '../final-events.ts'
import { isKit, namespacesOf } from '../kit/coverage.ts'
import type { AppliedEvent, Operator, WaitOptions } from '../operator.ts'
import type { RemovedReader } from '../readers.ts'
import { logTimeOf } from './findings.ts'
import { findClient, keysKept, keysUnknown, openedBy, takeKeys } from './held-keys.ts'

export interface RemoveClientOptions extends Omit<WaitOptions, 'published' | 'inGroups'> {
  /** If false, the client is only revoked, and keeps its keys until the call is repeated. Default: true. */
  readonly takeKeys?: boolean | undefined
}

/** The result of {@link Operator.removeClient}. */
export interface RemovedClient extends RemovedReader {
  /** The revocation; undefined if the client was revoked before. */
  readonly event: AppliedEvent | undefined
}

/** As {@link Operator.removeClient}. */
export async function removeClient(
  operator: Operator,
  events: EventSender,
  client: Uint8Array,
  reason: string,
  { onGroup, takeKeys: takes = true }: RemoveClientOptions,
): Promise<RemovedClient> {
  await findClient(events, client)
  const event = await submitOnce(events, { type: 'revokeClient', client, reason }, onGroup)
  events.checkAccessAtEnd()
  warnOfOtherKeys(events, client)
  const keysets = takes ? openedBy(events.log, client, events.registry) : []
  return { event, ...(await takeKeys(operator, events, { client, keysets })) }
}

/** As {@link Operator.revokeClient}. */
export async function revokeClient(
  events: EventSender,
  client: Uint8Array,
  reason: string,
  options: WaitOptions,
): Promise<AppliedEvent> {
  const event = await events.submit({ type: 'revokeClient', client, reason }, options)
  const { registry } = events
  const kept = openedBy(events.log, client, registry)
  const why = 'revokeClient() takes no keys, so call removeClient().'
  if (kept.length > 0) events.warn(keysKept(registry, registry.client(client)!, kept, why))
  warnOfOtherKeys(events, client)
  return event
}

/** As {@link Operator.removeReader}. */
export async function removeReader(
  operator: Operator,
  events: EventSender,
  client: Uint8Array,
  graceMs: number | undefined,
): Promise<RemovedReader> {
  // No event follows if there is nothing to take, so a replica that lags could hide a key. This asks each of them.
  await events.log.view.find(() => undefined)
  const entry = await findClient(events, client)
  if (isKit(entry)) {
    throw new RangeError('every key version includes a recovery kit until it is revoked; revoke the kit first')
  }
  events.checkAccessAtEnd()
  warnOfOtherKeys(events, client)
  const { log, registry } = events
  const open = entry.grants
    .filter(({ operations, notAfter = Infinity }) => operations.includes('read') && notAfter >= logTimeOf(log))
    .filter(({ namespaces }) => registry.namespace(namespaces) === undefined)
  if (entry.reader !== undefined && entry.revoked === undefined && open.length > 0) {
    events.warn({
      code: 'reader-keeps-grant',
      severity: 'warning',
      message: `The client ${nameOfClient(entry)} may still read ${open.map(({ namespaces }) => namespaces).join(', ')}, so it gets the key of each new namespace there. End that with setGrants() or removeClient().`,
    })
  }
  const keysets = openedBy(log, client, registry)
  if (keysets.length === 0) await events.confirmInGroups()
  return takeKeys(operator, events, { client, keysets, graceMs })
}

/** The keys of which a client is a trustee, with their polls. */
export function sharesOf(
  registry: Registry,
  client: Uint8Array,
): { readonly keyset: Uint8Array; readonly label: string | undefined; readonly polls: string[] }[] {
  return registry
    .keysets()
    .filter(({ current }) => current.version.trustees !== undefined)
    .filter(({ id }) => trusteesOf(registry, { keyset: id }).includes(registry.client(client)))
    .map(({ id, label }) => ({ keyset: id, label, polls: namespacesOf(registry, id) }))
}

/** Names the keys that no rotation of this client's keysets reaches. */
function warnOfOtherKeys(events: EventSender, id: Uint8Array): void {
  const { registry } = events
  const client = registry.client(id)!
  for (const { keyset, label = toHex(keyset), polls } of sharesOf(registry, id)) {
    const used = polls.length === 0 ? '' : `, which seals the ballots of ${polls.join(', ')}`
    events.warn({
      code: 'trustee-keeps-share',
      severity: 'warning',
      message: `${nameOfClient(client)} is a trustee of the key ${label}${used}. Its share cannot be withdrawn, so make a new key for new polls.`,
    })
  }
  if (client.reader === undefined) events.warn(keysUnknown(events, client, registry.keysets()))
}
