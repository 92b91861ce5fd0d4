/** Reads of the replicated state. A log answers only while it serves data, and only for the keys in its range. */
import { batchesOf, compareBytes, emptyBytes, equalBytes, utf8ToString } from '@cipherlog/core'
import {
  storedValue,
  type CellProof,
  type StoredEnvelope,
  type StoredKeyUse,
  type StoredValue,
} from '@cipherlog/format'
import { lockModes } from '@cipherlog/format/transaction-state'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import { givenNames } from './cells/cell-names.ts'
import { isGone, newestValue } from './state/newest-value.ts'
import { checkServes, type PlanContext } from './plan/context.ts'
import { listEnvelopes, readableEnvelope, type ListedEnvelope } from './plan/rewrap.ts'
import { openSessions, session, type StoredAnswer } from './state/sessions.ts'
import { pairsInRange } from './logs/served-pairs.ts'
import { stateKeys } from './state/state-keys.ts'
import { decodeStored } from './state/state.ts'
import type { EnvelopeUse } from './state/envelope-hints.ts'
import { storedEnvelopeOf } from './state/envelopes.ts'
import { valueRecord, valuesAfterErasures } from './state/erased-partitions.ts'
import { permanentUntil } from './plan/permanence.ts'

export class LedgerReads {
  readonly #context: PlanContext
  readonly #logTime: () => number

  constructor(context: PlanContext, logTime: () => number) {
    this.#context = context
    this.#logTime = logTime
  }

  /** Whether the state has a partition of a permanent log whose newest event is within the term. */
  isWithinTerm(namespace: string, partition: Uint8Array): boolean {
    // A rescue can also erase in a group that has ended.
    const { kept } = this.#context.log
    if (kept === undefined || !rangeContains(kept, routingKeyOf(namespace, partition))) return false
    return this.#logTime() < permanentUntil(this.#context, { namespace, key: partition })
  }

  /**
   * The {@link storedValue} of a key in a kv namespace; with `removed` if it is gone and an older value may be stored
   * under another key.
   * @param now - the reader's time. Log time can be older, because it advances only with writes.
   */
  value(namespace: string, key: Uint8Array, now = 0): Uint8Array | undefined {
    this.#checkServes(namespace, key)
    const value = valueRecord(this.#context.state, namespace, key)
    return value && newestValue(value, Math.max(now, this.#logTime()), this.#context.envelopes)
  }

  /**
   * Stored keys of a kv namespace with their {@link storedValue}, in order of key, as of the call.
   * @param range.prefix - only keys that start with it.
   * @param range.after - starts after this key, which need not exist.
   * @param now - as for {@link LedgerReads.value}.
   */
  async *values(
    ...query: Parameters<LedgerReads['valueRuns']>
  ): AsyncGenerator<readonly [key: Uint8Array, value: Uint8Array]> {
    for await (const run of this.valueRuns(...query)) for (const { key, value } of run) yield [key, value]
  }

  /** As {@link LedgerReads.values}, decoded, and in runs that may be empty. */
  async *valueRuns(
    namespace: string,
    {
      prefix,
      after,
      expected,
    }: { readonly prefix: Uint8Array; readonly after: Uint8Array; readonly expected?: number },
    now = 0,
  ): AsyncGenerator<{ key: Uint8Array; value: Uint8Array; position: StoredValue }[]> {
    const { state, log } = this.#context
    const range = checkServes(log)
    const start = stateKeys.value(namespace, after)
    const keyAt = start.length - after.length
    for await (const batch of batchesOf(
      pairsInRange(state, stateKeys.value(namespace, prefix), start, range, expected),
    )) {
      const [valueOf, time] = [valuesAfterErasures(state), Math.max(now, this.#logTime())]
      const run = []
      for (const pair of batch) {
        const value = valueOf(pair)
        if (value === undefined) continue
        const position = decodeStored(storedValue, value)
        if (!isGone(position, time, this.#context.envelopes))
          run.push({ key: pair[0].subarray(keyAt), value, position })
      }
      yield run
    }
  }

  /**
   * The digests of the prepared bundles that a linearizable read of a key must wait for. The transaction of a write may have
   * been acknowledged already. A transaction that has found a value may still commit, so no reader may learn before then
   * that the value has expired.
   * @param now - as for {@link LedgerReads.value}.
   */
  locksOn(namespace: string, key: Uint8Array, now: number): Uint8Array[] {
    const { locks, state, envelopes } = this.#context
    const held = locks.size === 0 ? undefined : locks.held(routingKeyOf(namespace, key))
    if (held === undefined || held.mode === lockModes.absent) return []
    const bytes = valueRecord(state, namespace, key)
    const value = bytes && decodeStored(storedValue, bytes)
    const hasValue = value !== undefined && !isGone(value, Math.max(now, this.#logTime()), envelopes)
    return held.mode === lockModes.present && hasValue ? [] : [...held.holders.values()]
  }

  /**
   * As {@link LedgerReads.locksOn}, for all keys of a range, including those that have no value yet.
   * @param range - as for {@link LedgerReads.values}. Without a namespace, it holds all keys of the log.
   */
  locksIn(
    {
      namespace,
      prefix,
      after,
    }: { namespace?: string | undefined; prefix?: Uint8Array | undefined; after?: Uint8Array },
    now: number,
  ): Uint8Array[] {
    const { locks } = this.#context
    if (locks.size === 0) return []
    const start = namespace === undefined ? emptyBytes : routingKeyOf(namespace, prefix)
    // Appends without a partition hold the namespace's own routing key.
    const passed = namespace === undefined || after === undefined ? emptyBytes : routingKeyOf(namespace, after)
    return [...locks.heldKeys].flatMap(({ key }) => {
      if (!equalBytes(key.subarray(0, start.length), start) || compareBytes(key, passed) <= 0) return []
      const separator = key.indexOf(0)
      return this.locksOn(utf8ToString(key.subarray(0, separator)), key.subarray(separator + 1), now)
    })
  }

  envelope(id: Uint8Array): StoredEnvelope | undefined {
    checkServes(this.#context.log)
    return readableEnvelope(this.#context.state, id)
  }

  /** The leaf of this log with the newest envelope for a use, if this ledger remembers one that is not erased. */
  newestEnvelopeLeaf(use: EnvelopeUse): number | undefined {
    const { log, state, envelopeHints } = this.#context
    checkServes(log)
    const id = envelopeHints.newest(use)
    const stored = id && storedEnvelopeOf(state, id)
    return stored?.erased === undefined ? stored?.leaf : undefined
  }

  /** The key envelopes in order of id. @param after - starts after this id, which need not exist. */
  envelopes(after: Uint8Array): AsyncGenerator<ListedEnvelope> {
    return listEnvelopes(this.#context, after)
  }

  cell(namespace: string, key: Uint8Array): CellProof | undefined {
    this.#checkServes(namespace, key)
    return this.#context.cells.prove(namespace, key)
  }

  /**
   * Stored keys of cells in order, each with the sealed names that clients have given it. The names are not verified.
   * @param after - starts after this key.
   */
  cellNames(namespace: string, after: Uint8Array, max: number): { key: Uint8Array; names: Uint8Array[] }[] {
    const { cells, state, log } = this.#context
    checkServes(log)
    return cells.keys(namespace, after, max).map((key) => ({ key, names: givenNames(state, namespace, key) }))
  }

  /** A log answers only for the keys that it serves. @throws RefusedError `ERR_GROUP_ENDED`, `ERR_GROUP_RANGE`. */
  #checkServes(namespace: string, key: Uint8Array): void {
    const { log } = this.#context
    checkServes(log)
    log.checkKey(namespace, key)
  }

  /**
   * Highest session number of a client, and its open sessions with their last sequence.
   * @param group - default: this log. For a predecessor, the sessions are as they were at its end.
   */
  sessions(client: Uint8Array, group = this.#context.group): ReturnType<typeof openSessions> {
    const { state, log } = this.#context
    checkServes(log)
    return openSessions(state, { client, group })
  }

  /**
   * The answer to the last bundle of a session, or to its opening if it has no bundle. For an ended session, only while
   * it is in memory.
   * @param group - as for {@link LedgerReads.sessions}.
   */
  lastAnswer(client: Uint8Array, number: number, group = this.#context.group): StoredAnswer | undefined {
    const { state, log, endedSessions } = this.#context
    checkServes(log)
    const stored = session(state, { client, group }, number)
    return stored ?? (group === this.#context.group ? endedSessions.lastAnswer(client, number) : undefined)
  }

  /** The first applied command under an idempotency key that has not expired. */
  firstUse(client: Uint8Array, namespace: string, key: Uint8Array): StoredKeyUse | undefined {
    checkServes(this.#context.log)
    return this.#context.idempotencyKeys.firstUse(client, namespace, key, this.#logTime())
  }
}
