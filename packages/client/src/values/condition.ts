/**
 * Conditions of writes: "only if the name still has the value that I read", or "only if it has none". Every replica
 * compares when it applies the command, so of two writers that have read the same value one is rejected.
 */
import { equalBytes, PolicyError } from '@cipherlog/core'
import { parsePosition, type Condition } from '@cipherlog/format'
import { timeMsMax } from '@cipherlog/format/common'
import { routingKeyOf, unerasedConditionsSince } from '@cipherlog/registry'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { attributionKinds, type Attribution } from '@cipherlog/value/attribution'
import { isErasure } from '../model/value-problems.ts'
import { isGone } from '../read/proven-put.ts'
import { factsOf, type Reader } from '../read/reader.ts'
import type { Logs } from '../trust/logs.ts'
import { neverHolds } from '../write/erasure-guard.ts'
import { writeOptionKinds, type WriteOptions } from '../write/idempotency-key.ts'
import type { OrNone } from '../write/update-options.ts'
import type { Writer } from '../write/writer.ts'
import type { AtomicWrite } from './atomic.ts'
import { subjectOptionKinds, type SubjectOptions } from '../keys/subjects.ts'

/** The conditions, the subject and the author of a write to a name. */
export interface ValueOptions extends SubjectOptions, Attribution {
  /**
   * Writes only if the name's newest value is still the one at this position: that of a `get`, or of an earlier write.
   * Otherwise nothing changes, and the error is `ERR_REJECTED_CHANGED`. If `ifPosition` is given as `undefined`, as in
   * `{ ifPosition: read?.position }` after a `get` that found nothing, the name must still have no value.
   *
   * In a namespace that existed before the name key was replaced, a condition requires the right to read, because the
   * client reads first. That read may miss your writes in flight, so wait for those to the same name, or the condition may
   * fail although it holds.
   *
   * In a cluster with many logs, a value that an earlier release stored under another Unicode form of the name may be
   * in another log. `ifPosition` then fails until the name is written without a condition.
   */
  readonly ifPosition?: string | undefined
  /** Writes only if the name has no value. Otherwise nothing changes, and the error is `ERR_REJECTED_CHANGED`. */
  readonly ifAbsent?: boolean | undefined
}

export const valueOptionKinds: OptionKinds<ValueOptions> = {
  ...subjectOptionKinds,
  ...attributionKinds,
  ifPosition: ['string'],
  ifAbsent: ['boolean'],
}

/** Options of a write to a name. */
export interface NameWriteOptions extends WriteOptions, ValueOptions {}

export const nameWriteOptionKinds: OptionKinds<NameWriteOptions> = { ...writeOptionKinds, ...valueOptionKinds }

/** Whether the options ask for a condition. @throws TypeError on invalid ones. */
export function hasCondition(options: OrNone<ValueOptions>): boolean {
  const { ifAbsent = false } = options
  if (typeof ifAbsent !== 'boolean') throw new TypeError('ifAbsent must be true or false')
  return ifAbsent || 'ifPosition' in options
}

/**
 * The condition that the options ask for.
 * @param otherKey - the stored key of another Unicode form under which the name is read too.
 * @throws TypeError, RangeError on invalid options; PolicyError `ERR_POLICY_ORIGIN` on a position of another cluster.
 *   The caller checks that the cluster has the position's log.
 */
export function conditionOf(
  { ifPosition, ifAbsent }: OrNone<ValueOptions>,
  logs: Pick<Logs, 'generationOf'>,
  otherKey: Uint8Array | undefined,
): Condition {
  if (ifPosition === undefined) return { otherKey }
  if (ifAbsent === true)
    throw new TypeError('a name with the value at ifPosition is not absent; give ifPosition or ifAbsent, not both')
  const { origin, leaf, command } = parsePosition(ifPosition)
  if (command === undefined) throw new RangeError(`${ifPosition} names a whole leaf; a value has origin#leaf.command`)
  const generation = logs.generationOf(origin)
  if (generation === undefined) {
    throw new PolicyError('ERR_POLICY_ORIGIN', `${ifPosition} is a position of another cluster's log.`)
  }
  return { position: { generation, leaf, command }, otherKey }
}

/**
 * Rewrites a condition so that the log can check it. After a rotation of the name key, the old value may be in another
 * group (docs/reference/protocol.md "Name keys"). It is still the newest value as long as nothing was written under the
 * current key. A value that an earlier release stored under another Unicode form may be in another group too.
 * @throws PolicyError `ERR_POLICY_READ` if the client may not read such values.
 */
export async function withCheckableCondition(reader: Reader, writer: Writer, write: AtomicWrite): Promise<AtomicWrite> {
  // From here on nothing is written under an earlier key.
  await writer.contexts.of(write.place)
  const { namespace, name, place, args } = write
  const { logs } = reader.context.view
  const logOf = (key: Uint8Array) => logs.find(() => routingKeyOf(namespace, key))
  const log = await logOf(place.key!)
  const { position: wanted, otherKey } = args!.condition!
  // Something was written under the current name key, so earlier keys do not matter.
  if (otherKey === undefined && log.view.lastSeen(namespace, place.key!) !== undefined) return write
  const newest = await reader.newestByQuorum(write, name)
  const { current } = reader.names.versionsOf(namespace)
  if (newest === undefined || isGone(newest.put)) return write
  const { put, version } = newest
  const stored = put.head.key!
  // The read may have found a split or a merge, so both logs are looked up anew.
  if (version === current && (equalBytes(stored, place.key!) || (await logOf(stored)) === (await logOf(place.key!))))
    return write
  const position = { generation: logs.named(put.origin)!.generation, leaf: put.leaf, command: put.command }
  const isWanted =
    version < current &&
    wanted?.generation === position.generation &&
    wanted.leaf === position.leaf &&
    wanted.command === position.command
  if (!isWanted) return { ...write, args: { ...args, condition: neverHolds } }
  let subject: Uint8Array | undefined
  try {
    // A transaction that only reads also sends its checks under rules 4.
    if (writer.view.current.registry.rulesVersion >= unerasedConditionsSince) subject = await reader.subjectOf(put)
  } catch (error) {
    if (isErasure(error)) return write
    throw error
  }
  const unerased = subject && { subject, nameKeyVersion: version }
  const condition = { unwrittenUntil: factsOf(put).expiresAt ?? timeMsMax, otherKey, unerased }
  return { ...write, args: { ...args, condition } }
}
