/** The options of exports with proofs. A page loads the exporter itself at the first call. */
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import type { Attribution } from '@cipherlog/value/attribution'
import { checkedName, type Tags, type Value } from '@cipherlog/value/content'
import type { RecordFacts } from '@cipherlog/verify/export/write-lines'
import { callOptionKinds, eachWithDeadline, type CallOptions } from '../../model/deadline.ts'
import { refuseAsText } from '../../model/response-body.ts'
import type { NameScope } from '../../keys/names.ts'
import type { Moment } from '../log-time.ts'
import { lossOptionKinds, type LossOptions } from '../proven/accepted-losses.ts'
import type * as Sources from './export-sources.ts'
import type { ExportContext } from './log-stamps.ts'

export interface ExportProgress {
  /** The records in the file so far, with or without their content. */
  readonly records: number
  /** The leaves whose heads were searched for a name or a subject. */
  readonly leaves: number
}

export interface CommonExportOptions extends CallOptions, LossOptions {
  /** Lists a record that nobody can open with its writer and time, instead of failing. */
  readonly skipUnreadable?: boolean | undefined
  readonly onProgress?: ((progress: ExportProgress) => void) | undefined
}

export interface ExportOptions extends CommonExportOptions {
  /** The first log time of the range. Default: the beginning of the log. */
  readonly since?: Moment | undefined
  /** The first log time after the range, which must have passed. Default: the present. */
  readonly until?: Moment | undefined
  /** A handle without a partition needs this, and then exports the records of all tenants. */
  readonly allPartitions?: boolean | undefined
  /**
   * Adds the proof of each record and this client's signature, so that the file can be verified without the cluster. It then holds the
   * public heads of other tenants' commands in the same bundles. Under rules 8, the file of a partition also proves that no record is
   * missing, for which the client needs the grant `read` or `append`. It has version 4, which needs a verifier of release 0.7.0.
   */
  readonly selfContained?: boolean | undefined
}

/** A record that is about to be exported. */
export interface RecordToExport extends RecordFacts, Attribution {
  /** Empty for an append. */
  readonly name: string
  readonly partition?: string
  readonly tags?: Tags
  /** Undefined for a deletion. */
  readonly value: Value | undefined
}

/** Options of `exportHistory`. */
export interface RecordExportOptions extends CommonExportOptions {
  /**
   * Gets each record that opens. With `withhold`, the file lists the record without its content, such as one that tells of another
   * person. Without a decision the record is included, unless the schema gives its value to another subject than the exported one.
   */
  readonly decide?: ((record: RecordToExport) => Decision | Promise<Decision>) | undefined
}

type Decision = 'include' | 'withhold' | undefined

/** Options of `exportSubject`. */
export interface SubjectExportOptions<Name extends string = string> extends RecordExportOptions {
  /** The `kv` and `log` namespaces that are searched, including those of files. The file names them. Default: all. */
  readonly namespaces?: readonly Name[] | undefined
}

const commonKinds: OptionKinds<CommonExportOptions> = {
  ...callOptionKinds,
  ...lossOptionKinds,
  skipUnreadable: ['boolean'],
  onProgress: ['function'],
}
const recordKinds: OptionKinds<RecordExportOptions> = { ...commonKinds, decide: ['function'] }
const subjectKinds: OptionKinds<SubjectExportOptions> = { ...recordKinds, namespaces: ['Array'] }
const eventKinds: OptionKinds<ExportOptions> = {
  ...commonKinds,
  selfContained: ['boolean'],
  since: ['Date', 'number'],
  until: ['Date', 'number'],
  allPartitions: ['boolean'],
}

/** @param count - counts the partition, and returns the position of that command. */
export function exportEvents(
  context: ExportContext,
  scope: NameScope,
  options: ExportOptions,
  count: (signal: AbortSignal) => Promise<string>,
): AsyncGenerator<string> {
  checkOptions('exportWithProof', options, eventKinds)
  if ((scope.partition === undefined) !== (options.allPartitions === true))
    throw new TypeError('export either the handle of a partition, or a handle without one with allPartitions: true')
  return linesOf('exportWithProof', context, options, (sources) => sources.eventsTarget(context.log, scope, count))
}

export function exportHistory(
  context: ExportContext,
  scope: NameScope,
  name: string,
  options: RecordExportOptions,
): AsyncGenerator<string> {
  checkOptions('exportHistory', options, recordKinds)
  checkedName(name)
  return linesOf('exportHistory', context, options, (sources) => sources.historyTarget(context.log, scope, name))
}

export function exportSubject(
  context: ExportContext,
  subject: string,
  options: SubjectExportOptions,
): AsyncGenerator<string> {
  checkArgument('the subject', subject, 'string')
  checkOptions('exportSubject', options, subjectKinds)
  const { namespaces } = options
  for (const namespace of namespaces ?? []) checkArgument('each namespace', namespace, 'string')
  return linesOf('exportSubject', context, options, (sources) => sources.subjectTarget(context, subject, namespaces))
}

function linesOf(
  call: 'exportWithProof' | 'exportHistory' | 'exportSubject',
  context: ExportContext,
  options: ExportOptions & RecordExportOptions,
  targetOf: (sources: typeof Sources) => Promise<Sources.ExportTarget>,
): AsyncGenerator<string> {
  const isSelfContained = call !== 'exportWithProof' || options.selfContained === true
  const lines = eachWithDeadline(context.log.clock, options, async function* (left) {
    const [{ provenExport }, sources] = await Promise.all([import('./proven-export.ts'), import('./export-sources.ts')])
    yield* provenExport(context, () => targetOf(sources), isSelfContained, options, left)
  })
  return refuseAsText(`${call}()`, lines)
}
