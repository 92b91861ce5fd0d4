/**
 * Makes exports with proofs (docs/reference/protocol.md "Exports with proofs").
 *
 * Invariant: before the first line, each log that serves the export has published a leaf from the end of the range or later.
 * Log time never decreases, so no later append can fall into the range.
 */
import { CipherlogError, errorCode, sleep, toHex, utf8 } from '@cipherlog/core'
import { appendOperation, verdicts } from '@cipherlog/format'
import { hasRule, routingKeyOf } from '@cipherlog/registry'
import type { Keyring } from '../keys/keyring.ts'
import type { NameScope } from '../keys/names.ts'
import { disclosableOperation, notDisclosable } from '../verify/disclosure/verify-disclosure.ts'
import { headerLine, recordLine, Trailer, unreadableLine } from '../verify/export-lines.ts'
import { findNamespace } from '../verify/namespaces.ts'
import type { Connection } from '../transport/connection.ts'
import { awaitPublished, fetchRecord, logTimeOf } from '../verify/stored-command.ts'
import { ClientSession, type SessionOptions } from '../write/session.ts'
import { contextsFor, type LogContext, type StoredEntry } from './log-entry.ts'
import { leafAt, millisecondsOf, type Moment } from './log-time.ts'
import { describeRecord, hasEveryKey, isFaultOfWriter } from './unreadable.ts'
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

/** @param scope - without a partition, all partitions are exported. */
export async function* provenExport(
  whole: ExportContext,
  scope: NameScope,
  range: {
    readonly since?: Moment | undefined
    readonly until?: Moment | undefined
    readonly skipUnreadable?: boolean | undefined
  },
  signal: AbortSignal,
): AsyncGenerator<string> {
  const { namespace } = scope
  const { view, reader, replicas } = whole.log
  const since = Math.max(0, Math.ceil(millisecondsOf('since', range.since ?? 0)))
  const demanded = range.until === undefined ? undefined : Math.ceil(millisecondsOf('until', range.until))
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

  const trailer = new Trailer()
  const added = (line: string): string => {
    trailer.add(utf8(line))
    return line
  }
  const version = range.skipUnreadable === true ? 2 : 1
  yield added(headerLine({ version, namespace, partitionId: selection && toHex(selection.partition), since, until }))
  let [records, leftOut, unreadable] = [0, 0, 0]
  // An audit would blame the exporter for a record that one replica has left out.
  for await (const entry of follow(log, { namespace, since, until, proven: true }, signal, whole.readMsMax)) {
    if (entry.caughtUp === true || entry.op !== appendOperation) continue
    if (entry.verdict !== verdicts.applied) continue
    if (entry.problem === 'ERR_ERASED') {
      leftOut++
    } else if (entry.problem !== undefined) {
      const isOfAll = await opensForNobody(log, whole.keyring, entry as StoredEntry)
      if (!isOfAll) throw incomplete(describeRecord(entry), entry.problem)
      if (version === 1) throw notReadable(entry as StoredEntry)
      unreadable++
      yield added(unreadableLine(entry))
    } else {
      const line = await lineOf(log, entry as StoredEntry)
      if (line === undefined) leftOut++
      else {
        records++
        yield added(line)
      }
    }
  }
  // An iteration that was stopped ends as if there were no more.
  replicas.connection()
  signal.throwIfAborted()
  // The auditor needs a checkpoint that covers the erasures, and the time at which retention has dropped a record.
  if (leftOut > 0) await inEachLog((each) => stamp(each, whole))
  yield trailer.line(records, leftOut, version === 1 ? undefined : unreadable)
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

function messageKeyOf({ view, reader }: LogContext, { client, stored: { head, bodies } }: StoredEntry) {
  return view.logs.reading(
    () => routingKeyOf(head.namespace, head.key),
    (log) => reader.of(log).messageKey(client, head, bodies!.ciphertext!),
  )
}

/** No rewrap reaches a damaged envelope. Once its key version is destroyed, it looks as if only this keyring lacked the key. */
async function opensForNobody(log: LogContext, keyring: Keyring, entry: StoredEntry): Promise<boolean> {
  if (entry.problem !== 'ERR_KEY_MISSING') return isFaultOfWriter(entry.problem!)
  if (!(await hasEveryKey(keyring, log.view.current.registry, entry.stored.head))) return false
  try {
    await messageKeyOf(log, entry)
    // The envelope opens, so the missing key is the name key.
    return false
  } catch (error) {
    if (errorCode(error) === 'ERR_KEY_MISSING') return true
    throw error
  }
}

async function present(log: LogContext, whole: ExportContext): Promise<number> {
  for (let stamps = 1; ; stamps++) {
    const now = await stamp(log, whole)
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
    const now = await stamp(log, whole)
    if (now >= until) return
    if (until - now > waitMsMax || stamps === stampsMax) {
      const message = `The range has not ended yet: the log's time is ${new Date(now).toISOString()}. Export it later, or leave out its end to export up to the present.`
      throw new CipherlogError('ERR_EXPORT_RANGE', message, { details: { logTime: now } })
    }
    await sleep(log.clock, until - now)
  }
}

/**
 * Makes a log publish its present time, and returns that. The time of a quiet log stands still, and the time of a
 * cosignature does not bind later leaves. Opening a session adds a leaf, and needs no grant.
 */
async function stamp({ view, replicas }: LogContext, { session, readMsMax }: ExportContext): Promise<number> {
  if (session === undefined) {
    const message = 'This export must make the log publish its time, which needs a client; connect with an identity.'
    throw new CipherlogError('ERR_IDENTITY_MISSING', message)
  }
  const { leaf } = await ClientSession.open({ ...session, view, replicas })
  const wanted = { index: leaf, waitMs: Math.min(readMsMax, waitMsMax) }
  return logTimeOf((await replicas.read((connection) => fetchRecord(view, connection, wanted))).record)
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
