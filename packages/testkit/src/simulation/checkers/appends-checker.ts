/**
 * Counts the appends of a cluster with a plain map, from its leaves alone. The numbers in the leaf records, and the counters with
 * which a restored log begins, must equal that count. A partition of the permanent log is erased exactly if its term is over.
 */
import { decode, invariant, toHex } from '@cipherlog/core'
import { bundleIn, leafKinds, leafRecord, splitOrigin, verdicts } from '@cipherlog/format'
import { storedAppendCounter } from '@cipherlog/format/state'
import type { State } from '@cipherlog/machine'
import { numberedAppendsSince, rangeContains, routingKeyOf, type KeyRange } from '@cipherlog/registry'
import type { TrailStore } from '@cipherlog/storage'
import { permanentLog } from '../world/blueprint.ts'

export interface Leaf {
  readonly record: Uint8Array
  /** Empty: a batch record. */
  readonly signed: Uint8Array
}

interface Appended {
  readonly routingKey: Uint8Array
  readonly count: number
  readonly lastAt: number | undefined
}

export function leavesOf(trail: Pick<TrailStore, 'size' | 'readEntry' | 'readSigned'>): Promise<Leaf[]> {
  const read = async (leaf: number) => ({ record: await trail.readEntry(leaf), signed: await trail.readSigned(leaf) })
  return Promise.all(Array.from({ length: trail.size }, (_, leaf) => read(leaf)))
}

/** A successor has a higher generation than its predecessors. */
export const generationOf = (origin: string): number => splitOrigin(origin).generation

export class AppendsChecker {
  readonly #appended = new Map<string, Appended>()
  /** A cluster that began under older rules numbers its appends only from the raise on. */
  readonly #isFromStart: boolean
  #isNumbering: boolean
  /** The positions of the appends under each routing key. */
  readonly #positions = new Map<string, string[]>()
  /** The positions of the appends whose partition has been erased. */
  readonly erased = new Set<string>()

  /** @param logs - the leaves of all logs, by origin. */
  constructor(logs: Iterable<readonly [origin: string, leaves: readonly Leaf[]]>, firstRules = numberedAppendsSince) {
    this.#isNumbering = this.#isFromStart = firstRules >= numberedAppendsSince
    for (const [origin, leaves] of [...logs].sort(([a], [b]) => generationOf(a) - generationOf(b))) {
      for (const [index, leaf] of leaves.entries()) this.#see(leaf, `${origin}#${index}`)
    }
  }

  #see({ record, signed }: Leaf, position: string): void {
    if (signed.length === 0) return
    const { kind, logTime, verdicts: decided, numbers } = decode(leafRecord, record)
    this.#isNumbering ||= numbers !== undefined
    if (kind !== leafKinds.commandBundle || !this.#isNumbering) return
    const { heads } = bundleIn(signed)
    for (const [command, { op, namespace, key }] of heads.entries()) {
      const [verdict, routingKey] = [decided![command], routingKeyOf(namespace, key)]
      const { count = this.#isFromStart ? 0 : 1, lastAt } = this.#appended.get(toHex(routingKey)) ?? {}
      const isApplied = verdict === verdicts.applied
      const expected = !isApplied ? 0 : op === 'append' ? count + 1 : op === 'count' ? count : 0
      const details = { position, command, number: numbers?.[command] ?? 0, expected }
      invariant(details.number === expected, 'A number differs from a plain count of the appends.', details)
      const isPermanent = namespace === permanentLog.name
      if (isApplied && op === 'append')
        this.#appended.set(toHex(routingKey), {
          routingKey,
          count: expected,
          lastAt: isPermanent ? logTime : undefined,
        })
      const positions = this.#positions.get(toHex(routingKey)) ?? []
      if (isApplied && op === 'append') this.#positions.set(toHex(routingKey), [...positions, `${position}.${command}`])
      if (isApplied && op === 'erase') for (const each of positions) this.erased.add(each)
      if (!isPermanent || op !== 'erase') continue
      const ageMs = logTime - (lastAt ?? -Infinity)
      const isYoung = ageMs < permanentLog.termMs
      invariant(!isApplied || !isYoung, 'An event of a permanent log was erased early.', { position, ageMs })
      invariant(verdict !== verdicts.permanent || isYoung, 'An erasure after the term was rejected.', { position })
    }
  }

  /** Checks the state of a log that continues these leaves. */
  checkCounters(state: State, range: KeyRange): void {
    for (const { routingKey, count, lastAt } of this.#appended.values()) {
      if (!rangeContains(range, routingKey)) continue
      const bytes = state.get(Uint8Array.of('o'.charCodeAt(0), ...routingKey))
      const stored = bytes && decode(storedAppendCounter, bytes)
      const details = { key: toHex(routingKey), count, lastAt, stored: JSON.stringify(stored) }
      invariant(stored?.count === count && stored.lastAt === lastAt, 'A restored log has a wrong counter.', details)
    }
  }
}
