/** The operators' signed decisions on the removal of bodies: retention times, and the erasures that restores have listed. */
import { decode, toHex } from '@cipherlog/core'
import { successorStart, type ListedErasures } from '@cipherlog/format'
import { decodeKeyEvent, RetentionPeriods, type Lifetime } from '@cipherlog/registry'
import type { RegistryView } from '../../trust/registry-view.ts'
import { timeOfEvent } from './batch-records.ts'

interface Period {
  readonly keepMs: number
  /** The event that has ended it, and the latest time at which that was applied. */
  end?: { readonly number: number; time: number; isExact?: true }
}

export const keyName = (namespace: string, key: Uint8Array): string => `${namespace} ${toHex(key)}`
/** Differs from the result of {@link keyName} for a plaintext name with the same bytes. */
export const partitionName = (namespace: string, id: Uint8Array): string => `${keyName(namespace, id)}*`

export class RemovalRules {
  readonly #view: RegistryView
  /** By namespace. */
  readonly #periods = new Map<string, Period[]>()
  /** By key or partition: when the newest log began that lists its erasure. Generations would not do, because the root log counts its own. */
  readonly #listedKeys = new Map<string, number>()
  #listedSubjectsAt = 0
  /** Lists whose restore has not been read yet. */
  readonly #lists: ListedErasures[] = []
  /** Event 0 is the genesis. */
  #nextEvent = 1

  constructor(view: RegistryView) {
    this.#view = view
    for (const { start } of view.current.policy.groupStarts) this.#seeList(start.startedAt, start.erasures)
    this.update()
  }

  /** Reads the events that the client has proven since the last call. @returns whether a namespace has got its first retention. */
  update(): boolean {
    const known = this.#periods.size
    const { events } = this.#view
    for (; this.#nextEvent < events.length; this.#nextEvent++) {
      const { operation, notAfter } = decodeKeyEvent(events[this.#nextEvent]!).event
      if (operation.type === 'listErasures') this.#lists.push(operation.erasures)
      if (operation.type === 'restoreGroup') {
        const { startedAt } = decode(successorStart, operation.start)
        for (const list of [...this.#lists.splice(0), operation.erasures]) this.#seeList(startedAt, list)
      }
      if (operation.type !== 'createNamespace' && operation.type !== 'setRetention') continue
      const namespace = operation.type === 'setRetention' ? operation.namespace : operation.name
      const periods = this.#periods.get(namespace) ?? []
      for (const period of periods) period.end ??= { number: this.#nextEvent, time: notAfter }
      const keepMs = operation.retention?.keepMs
      if (keepMs !== undefined) this.#periods.set(namespace, [...periods, { keepMs }])
    }
    return this.#periods.size > known
  }

  /** The period under which a body may have been dropped, with its exact end. It is empty if no period comes into question. */
  async retentionFor(
    namespace: string,
    lifetime: Lifetime,
    now: number,
    signal: AbortSignal,
  ): Promise<RetentionPeriods> {
    const { logs } = this.#view
    // The present period comes first, because it needs no search.
    for (const period of this.#periodsOf(namespace).toReversed()) {
      const { end } = period
      const applies = (): boolean => retentionOf(namespace, period, now).allowsDrop(namespace, lifetime, logs.areMany)
      if (end !== undefined && !end.isExact && applies()) {
        end.time = Math.min(end.time, await timeOfEvent(logs.root, end.number, signal))
        end.isExact = true
      }
      if (applies()) return retentionOf(namespace, period, now)
    }
    return new RetentionPeriods()
  }

  /** The latest log time whose records a present or former retention can have dropped by now. It is 0 if there is none. */
  droppableUntil(namespace: string, now: number): number {
    return Math.max(0, ...this.#periodsOf(namespace).map(({ keepMs, end }) => Math.min(now, end?.time ?? now) - keepMs))
  }

  hasRetention(namespace: string): boolean {
    return this.#periodsOf(namespace).length > 0
  }

  /** The log time of the newest restore that lists the erasure of a key or partition. */
  listedAt(name: string): number | undefined {
    return this.#listedKeys.get(name)
  }

  listsKey(name: string, writtenAt: number): boolean {
    return writtenAt <= (this.listedAt(name) ?? 0)
  }

  listsSubjects(writtenAt: number): boolean {
    return writtenAt <= this.#listedSubjectsAt
  }

  /** The entries of indexes have the retention of their namespace. */
  #periodsOf(namespace: string) {
    return this.#periods.get(this.#view.current.registry.indexesOf(namespace)?.namespace ?? namespace) ?? []
  }

  #seeList(startedAt: number, list: ListedErasures | undefined): void {
    if (list === undefined) return
    if (list.subjects.length > 0) this.#listedSubjectsAt = Math.max(this.#listedSubjectsAt, startedAt)
    const partitions = list.partitions?.map((each) => partitionName(...each)) ?? []
    for (const name of [...list.names.map((each) => keyName(...each)), ...partitions]) {
      this.#listedKeys.set(name, Math.max(startedAt, this.#listedKeys.get(name) ?? 0))
    }
  }
}

function retentionOf(namespace: string, { keepMs, end }: Period, now: number): RetentionPeriods {
  const retention = new RetentionPeriods()
  retention.seeTime(now)
  retention.seePresent(namespace, keepMs)
  if (end !== undefined) retention.seeEvent({ type: 'setRetention', namespace, retention: {} }, end.time)
  return retention
}
