/**
 * The first leaf of a transaction's part in a group. The part is an atomic bundle with a descriptor. If all its commands
 * would be applied, it changes no value, and locks their keys instead (docs/internals/design.md "Transactions across
 * groups").
 */
import { DecodeError, equalBytes, RefusedError } from '@cipherlog/core'
import {
  erasesPartition,
  trailBodyBytes,
  verdicts,
  type CommandArguments,
  type CommandBundle,
  type CommandHead,
  type NamespaceDefinition,
  type Verdict,
} from '@cipherlog/format'
import {
  preparedBytesMax,
  transactionId,
  transactionMsMax,
  type TransactionDescriptor,
} from '@cipherlog/format/transaction'
import { lockedKeysMax, lockModes } from '@cipherlog/format/transaction-state'
import {
  checkOperation,
  indexesSince,
  rejectedBodiesSince,
  routingKeyOf,
  transactionsSince,
  type Registry,
} from '@cipherlog/registry'
import type { PlanContext } from '../plan/context.ts'
import type { OpenedBundle } from '../plan/open-bundle.ts'
import { argumentsOf, isPartitionableAppend } from '../state/command-arguments.ts'
import type { Proposal } from '../state/entry.ts'
import { isErasure } from '../state/erasures.ts'
import { keysOf, type Lock, type LockedKey } from './locks.ts'

/** Each command of a part counts this much against its client's quota, beside its bodies. A check has no body. */
export const lockQuotaBytes = 1024

/** The prepared bundles of a group, which it holds in its state. One client may take a quarter. */
const preparedMax = { bundles: 1024, bytes: 16 * preparedBytesMax }
const clientShare = 1 / 4

const lockingOperations: readonly string[] = ['put', 'delete', checkOperation]

/** Released software cannot decode a bundle with a descriptor. Under its rules, this software must refuse it too. */
export function checkKnowsTransactions({ registry }: PlanContext): void {
  if (registry.rulesVersion >= transactionsSince) return
  throw new DecodeError(
    'ERR_DECODE_VALUE',
    `Rules ${registry.rulesVersion} have no transactions; raise them with \`cipherlog cluster rules ${transactionsSince}\`.`,
  )
}

/** Whether a command can be prepared. Nothing but its condition may make it fail, because the second leaf checks nothing. */
export function canLock(head: CommandHead, namespace: NamespaceDefinition, rulesVersion: number): boolean {
  const isValue = namespace.machine === 'kv' && namespace.application === undefined
  const args = argumentsOf(head, namespace, rulesVersion)
  if (isPartitionableAppend(head.op, namespace, rulesVersion)) return args?.idempotencyKey === undefined
  return (
    isValue &&
    lockingOperations.includes(head.op) &&
    (args?.idempotencyKey === undefined || rulesVersion >= indexesSince)
  )
}

/** The verdict that all commands of a part get; `applied` if each gets its own. */
export function verdictOfPart(
  { registry, locks, log, erasures }: PlanContext,
  { bundle, bytes }: OpenedBundle,
  descriptor: TransactionDescriptor,
  logTime: number,
): Verdict {
  const isNamed = log.kind === 'group' && descriptor.groups.some((group) => equalBytes(group, log.group))
  if (!isNamed || bundle.atomic !== true) return verdicts.command
  // The root log would reject the commit. A lock would only keep the next key event out, which may revoke this client.
  if (descriptor.registry !== registry.head.number) return verdicts.overtaken
  if (logTime > descriptor.deadline) return verdicts.notAfter
  const size = sizeOf(bundle, bytes)
  if (descriptor.deadline > logTime + transactionMsMax || size > preparedBytesMax) return verdicts.limit
  // A command locks up to three keys.
  if (3 * bundle.heads.length > lockedKeysMax && keysOfPart(registry, bundle).length > lockedKeysMax)
    return verdicts.limit
  const { all } = locks
  const id = transactionId(bundle.cluster, bundle.client, descriptor)
  const own = all.filter(({ client }) => equalBytes(client, bundle.client))
  if (own.some((lock) => equalBytes(lock.id, id))) return verdicts.command
  if (!hasRoom(all, size, 1) || !hasRoom(own, size, clientShare)) return verdicts.locked
  // An erasure is pending only in the batch that has raised the rules, because under rules 4 it ends its batch.
  return locks.isErasureWaiting(logTime) || erasures.arePending ? verdicts.locked : verdicts.applied
}

function hasRoom(held: readonly Lock[], size: number, share: number): boolean {
  const bytes = held.reduce((sum, lock) => sum + lock.bytes, size)
  return held.length < preparedMax.bundles * share && bytes <= preparedMax.bytes * share
}

/** The lengths come from the heads, because an auditor may lack the bodies. */
function sizeOf({ heads }: CommandBundle, bytes: Uint8Array): number {
  return bytes.length + trailBodyBytes(heads)
}

/** Whether the locks of the group let a well-formed command of any bundle pass. */
export function passesLocks(
  { locks, registry }: PlanContext,
  { transaction }: CommandBundle,
  head: CommandHead,
  { args, logTime }: { readonly args?: CommandArguments | undefined; readonly logTime: number },
): boolean {
  if (locks.isIdle(logTime)) return true
  const hasManyKeys = head.key === undefined || erasesPartition(head)
  if (hasManyKeys && isErasure(head, registry.namespace(head.namespace), registry.rulesVersion)) {
    return locks.admitErasure(logTime)
  }
  return keysOf(head, args?.condition).every((key) => locks.admit(key, transaction !== undefined, logTime))
}

/** Whether a prepared command holds an idempotency key whose use decides about this command. */
export function isKeyLocked({ locks }: PlanContext, { namespace }: CommandHead, args: CommandArguments): boolean {
  const keys = locks.size === 0 ? [] : [args.idempotencyKey?.key, args.unlessUsed]
  return keys.some((key) => key !== undefined && locks.held(routingKeyOf(namespace, key)) !== undefined)
}

/** An idempotency key is locked like a stored key, until the second leaf records it. */
function keysOfPart(registry: Registry, { heads }: CommandBundle): LockedKey[] {
  const { rulesVersion } = registry
  return heads.flatMap((head) => {
    const args = argumentsOf(head, registry.namespace(head.namespace), rulesVersion)
    const keys = keysOf(head, args?.condition)
    if (args?.idempotencyKey === undefined || rulesVersion < indexesSince) return keys
    return [...keys, { key: routingKeyOf(head.namespace, args.idempotencyKey.key), mode: lockModes.write }]
  })
}

/** Locks the keys of a part whose verdicts are `prepared`. */
export function lockPart(
  { locks, registry }: PlanContext,
  { bundle, bytes, digest }: OpenedBundle,
  descriptor: TransactionDescriptor,
  proposal: Proposal,
  leaf: number,
): void {
  const keys = keysOfPart(registry, bundle)
  const id = transactionId(bundle.cluster, bundle.client, descriptor)
  const { deadline } = descriptor
  const client = bundle.client.slice()
  const lock = { digest, id, client, deadline, bytes: sizeOf(bundle, bytes), keys, committed: false }
  locks.take(registry.rulesVersion >= rejectedBodiesSince ? { ...lock, leaf } : lock, proposal)
}

/**
 * Key events and the end of a group wait until it has no locks. So a lock never crosses a split, a merge, a backup point or a
 * change of name keys, and a second leaf meets the registry that its first leaf met.
 * @param what - such as `Key events`.
 * @throws RefusedError `ERR_KEYS_LOCKED`.
 */
export function checkNoLocks({ locks }: PlanContext, what: string): void {
  if (locks.size === 0) return
  throw new RefusedError(
    'ERR_KEYS_LOCKED',
    `${what} must wait until the transactions of this group have ended; try again.`,
    {
      details: { transactions: locks.size },
    },
  )
}
