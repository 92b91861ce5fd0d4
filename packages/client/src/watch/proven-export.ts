/**
 * Makes exports with proofs (docs/reference/protocol.md "Exports with proofs").
 *
 * Invariant: before the first line, each log that serves the export has published a leaf from the end of the range or later.
 * Log time never decreases, so no later append can fall into the range.
 */
import { BoundedCache, CipherlogError, emptyBytes, errorCode, sleep, toHex, utf8 } from '@cipherlog/core'
import { appendOperation, erasesPartition, verdicts } from '@cipherlog/format'
import { hasRule, routingKeyOf } from '@cipherlog/registry'
import { EnvelopeFetcher } from '../keys/envelope-fetcher.ts'
import type { Keyring } from '../keys/keyring.ts'
import type { NameScope } from '../keys/names.ts'
import { isErasure } from '../model/value-problems.ts'
import { disclosableOperation, notDisclosable } from '../verify/disclosure/verify-disclosure.ts'
import { headerLine, recordLine, Trailer, unreadableLine } from '../verify/export-lines.ts'
import { findNamespace } from '../verify/namespaces.ts'
import type { Connection } from '../transport/connection.ts'
import { awaitPublished, fetchRecord, logTimeOf } from '../verify/stored-command.ts'
import { ClientSession, type SessionOptions } from '../write/session.ts'
import { ExportEvidence } from './export-evidence.ts'
import { contextsFor, type LogContext, type StoredEntry, type WatchEntry } from './log-entry.ts'
import { leafAt, millisecondsOf, type Moment } from './log-time.ts'
import { AcceptedLosses, lost, type LossOptions } from './proven/accepted-losses.ts'
import { describeRecord, messageKeyOf, opensForNobody } from './unreadable.ts'
import { follow } from './watch.ts'

export interface ExportContext {
  readonly log: LogContext
  readonly keyring: Keyring
  /** Undefined if the client reads anonymously. */
  readonly session: SessionOptions | undefined
  readonly readMsMax: number
}

/** A range that ends this soon is awaited, because the caller's clock may be a little ahead of log time. */
const waitMsMax = 5_000
/** A new leader repeats the last log time until a quorum has answered. */
const stampsMax = 4
/** The partitions and envelopes that an export remembers. The audit also notices an erasure of the others. */
const shownMax = 16_384

/** @param scope - without a partition, all partitions are exported. */
export async function* provenExport(
  whole: ExportContext,
  scope: NameScope,
  range: LossOptions & {
    readonly since?: Moment | undefined
    readonly until?: Moment | undefined
    readonly skipUnreadable?: boolean | undefined
    readonly selfContained?: boolean | undefined
  },
  signal: AbortSignal,
): AsyncGenerator<string> {
  const { namespace } = scope
  const { view, reader, replicas } = whole.log
  const since = Math.max(0, Math.ceil(millisecondsOf('since', range.since ?? 0)))
  const demanded = range.until === undefined ? undefined : Math.ceil(millisecondsOf('until', range.until))
  const losses = AcceptedLosses.from(view, range)
  const signer = range.selfContained === true ? signerOf(whole) : undefined
  await findNamespace(view, namespace, 'log')
  const definition = view.current.registry.namespace(namespace)!
  if (hasRule(definition) || definition.application !== undefined) {
    throw notDisclosable(namespace, "has a circuit or an application's state machine")
  }
  const selection = scope.partition === undefined ? undefined : reader.names.selectionOf(scope, undefined)
  const log: LogContext = { ...whole.log, ...(selection && { selection }), withStored: true, needsEveryLog: true }
  const inEachLog = <T>(work: (each: LogContext) => Promise<T>): Promise<T[]> =>
    view.logs.unlessEnded(async () => Promise.all((await contextsFor(log, namespace)).map(work)))

  const until = demanded ?? Math.max(...(await inEachLog((each) => present(each, whole)))) + 1
  if (since >= until) throw new RangeError('since must be earlier than until, which is the present by default')
  await inEachLog((each) => cover(each, whole, until))

  // The caller's clock may be a little ahead of log time.
  const races = new ErasureRaces(log, namespace, Math.max(until, log.clock.now() - waitMsMax))
  const trailer = new Trailer()
  const added = (line: string): string => {
    trailer.add(utf8(line))
    return line
  }
  const version = signer ? 3 : range.skipUnreadable === true || (range.acceptedLosses?.length ?? 0) > 0 ? 2 : 1
  const header = { version, namespace, partitionId: selection && toHex(selection.partition), since, until } as const
  const evidence = signer && new ExportEvidence(log, header)
  const linesFor = (entry: WatchEntry, line: string) => evidence?.add(entry, line, signal) ?? [added(line)]
  yield added(headerLine(header))
  let [records, leftOut, unreadable] = [0, 0, 0]
  // An audit would blame the exporter for a record that one replica has left out.
  for await (const entry of follow({ ...log, losses }, { namespace, since, until }, signal, whole.readMsMax)) {
    if (entry.caughtUp === true || entry.op !== appendOperation) continue
    if (entry.verdict !== verdicts.applied) continue
    if (entry.problem !== undefined && entry.problem !== 'ERR_ERASED') {
      // A proven stream delivers only those losses that the caller has accepted.
      if (entry.problem !== lost) {
        const isOfAll = await opensForNobody(log, whole.keyring, entry as StoredEntry)
        if (!isOfAll) throw incomplete(describeRecord(entry), entry.problem)
        if (range.skipUnreadable !== true) throw notReadable(entry as StoredEntry)
      }
      unreadable++
      yield* linesFor(entry, unreadableLine(entry))
    } else {
      const line = entry.problem === undefined ? await lineOf(log, entry as StoredEntry) : undefined
      if (line === undefined) {
        leftOut++
        await races.seeGap(entry as StoredEntry)
      } else {
        records++
        races.seeShown(entry as StoredEntry)
        yield* linesFor(entry, line)
      }
    }
  }
  if (evidence !== undefined) yield* evidence.flush()
  await races.finish(signal, whole.readMsMax)
  // An iteration that was stopped ends as if there were no more.
  replicas.connection()
  signal.throwIfAborted()
  // The auditor needs a checkpoint that covers the erasures, and the time at which retention has dropped a record.
  const stamps = leftOut > 0 || signer ? await inEachLog((each) => stamp(each, whole)) : []
  const receipts = stamps.map(({ receipt }) => receipt)
  if (evidence !== undefined) yield* evidence.end(receipts, { records, leftOut, unreadable }, signer!)
  else yield trailer.line(records, leftOut, version === 1 ? undefined : unreadable)
}

function signerOf({ session }: ExportContext): SessionOptions['identity'] {
  if (session !== undefined) return session.identity
  const message =
    'A self-contained export is signed by its exporter, which needs a client; connect with an identity, or export without that option.'
  throw new CipherlogError('ERR_IDENTITY_MISSING', message)
}

/** Notices an erasure that has taken a record and also an earlier one in the file. An audit would refuse that file. */
class ErasureRaces {
  readonly #log: LogContext
  readonly #namespace: string
  readonly #startedAt: number
  /** The partitions of the shown records, and in each of them the envelopes that have a subject. */
  readonly #shown = new BoundedCache<string, true>(shownMax)
  /** By partition: a record that is left out after a shown one. */
  readonly #gaps = new BoundedCache<string, string>(shownMax)

  /** @param startedAt - a log time after the range, and before the first record was read. */
  constructor(log: LogContext, namespace: string, startedAt: number) {
    this.#log = log
    this.#namespace = namespace
    this.#startedAt = startedAt
  }

  seeShown(entry: StoredEntry): void {
    this.#shown.set(partitionOf(entry), true)
    const { subject } = this.#log.reader.envelopes.known(entry.stored.head.envelope!) ?? {}
    if (subject !== undefined) this.#shown.set(envelopeOf(entry), true)
  }

  /** The subject of an erased envelope is unknown, so only a shown record with the same envelope reveals its erasure. */
  async seeGap(entry: StoredEntry): Promise<void> {
    if (!this.#shown.get(partitionOf(entry))) return
    this.#gaps.set(partitionOf(entry), describeRecord(entry))
    if (!this.#shown.get(envelopeOf(entry))) return
    const { envelope, key } = entry.stored.head
    try {
      await this.#log.view.logs.reading(
        () => routingKeyOf(this.#namespace, key),
        (log) => new EnvelopeFetcher(log).fetchFor(envelope!, undefined, () => undefined),
      )
    } catch (error) {
      throw isErasure(error) ? raced(describeRecord(entry)) : error
    }
  }

  /** Looks for an erasure of a partition with a gap, up to the present. */
  async finish(signal: AbortSignal, readMsMax: number): Promise<void> {
    if (this.#gaps.size === 0) return
    const range = { namespace: this.#namespace, since: this.#startedAt, caughtUp: true }
    for await (const entry of follow(this.#log, range, signal, readMsMax)) {
      if (entry.caughtUp === true) return
      if (entry.verdict !== verdicts.applied || !erasesPartition((entry as StoredEntry).stored.head)) continue
      const gap = this.#gaps.get(partitionOf(entry as StoredEntry))
      if (gap !== undefined) throw raced(gap)
    }
  }
}

const partitionOf = ({ stored: { head } }: StoredEntry): string => (head.key === undefined ? '' : toHex(head.key))
const envelopeOf = (entry: StoredEntry): string =>
  `${partitionOf(entry)}/${toHex(entry.stored.head.envelope ?? emptyBytes)}`

function raced(what: string): CipherlogError {
  const message = `The export is not complete: an erasure during the export has taken ${what}, and also records that are exported already. An audit would refuse that gap, so repeat the export.`
  return new CipherlogError('ERR_EXPORT_INCOMPLETE', message)
}

/** Undefined if the record was erased after it was read. */
async function lineOf(log: LogContext, entry: StoredEntry): Promise<string | undefined> {
  disclosableOperation(entry.position, entry.stored.head)
  try {
    const messageKey = await messageKeyOf(log, entry)
    return recordLine({ ...entry, value: entry.value!, messageKey, ciphertext: entry.stored.bodies!.ciphertext! })
  } catch (error) {
    if (errorCode(error) === 'ERR_ERASED') return undefined
    throw error
  }
}

async function present(log: LogContext, whole: ExportContext): Promise<number> {
  for (let stamps = 1; ; stamps++) {
    const { now } = await stamp(log, whole)
    if (log.clock.now() - now < waitMsMax || stamps === stampsMax) return now
  }
}

/** Returns once a log has published a leaf with the log time `until` or a later one. */
async function cover(log: LogContext, whole: ExportContext, until: number): Promise<void> {
  if (!(await leafAt(log, log.view.generation, until)).isAhead) return
  if (whole.session === undefined) {
    // This client can add no leaf, but another one may hold the receipt of a later leaf that is not published yet.
    const publish = async (connection: Connection) => {
      const { proof } = await awaitPublished(connection, (await connection.status()).treeSize - 1)
      await log.view.accept(connection, proof.checkpoint)
    }
    await log.replicas.read(publish)
    if (!(await leafAt(log, log.view.generation, until)).isAhead) return
  }
  for (let stamps = 1; ; stamps++) {
    const { now } = await stamp(log, whole)
    if (now >= until) return
    if (until - now > waitMsMax || stamps === stampsMax) {
      const message = `The range has not ended yet: the log's time is ${new Date(now).toISOString()}. Export it later, or leave out its end to export up to the present.`
      throw new CipherlogError('ERR_EXPORT_RANGE', message, { details: { logTime: now } })
    }
    await sleep(log.clock, until - now)
  }
}

/**
 * Makes a log publish its present time, and returns that with its receipt. The time of a quiet log stands still, and the time of a
 * cosignature does not bind later leaves. Opening a session adds a leaf, and needs no grant.
 */
async function stamp(
  { view, replicas }: LogContext,
  { session, readMsMax }: ExportContext,
): Promise<{ now: number; receipt: Uint8Array }> {
  if (session === undefined) {
    const message = 'This export must make the log publish its time, which needs a client; connect with an identity.'
    throw new CipherlogError('ERR_IDENTITY_MISSING', message)
  }
  const { leaf } = await ClientSession.open({ ...session, view, replicas })
  const wanted = { index: leaf, waitMs: Math.min(readMsMax, waitMsMax) }
  const { record, receipt } = await replicas.read((connection) => fetchRecord(view, connection, wanted))
  return { now: logTimeOf(record), receipt }
}

function incomplete(what: string, why: string): CipherlogError {
  const message = `The export is not complete: this client cannot open ${what} (${why}). Use a client that has the keys and the grant read.`
  return new CipherlogError('ERR_EXPORT_INCOMPLETE', message)
}

function notReadable(entry: StoredEntry): CipherlogError {
  const { position, client, logTime, problem } = entry
  const why = problem === 'ERR_KEY_MISSING' ? 'its key is destroyed' : 'its writer is faulty'
  const message = `The export cannot show ${describeRecord(entry)}: ${why} (${problem}), so another client would not help. With skipUnreadable or --skip-unreadable, the file lists such records without their content. Or export the ranges before and after that millisecond.`
  return new CipherlogError('ERR_EXPORT_UNREADABLE', message, { details: { position, client, logTime, problem } })
}
