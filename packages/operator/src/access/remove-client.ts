/** Revokes clients and removes readers. The registry alone says what is left to do, so a repeated removal finishes the job. */
import type { EventSender } from '@cipherlog/client/internal'
import { toHex } from '@cipherlog/core'
import { trusteesOf, type Registry } from '@cipherlog/registry'
import { nameOfClient } from '@cipherlog/registry/access'
import { submitOnce } from '../final-events.ts'
import { isKit, namespacesOf } from '../kit/coverage.ts'
import type { AppliedEvent, Operator, WaitOptions } from '../operator.ts'
import type { RemovedReader } from '../readers.ts'
import { findClient, keysUnknown, openedBy, requireTaken, takeKeys } from './held-keys.ts'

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
  const { head } = events.registry
  // An interrupted call may have rotated the keys, but not waited until the groups refuse the old ones.
  if (
    takes &&
    keysets.length === 0 &&
    event === undefined &&
    head.number > events.registry.client(client)!.revoked!.number
  )
    await events.confirmInGroups(head.number)
  return requireTaken(events, client, { event, ...(await takeKeys(operator, events, { client, keysets })) })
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
  // The grant would bring the client the key of each new namespace.
  const reads = entry.revoked === undefined && entry.grants.some(({ operations }) => operations.includes('read'))
  if (reads) {
    await events.submit(async () => {
      await events.log.view.fresh()
      const grants = events.registry
        .client(client)!
        .grants.map((grant) => ({ ...grant, operations: grant.operations.filter((name) => name !== 'read') }))
        .filter(({ operations }) => operations.length > 0)
      return { type: 'setGrants', client, grants }
    }, {})
  }
  const keysets = openedBy(events.log, client, events.registry)
  if (keysets.length === 0 && !reads) await events.confirmInGroups()
  return requireTaken(events, client, await takeKeys(operator, events, { client, keysets, graceMs }))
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
