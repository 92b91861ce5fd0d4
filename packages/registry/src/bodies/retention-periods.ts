/**
 * Decides from log times whether retention allowed a replica to drop a body. The retention of a namespace changes, so
 * the body may be gone if its time was over under any period while that was active.
 */
import type { BatchRecord, KeyOperation } from '@cipherlog/format'
import { companionOf } from '../events/indexes.ts'
import { retentionFromEndSince } from '../model/rules.ts'

/** A group keeps to a former retention until it has synced the root log. An audit allows this long for that. */
const syncMsMax = 3_600_000

interface Period {
  readonly from: number
  /** Undefined if everything is kept. */
  readonly keepMs: number | undefined
}

/** Log times of a body. */
export interface Lifetime {
  readonly writtenAt: number
  /** When it was replaced, was deleted or expired. That is `writtenAt` for a body that was never the value of a name. */
  readonly endedAt: number
}

export class RetentionPeriods {
  /** By namespace, in order of time. */
  readonly #periods = new Map<string, Period[]>()
  /** The namespace of each companion, which has that namespace's retention. */
  readonly #indexed = new Map<string, string>()
  /** The newest time that is known to have passed. */
  #now = 0
  /** Until then a replica may have run software that counted retention from the write. */
  #fromWriteUntil = Infinity

  seeTime(time: number): void {
    this.#now = Math.max(this.#now, time)
  }

  seeBatch({ logTime, rulesVersion }: Pick<BatchRecord, 'logTime' | 'rulesVersion'>): void {
    this.seeTime(logTime)
    if (rulesVersion >= retentionFromEndSince) this.#fromWriteUntil = Math.min(this.#fromWriteUntil, logTime)
  }

  seeEvent(operation: KeyOperation, logTime: number): void {
    if (operation.type === 'setIndexes') this.#indexed.set(companionOf(operation.namespace), operation.namespace)
    if (operation.type !== 'setRetention' && operation.type !== 'createNamespace') return
    const namespace = operation.type === 'setRetention' ? operation.namespace : operation.name
    const periods = [...(this.#periods.get(namespace) ?? []), { from: logTime, keepMs: operation.retention?.keepMs }]
    // The newest generation is read first.
    periods.sort((a, b) => a.from - b.from)
    this.#periods.set(namespace, periods)
  }

  /** For a replay that begins at a base, and so has not seen the earlier events. */
  seePresent(namespace: string, keepMs: number | undefined): void {
    this.#periods.set(namespace, [{ from: 0, keepMs }, ...(this.#periods.get(namespace) ?? [])])
  }

  #periodsOf(namespace: string): readonly Period[] {
    return this.#periods.get(this.#indexed.get(namespace) ?? namespace) ?? []
  }

  /** Whether the namespace has, or once had, a retention limit. */
  hasLimit(namespace: string): boolean {
    return this.#periodsOf(namespace).some(({ keepMs }) => keepMs !== undefined)
  }

  allowsDrop(namespace: string, { writtenAt, endedAt }: Lifetime, hasGroups: boolean, now = this.#now): boolean {
    const periods = this.#periodsOf(namespace)
    return periods.some(({ from, keepMs }, at) => {
      if (keepMs === undefined) return false
      const until = Math.min(now, (periods[at + 1]?.from ?? Infinity) + (hasGroups ? syncMsMax : 0))
      if (endedAt + keepMs <= until) return true
      return Math.max(from, writtenAt + keepMs, endedAt) <= Math.min(until, this.#fromWriteUntil)
    })
  }
}
