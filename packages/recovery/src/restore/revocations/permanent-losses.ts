/** Says what a restore takes from permanent logs. It cannot keep what its sources lack, so the operators must agree to that. */
import { counted } from '@cipherlog/core'
import type { Registry } from '@cipherlog/registry'
import type { SearchedLog } from '../erasure-list.ts'
import type { LostEvent } from './lost-events.ts'

export interface PermanentLoss {
  readonly namespace: string
  /** It was created after the restored leaves, so the restore removes the whole log. */
  readonly isRemoved: boolean
  /** The number of later events in the searched trails. Other nodes may have had more. */
  readonly events: number
}

/** @param later - copies of logs, each searched from the end that the restore gives its log. */
export function permanentLosses(
  registry: Registry,
  later: readonly SearchedLog[],
  lost: readonly LostEvent[] = [],
): PermanentLoss[] {
  const removed = new Set(
    lost.flatMap(({ operation, signedBy }) =>
      signedBy !== undefined && operation.type === 'createNamespace' ? operation.name : [],
    ),
  )
  const kept = registry.namespaces().flatMap(({ name, permanentMs }) => (permanentMs === undefined ? [] : name))
  const logs = [...Map.groupBy(later, ({ origin }) => origin).values()]
  return [...new Set([...removed, ...kept])].flatMap((namespace) => {
    const counts = logs.map((copies) => Math.max(...copies.map(({ appends }) => appends?.get(namespace) ?? 0)))
    const [isRemoved, events] = [removed.has(namespace), counts.reduce((sum, count) => sum + count, 0)]
    return isRemoved || events > 0 ? { namespace, isRemoved, events } : []
  })
}

export function describePermanentLoss({ namespace, isRemoved, events }: PermanentLoss): string {
  const count = `at least ${counted(events, 'event')}`
  if (!isRemoved) return `This restore leaves out ${count} of the permanent log ${namespace}.`
  return `This restore removes the permanent log ${namespace}, which was created later${events === 0 ? '' : `, with ${count}`}.`
}
