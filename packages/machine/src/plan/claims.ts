/**
 * The part of a log in deciding an idempotency key across groups (docs/reference/protocol.md "Claims"). A log checks
 * only its own keys. It need not verify a claim in another log, because a client that lies can repeat only its own write.
 */
import { compareBytes, concatBytes, utf8 } from '@cipherlog/core'
import { appendOperation, type CommandArguments, type CommandHead } from '@cipherlog/format'
import { claimOperation, claimsSince, rangeContains, routingKeyOf, type KeyRange } from '@cipherlog/registry'
import { hasExactly } from '../state/head-parts.ts'
import type { KeysOfBundle } from '../state/idempotency-keys.ts'
import type { PlanContext } from './context.ts'

/** A claim has no body, so this much counts against its client's quota for the key that the state keeps. */
export const claimQuotaBytes = 256

/**
 * Whether a claim has an idempotency key, and no arguments of other operations. Only one that closes a turn may lack a
 * stored key, because it must reach the group of the appends without a partition.
 */
export function acceptsClaim(head: CommandHead, args: CommandArguments | undefined): boolean {
  const { idempotencyKey, claimed: _claimed, unlessUsed, ...others } = args ?? {}
  const hasOthers = Object.values(others).some((field) => field !== undefined)
  const hasParts = hasExactly(head, ['key', 'args']) || (unlessUsed !== undefined && hasExactly(head, ['args']))
  return idempotencyKey !== undefined && !hasOthers && hasParts
}

/** Whether a command with an unused idempotency key must be rejected as `unclaimed`. */
export function isUnclaimed(
  { registry, log }: PlanContext,
  { namespace, op, key }: CommandHead,
  { unlessUsed }: CommandArguments,
  keys: KeysOfBundle,
): boolean {
  if (unlessUsed !== undefined) return keys.has(namespace, unlessUsed)
  if (registry.rulesVersion < claimsSince || op === claimOperation) return false
  // An append without a partition competes for its key with the appends of all partitions.
  if (key === undefined && op !== appendOperation) return false
  return !containsNamespace(log.kept!, namespace)
}

function containsNamespace(range: KeyRange, namespace: string): boolean {
  const end = concatBytes(utf8(namespace), Uint8Array.of(1))
  return rangeContains(range, routingKeyOf(namespace)) && (range.to === undefined || compareBytes(end, range.to) <= 0)
}
