/** A restore is the one way in which operators can take events from a permanent log, and no trail shows what it has left out. */
import { decode, toHex } from '@cipherlog/core'
import { successorStart } from '@cipherlog/format'
import { decodeKeyEvent, type PolicyView, type Registry } from '@cipherlog/registry'
import type { Remarks } from '../report.ts'

/** Names each restore of a cluster with a permanent log. One that is older than the log may have removed a log of the same name. */
export function reportRestores({ groupStarts }: PolicyView, registry: Registry, remarks: Remarks): void {
  if (registry.namespaces().every(({ permanentMs }) => permanentMs === undefined)) return
  const report = (where: string, what: string, startedAt: number, end: string): void => {
    const message = `Operators restored ${what} at ${new Date(startedAt).toISOString()}, after ${end}. Any later events of permanent logs there are lost, and this audit cannot show whether there were any.`
    remarks.finding('restored', where, message)
  }
  for (const { generation, startedAt, end } of groupStarts.map(({ start }) => start))
    report(`generation ${generation}`, 'the cluster', startedAt, `${end.treeSize} leaves of its root log`)
  for (let number = 1; number <= registry.head.number; number++) {
    const { operation } = decodeKeyEvent(registry.event(number)!.signed).event
    if (operation.type !== 'restoreGroup') continue
    const { group, startedAt, predecessors } = decode(successorStart, operation.start)
    const { origin, end } = predecessors[0]!
    report(`group ${toHex(group)}`, 'a group', startedAt, `${end.treeSize} leaves of ${origin}`)
  }
}
