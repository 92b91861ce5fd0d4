/**
 * Makes exports with proofs (docs/reference/protocol.md "Exports with proofs").
 *
 * Invariant: before the first line, each log that serves the export has published a leaf from the end of the range or later.
 * Log time never decreases, so no later write can fall into the range.
 */
import { CipherlogError, errorCode, utf8 } from '@cipherlog/core'
import { isOfWholeLog } from '@cipherlog/format/export-scope'
import { attributionIn } from '@cipherlog/value/attribution'
import type { Content } from '@cipherlog/value/content'
import { disclosableOperation } from '@cipherlog/verify/disclosure/verify-disclosure'
import { headerLine, recordLine, Trailer, unreadableLine } from '@cipherlog/verify/export-lines'
import { factsOf, shownLine, unprovenLine, withheldLine, type Withholding } from '@cipherlog/verify/export/write-lines'
import type { SessionOptions } from '../../write/session.ts'
import { erased, type LogContext, type StoredEntry } from '../log-entry.ts'
import { millisecondsOf } from '../log-time.ts'
import { AcceptedLosses, lost } from '../proven/accepted-losses.ts'
import { provenReading } from '../proven/proven-reading.ts'
import { describeRecord, messageKeyOf, opensForNobody } from '../unreadable.ts'
import { ErasureRaces } from './erasure-races.ts'
import { ExportEvidence } from './export-evidence.ts'
import type { ExportOptions, RecordExportOptions } from './export-options.ts'
import type { ExportSource, ExportTarget } from './export-sources.ts'
import { cover, present, stamp, waitMsMax, type ExportContext } from './log-stamps.ts'
import { WithheldFiles } from './withheld-files.ts'

type Options = ExportOptions & RecordExportOptions

export async function* provenExport(
  whole: ExportContext,
  findTarget: () => Promise<ExportTarget>,
  isSelfContained: boolean,
  options: Options,
  signal: AbortSignal,
): AsyncGenerator<string> {
  const { view, replicas } = whole.log
  const since = Math.max(0, Math.ceil(millisecondsOf('since', options.since ?? 0)))
  const demanded = options.until === undefined ? undefined : Math.ceil(millisecondsOf('until', options.until))
  const losses = AcceptedLosses.from(view, options)
  const signer = isSelfContained ? signerOf(whole) : undefined
  const target = await findTarget()
  const { log } = target
  const { contexts } = provenReading(log, target.namespaces)
  const inEachLog = <T>(work: (each: LogContext) => Promise<T>): Promise<T[]> =>
    view.logs.unlessEnded(async () => Promise.all((await contexts()).map(work)))

  const until = demanded ?? Math.max(...(await inEachLog((each) => present(each, whole)))) + 1
  if (since >= until) throw new RangeError('since must be earlier than until, which is the present by default')
  await inEachLog((each) => cover(each, whole, until))

  // The caller's clock may be a little ahead of log time.
  const races = new ErasureRaces(log, Math.max(until, log.clock.now() - waitMsMax))
  const progress = { records: 0, leaves: 0 }
  const advance = (what: keyof typeof progress, by: number): void => {
    progress[what] += by
    options.onProgress?.({ ...progress })
  }
  const call = { signal, isSelfContained, onSearched: (by: number) => advance('leaves', by) }
  const source = await target.open({ ...log, losses }, { since, until }, call)
  const version = signer ? 4 : options.skipUnreadable === true || (options.acceptedLosses?.length ?? 0) > 0 ? 2 : 1
  const header = { version, ...source.scope } as const
  const evidence = signer && new ExportEvidence(log, header, source.envelopes)
  const trailer = new Trailer()
  const added = (line: string): string => {
    trailer.add(utf8(line))
    return line
  }
  if (source.notFound === undefined) yield added(headerLine(header))
  const files = new WithheldFiles()
  const totals = { records: 0, leftOut: 0, unreadable: 0 }
  for await (const entry of source.entries) {
    if (source.notFound !== undefined && progress.records === 0) yield headerLine(header)
    const write = { ...entry, head: entry.stored.head }
    const content = await contentOf(entry, { ...whole, log }, source, files, options)
    let line: string | undefined
    if (content === 'erased-or-expired') {
      totals.leftOut++
      await races.seeGap(entry)
      // Nothing numbers the records of a whole log, so the lines of its expired ones would prove nothing.
      if (evidence !== undefined && !isOfWholeLog(header)) line = withheldLine(write, content)
    } else if (typeof content === 'string') {
      totals.unreadable += Number(content === 'unreadable')
      line = evidence === undefined ? unreadableLine(entry) : withheldLine(write, content)
    } else if (content.proof === undefined) line = unprovenLine(write, content)
    else {
      totals.records++
      races.seeShown(entry)
      const { proof } = content
      line = evidence === undefined ? recordLine({ ...entry, ...content, ...proof }) : shownLine(write, content, proof)
    }
    // The decisions about the later records of this leaf are not known yet, and each of those could hide a readable name.
    const showable = options.decide === undefined ? undefined : content === 'by-exporter' ? [] : [write.head]
    if (line !== undefined) yield* evidence?.add(entry, line, showable) ?? [added(line)]
    advance('records', 1)
  }
  await races.finish(signal, whole.readMsMax)
  // An iteration that was stopped ends as if there were no more.
  replicas.connection()
  signal.throwIfAborted()
  if (source.notFound !== undefined && progress.records === 0) throw source.notFound()
  // The auditor needs a checkpoint that covers the erasures, and the time at which retention has dropped a record.
  const stamps = totals.leftOut > 0 || signer ? await inEachLog((each) => stamp(each, whole)) : []
  if (evidence !== undefined) yield* evidence.end(source.edges?.() ?? {}, stamps, totals, signer!)
  else yield trailer.line(totals.records, totals.leftOut, version === 1 ? undefined : totals.unreadable)
}

function signerOf({ session }: ExportContext): SessionOptions['identity'] {
  if (session !== undefined) return session.identity
  const message = 'A self-contained export is signed by its exporter, which needs a client; connect with an identity.'
  throw new CipherlogError('ERR_IDENTITY_MISSING', message)
}

/** A value under a rule has no proof, because its key would also reveal what hides the value in its commitment. */
type ShownContent = Content & { readonly proof?: Parameters<typeof shownLine>[2] }

/** What the file shows of a record, or why it shows nothing. */
async function contentOf(
  entry: StoredEntry,
  { log, keyring }: ExportContext,
  { requireOwn }: ExportSource,
  files: WithheldFiles,
  { skipUnreadable, decide }: Options,
): Promise<ShownContent | Withholding> {
  const { problem, position, name = '', partition, tags, value = null, stored } = entry
  if (problem === erased) return 'erased-or-expired'
  // A proven stream delivers only those losses that the caller has accepted.
  if (problem === lost) return 'unreadable'
  if (problem !== undefined) {
    if (!(await opensForNobody(log, keyring, entry))) throw incomplete(describeRecord(entry), problem)
    if (skipUnreadable !== true) throw notReadable(entry)
    return 'unreadable'
  }
  const { head, bodies } = stored
  const content = {
    name,
    value,
    ...(partition !== undefined && { partition }),
    ...(tags && { tags }),
    ...attributionIn(entry),
  }
  const decision = await decide?.({
    ...factsOf({ ...entry, head }),
    ...content,
    value: head.op === 'delete' ? undefined : structuredClone(value),
  })
  if (files.withholds(entry, decision === 'withhold')) return 'by-exporter'
  if (decision === undefined) requireOwn?.(entry)
  else if (decision !== 'include') throw new TypeError("decide must return 'include', 'withhold' or nothing")
  if (head.circuit !== undefined) return content
  disclosableOperation(position, head)
  try {
    return { ...content, proof: { messageKey: await messageKeyOf(log, entry), ciphertext: bodies!.ciphertext! } }
  } catch (error) {
    // The record was erased after it was read.
    if (errorCode(error) === erased) return 'erased-or-expired'
    throw error
  }
}

function incomplete(what: string, why: string): CipherlogError {
  const message = `The export is not complete: this client cannot open ${what} (${why}). Use a client that has the keys and the grant read.`
  return new CipherlogError('ERR_EXPORT_INCOMPLETE', message)
}

function notReadable(entry: StoredEntry): CipherlogError {
  const { position, client, logTime, problem } = entry
  const why = problem === 'ERR_KEY_MISSING' ? 'its key is destroyed' : 'its writer is faulty'
  const message = `The export cannot show ${describeRecord(entry)}: ${why} (${problem}), so another client would not help. With skipUnreadable or --skip-unreadable, the file lists such records without their content. Of a log, you can also export the ranges before and after that millisecond.`
  return new CipherlogError('ERR_EXPORT_UNREADABLE', message, { details: { position, client, logTime, problem } })
}
