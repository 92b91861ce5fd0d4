/** Which commands an export covers. Its exporter, its offline check and its check against a trail must agree on that. */
import { toHex } from '@cipherlog/core'
import type { CommandHead } from './command-bundle.ts'

/** An export has the events of a log, or with `keys` the history of one record, or with `subjects` the records of one person. */
export interface ExportScope {
  /** Empty in the export of a subject. */
  readonly namespace: string
  /** 32 hex digits. Undefined unless the export has the events of one partition. */
  readonly partitionId: string | undefined
  /** The stored keys of a name in hex, one for each name key. */
  readonly keys?: readonly string[] | undefined
  /** The blinded forms of a subject in hex, one for each name key. */
  readonly subjects?: readonly string[] | undefined
  /** Present if the export of a subject covers only these namespaces. */
  readonly namespaces?: readonly string[] | undefined
  /** Log times in milliseconds since 1970. `until` is the first time after the range. */
  readonly since: number
  readonly until: number
}

export type ExportKind = 'events' | 'history' | 'subject'

export function kindOfExport({ keys, subjects }: Pick<ExportScope, 'keys' | 'subjects'>): ExportKind {
  return subjects !== undefined ? 'subject' : keys !== undefined ? 'history' : 'events'
}

export const isOfWholeLog = (scope: ExportScope): boolean =>
  kindOfExport(scope) === 'events' && scope.partitionId === undefined

const operations = { events: ['append'], history: ['put', 'delete'], subject: ['append', 'put', 'delete'] }

/** The words that continue a sentence about a command which an export does not cover. */
export const outsideExport = {
  operation: 'is not a write that this kind of export has',
  place: 'belongs to another partition, name or namespace',
  subject: 'belongs to another subject',
  time: 'lies outside the range',
} as const

/**
 * Why an export does not cover an applied command; undefined if it does.
 * @param isOfSubject - whether the envelope with this id, in hex, has one of the export's subjects.
 */
export function whyOutside(
  scope: ExportScope,
  { op, namespace, key, envelope }: CommandHead,
  logTime: number,
  isOfSubject: (envelope: string) => boolean,
): keyof typeof outsideExport | undefined {
  const { partitionId, keys, subjects, namespaces, since, until } = scope
  if (!operations[kindOfExport(scope)].includes(op)) return 'operation'
  if (subjects === undefined ? namespace !== scope.namespace : namespaces?.includes(namespace) === false) return 'place'
  const named = partitionId === undefined ? keys : [partitionId]
  if (named !== undefined && (key === undefined || !named.includes(toHex(key)))) return 'place'
  if (subjects !== undefined && (envelope === undefined || !isOfSubject(toHex(envelope)))) return 'subject'
  return logTime >= since && logTime < until ? undefined : 'time'
}
