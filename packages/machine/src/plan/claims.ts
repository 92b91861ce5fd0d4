/**
 * The part of a log in deciding an idempotency key across groups (docs/reference/protocol.md "Claims"). A log checks
 * only its own keys. It need not verify a claim in another log, because a client that lies can repeat only its own write.
 */
import { compareBytes, concatBytes, utf8 } from '@cipherlog/core'
import type { CommandArguments, CommandHead } from '@cipherlog/format'
import { claimOperation, claimsSince, rangeContains, routingKeyOf, type KeyRange } from '@cipherlog/registry'
import { hasExactly } from '../state/head-parts.ts'
import type { KeysOfBundle } from '../state/idempotency-keys.ts'
import type { PlanContext } from './context.ts'

/** A claim has no body, so this much counts against its client's quota for the key that the state keeps. */
export const claimQuotaBytes = 256

/** Whether a claim has a stored key and an idempotency key, and no arguments of other operations. */
export function acceptsClaim(head: CommandHead, args: CommandArguments | undefined): boolean {
  const { idempotencyKey, claimed: _claimed, unlessUsed: _unlessUsed, ...others } = args ?? {}
  const hasOthers = Object.values(others).some((field) => field !== undefined)
  return idempotencyKey !== undefined && !hasOthers && hasExactly(head, ['key', 'args'])
}

/** Whether a command with an unused idempotency key must be rejected as `unclaimed`. */
export function isUnclaimed(
  { registry, log }: PlanContext,
  { namespace, op, key }: CommandHead,
  { unlessUsed }: CommandArguments,
  keys: KeysOfBundle,
): boolean {
  if (unlessUsed !== undefined) return keys.has(namespace, unlessUsed)
  // Commands without a stored key all go to one group.
  if (registry.rulesVersion < claimsSince || key === undefined || op === claimOperation) return false
  return !containsNamespace(log.kept!, namespace)
}

function containsNamespace(range: KeyRange, namespace: string): boolean {
  const end = concatBytes(utf8(namespace), Uint8Array.of(1))
  return rangeContains(range, routingKeyOf(namespace)) && (range.to === undefined || compareBytes(end, range.to) <= 0)
}
