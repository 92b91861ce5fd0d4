/**
 * Sets the grants of a client, and lets its keys follow them.
 *
 * Invariant: the log alone says which keys are left to take or to give, so a repeated call finishes the job, also with the
 * keyring of another operator.
 */
import type { CallOptions } from '@cipherlog/client'
import type { EventSender } from '@cipherlog/client/internal'
import type { Grant } from '@cipherlog/format'
import type { AppliedEvent, Operator, WaitOptions } from '../operator.ts'
import type { RemovedReader } from '../readers.ts'
import { grantWarnings, requireConsent, requireOperations } from './grant-warnings.ts'
import { findClient, keysUnknown, requireTaken, takeKeys } from './held-keys.ts'
import { KeyChange, type GivenKeyset } from './key-change.ts'

export interface SetGrantsOptions extends CallOptions {
  /** Keeps the present grants too. */
  readonly add?: boolean | undefined
  /** Gives the client the keys of the namespaces that the named grants allow it to read. */
  readonly read?: boolean | undefined
  /** With `read`, gives a key even if it also opens a namespace that the client may not read. */
  readonly force?: boolean | undefined
  /**
   * By default the client loses the keys of what it was once allowed to read, and may read no longer. With true, it also loses
   * the keys for which it never had a grant. With false, it loses none.
   */
  readonly takeKeys?: boolean | undefined
  /** As for {@link Operator.rotateKey}. */
  readonly recoverable?: boolean | undefined
}

/** The result of {@link Operator.setGrants}: the event, and what has happened to the client's keys. */
export interface ChangedGrants extends AppliedEvent, RemovedReader {
  /** All grants of the client. */
  readonly grants: readonly Grant[]
  /** With `read`, the keysets of the named grants, including those that the client had before. */
  readonly given: readonly GivenKeyset[]
}

/** As {@link Operator.setGrants}. */
export async function setGrants(
  operator: Operator,
  events: EventSender,
  client: Uint8Array,
  named: readonly Grant[],
  options: SetGrantsOptions,
): Promise<ChangedGrants> {
  const { add = false, read = false, force = false, takeKeys: takes, recoverable } = options
  const before = await findClient(events, client)
  let change!: KeyChange
  // Called again if another event came first. That may have taken a grant away, which this one must not give back.
  const event = await events.submit(async () => {
    await events.log.view.fresh()
    change = new KeyChange(events.log, { client, named, add, read }, events.registry)
    requireOperations(events.registry, named, before.grants)
    requireConsent(change.openedBeyond, force)
    return { type: 'setGrants', client, grants: change.grants }
  }, options as WaitOptions)
  const { grants } = change
  // A key that was given just before the event is taken too.
  const after = new KeyChange(events.log, { client, named: grants, add: false, read: false }, events.registry)
  const keysets = takes === undefined ? after.lost(before.grants) : takes ? after.surplus : []
  const taken = await takeKeys(operator, events, { client, keysets, recoverable })
  const closed = before.reader === undefined ? after.closedSince(before.grants) : []
  if (closed.length > 0) events.warn(keysUnknown(events, before, closed))
  const given = await change.giveKeys(operator, events)
  events.warn(...change.keysNotReturned(before.grants))
  events.warn(...grantWarnings(events.registry, named, (namespace) => change.willRead(namespace)))
  return requireTaken(events, client, { ...event, grants, ...taken, given })
}
