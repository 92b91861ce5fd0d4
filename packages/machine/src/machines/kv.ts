/**
 * `kv`: the newest sealed value of each name. Names are blinded, or clear in an ordered namespace. In a namespace with a
 * rule, each put must name the commitment of the put before it, so the values of a name form a chain of proven transitions.
 */
import { encode, equalBytes, utf8ToString } from '@cipherlog/core'
import {
  cleared,
  expiryTime,
  sealedValueBytesMin,
  storedValue,
  suites,
  verdicts,
  type CommandHead,
  type Condition,
  type StoredValue,
} from '@cipherlog/format'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import type { Transition } from '@cipherlog/format/own-circuit'
import { proofBytes } from '@cipherlog/proof'
import { checkOperation, routingKeyOf, rangeContains, transactionsSince } from '@cipherlog/registry'
import { hasExactly } from '../state/head-parts.ts'
import { isGone } from '../state/newest-value.ts'
import { mayBeDeleted } from '../state/retention.ts'
import { stateKeys } from '../state/state-keys.ts'
import type { CommandContext, StateMachine } from './state-machine.ts'
import { decodeStored } from '../state/state.ts'
import { isErasedAfterNameKey } from '../state/erasures.ts'
import { isAfter } from '../state/positions.ts'
import { partitionErasureOf, valueRecord } from '../state/erased-partitions.ts'

const plainParts = ['key', 'envelope', 'ciphertext'] as const
/** The ledger has checked that exactly the puts of a namespace with a rule name a circuit. */
const provenParts = [...plainParts, 'circuit', 'proof'] as const

export const kvMachine: StateMachine = {
  name: 'kv',
  version: 1,
  operations: ['put', 'delete', checkOperation],
  operationsSince: { [checkOperation]: transactionsSince },
  accepts: (head, { ordered, noDelete }) =>
    head.suite === suites.hpkeXwing &&
    (noDelete !== true || head.op !== 'delete') &&
    (head.op === checkOperation ? hasExactly(head, ['key']) : hasValue(head)) &&
    // A writer that does not know yet that names are clear here would add a blinded name among them.
    (ordered !== true || isText(head.key!)),
  // A proof costs one Groth16 verification in a batch.
  costOf: ({ proof }) => (proof === undefined ? 0.02 : 5),
  apply(context, head) {
    const { args, state, namespace } = context
    if (args?.condition !== undefined && !holds(args.condition, head.key!, context)) return verdicts.changed
    if (args?.transition !== undefined && !follows(args.transition, head.key!, context)) return verdicts.changed
    if (head.op === checkOperation) return verdicts.applied
    if (head.op === 'put' && context.refusesOmissions === true && omits(head, context)) return verdicts.omitted
    const key = stateKeys.value(namespace.name, head.key!)
    if (head.op === 'put') {
      const value = valueOf(context, head)
      if ((value.envelope ?? value.expiresAt) !== undefined) context.valueMarks?.mark(state, namespace.name)
      state.put(key, encode(storedValue, value))
    } else if (context.hasEarlierNames === true)
      state.put(key, encode(storedValue, { ...positionOf(context), removed: true }))
    else state.delete(key)
    return verdicts.applied
  },
}

/** A deletion carries a sealed value too. The name in it proves to readers which name was deleted. */
function hasValue(head: CommandHead): boolean {
  const parts = head.proof?.bytes === proofBytes ? provenParts : plainParts
  return hasExactly(head, parts) && head.ciphertext!.bytes >= sealedValueBytesMin
}

function isText(key: Uint8Array): boolean {
  try {
    utf8ToString(key)
    return true
  } catch {
    return false
  }
}

export function positionOf({ generation, leaf, command }: CommandContext): StoredValue {
  return { leaf, command, generation: generation === 0 ? undefined : generation }
}

function valueOf(context: CommandContext, { envelope: id }: CommandHead): StoredValue {
  const { args, logTime, envelopes, state, hasEarlierNames } = context
  const envelope = envelopes?.hasSubject(state, id!) === true ? id : undefined
  const value = { ...positionOf(context), envelope, removed: hasEarlierNames === true ? false : undefined }
  if (args?.transition !== undefined) return { ...value, removed: false, commitment: args.transition.commitment }
  return args?.expiry === undefined ? value : { ...value, expiresAt: expiryTime(args.expiry, logTime) }
}

/** Whether a put says nothing of a subject or an expiry that the live value has. */
function omits({ key, envelope }: CommandHead, context: CommandContext): boolean {
  const { args: { clears = 0, expiry } = {}, envelopes, state, namespace, valueMarks } = context
  if (valueMarks?.isPlain(namespace.name) === true) return false
  const statesSubject = (clears & cleared.subject) !== 0 || envelopes!.hasSubject(state, envelope!)
  const statesExpiry = (clears & cleared.expiry) !== 0 || expiry !== undefined
  const live = statesSubject && statesExpiry ? undefined : liveAt(context, key!)
  return (!statesSubject && live?.envelope !== undefined) || (!statesExpiry && live?.expiresAt !== undefined)
}

/** Whether the name has the commitment that the proof starts from. An erased value keeps its commitment. */
function follows({ previous }: Transition, key: Uint8Array, context: CommandContext): boolean {
  const stored = storedAt(context, key)?.commitment
  return stored === undefined || previous === undefined ? stored === previous : equalBytes(stored, previous)
}

/** Whether the newest value is the one that the condition names. */
function holds(condition: Condition, key: Uint8Array, context: CommandContext): boolean {
  const { position, otherKey, unwrittenUntil, unerased } = condition
  if (unerased !== undefined) {
    const { subject, nameKeyVersion } = unerased
    if (isErasedAfterNameKey(context.state, { keyset: context.namespace.keyset, subject }, nameKeyVersion)) return false
  }
  if (unwrittenUntil !== undefined) {
    // An erasure of the partition under this name key has covered all values under the earlier ones.
    const erased = partitionErasureOf(context.state, context.namespace.name, key)?.wholePartition
    if (erased !== undefined && erased.nameKeyVersion === nameKeyVersionOf(key)) return false
    const keys = otherKey === undefined ? [key] : [key, otherKey]
    return context.logTime < unwrittenUntil && keys.every((each) => storedAt(context, each) === undefined)
  }
  const [own, other] = [liveAt(context, key), otherKey && liveAt(context, otherKey)]
  const newest = own === undefined || (other !== undefined && isAfter(other, own)) ? other : own
  if (newest === undefined || position === undefined) return newest === position
  const { generation = 0, leaf, command } = newest
  return generation === position.generation && leaf === position.leaf && command === position.command
}

/** The value under a key, unless it is deleted, expired or erased. */
function liveAt(context: CommandContext, key: Uint8Array): StoredValue | undefined {
  const value = storedAt(context, key)
  return value === undefined || isGone(value, context.logTime, context.envelopes) ? undefined : value
}

/**
 * The record under a key. Replicas delete data of other groups, and expired or erased values, at different times. So these never
 * count, or replicas would decide differently.
 */
function storedAt({ state, namespace, kept, logTime }: CommandContext, key: Uint8Array): StoredValue | undefined {
  if (kept !== undefined && !rangeContains(kept, routingKeyOf(namespace.name, key))) return undefined
  const bytes = valueRecord(state, namespace.name, key)
  const value = bytes && decodeStored(storedValue, bytes)
  return value === undefined || mayBeDeleted(value, logTime) ? undefined : value
}
