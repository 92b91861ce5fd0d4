/**
 * Arguments of commands for built-in state machines (docs/reference/formats/command-arguments.md). The machine sees
 * `args` unchanged if the rules do not know arguments, if it is an application's own machine or a poll, or if `args` hold none.
 * Built-in machines refuse such `args`.
 *
 * Every operation has exactly those optional parts of a head that it needs. An unused part would be
 * signed and kept forever, and an unchecked circuit would look like a proof.
 */
import { bytesToBigint, decode, DecodeError } from '@cipherlog/core'
import { bn254ScalarOrder } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  commandArguments,
  partitionIdBytes,
  suites,
  type CommandArguments,
  type CommandHead,
  type NamespaceDefinition,
} from '@cipherlog/format'
import {
  claimOperation,
  claimsSince,
  hasRule,
  idempotencyKeysSince,
  indexesSince,
  omissionsSince,
  partitionedAppendsSince,
  transactionsSince,
  unerasedConditionsSince,
} from '@cipherlog/registry'
import { envelopeOperation } from './envelopes.ts'

/** Whether a command is an append under rules that give it a partition, tags and transactions. */
export function isPartitionableAppend(
  op: string,
  namespace: NamespaceDefinition | undefined,
  rulesVersion: number,
): boolean {
  if (op !== appendOperation || rulesVersion < partitionedAppendsSince) return false
  return namespace?.machine === 'log' && namespace.application === undefined
}

/** The command's arguments; undefined if it has none or the rules do not know them. */
export function argumentsOf(
  { args, op }: CommandHead,
  namespace: NamespaceDefinition | undefined,
  rulesVersion: number,
): CommandArguments | undefined {
  if (args === undefined || rulesVersion < idempotencyKeysSince || op === envelopeOperation) return undefined
  if (namespace === undefined || namespace.application !== undefined || namespace.poll !== undefined) return undefined
  try {
    const found = decode(commandArguments, args)
    if (found.atomic !== undefined && rulesVersion < transactionsSince) return undefined
    if (found.condition?.unerased !== undefined) {
      if (rulesVersion < unerasedConditionsSince || found.condition.unwrittenUntil === undefined) return undefined
    }
    if (found.claimed !== undefined || found.unlessUsed !== undefined) {
      if (rulesVersion < claimsSince || found.idempotencyKey === undefined) return undefined
      if (found.claimed !== undefined && op !== claimOperation) return undefined
    }
    if (found.indexes !== undefined && (rulesVersion < indexesSince || namespace.machine !== 'kv')) return undefined
    if (found.clears !== undefined && (rulesVersion < omissionsSince || namespace.machine !== 'kv' || op !== 'put'))
      return undefined
    if (found.expiry !== undefined && namespace.noDelete === true) return undefined
    const isAppend = isPartitionableAppend(op, namespace, rulesVersion)
    if (found.tags !== undefined && !isAppend) return undefined
    const isForValues =
      found.condition !== undefined || found.expiry !== undefined || (found.atomic !== undefined && !isAppend)
    if (isForValues && namespace.machine !== 'kv') return undefined
    // The other suites are those of cells.
    if (found.cellName !== undefined && namespace.suite === suites.hpkeXwing) return undefined
    if (found.transition !== undefined && !(op === 'put' && hasRule(namespace) && isProvable(found))) return undefined
    return found.expiry !== undefined && op !== 'put' ? undefined : found
  } catch (error) {
    if (error instanceof DecodeError) return undefined
    throw error
  }
}

/** A value that expired would let its name begin anew. The verifier throws on a signal outside the field. */
function isProvable({ transition, expiry }: CommandArguments): boolean {
  const isSignal = (bytes: Uint8Array | undefined) => bytes === undefined || bytesToBigint(bytes) < bn254ScalarOrder
  return expiry === undefined && isSignal(transition?.commitment) && isSignal(transition?.previous)
}

/** Whether the arguments are a condition and nothing else, apart from the length of a run and the indexes. */
export function isOnlyCondition(args: CommandArguments | undefined): boolean {
  const { condition, atomic: _atomic, indexes: _indexes, ...others } = args ?? {}
  return condition !== undefined && Object.values(others).every((field) => field === undefined)
}

/** The head for the state machine, without the arguments and the partition id that the ledger handles. */
export function headForMachine(
  head: CommandHead,
  namespace: NamespaceDefinition | undefined,
  rulesVersion: number,
): CommandHead {
  const own = argumentsOf(head, namespace, rulesVersion) === undefined ? head : { ...head, args: undefined }
  const hasPartition = head.key?.length === partitionIdBytes && isPartitionableAppend(head.op, namespace, rulesVersion)
  return hasPartition ? { ...own, key: undefined } : own
}
