/**
 * Makes exports with proofs (docs/reference/protocol.md "Exports with proofs").
 *
 * Invariant: before the first line, each log that serves the export has published a leaf from the end of the range or later.
 * Log time never decreases, so no later append can fall into the range.
 */
import { CipherlogError, errorCode, sleep, toHex, utf8 } from '@cipherlog/core'
import { appendOperation, verdicts } from '@cipherlog/format'
import { hasRule, routingKeyOf } from '@cipherlog/registry'
import type { NameScope } from '../keys/names.ts'
import { disclosableOperation, notDisclosable } from '../verify/disclosure.ts'
import { headerLine, recordLine, Trailer } from '../verify/export-lines.ts'
import { findNamespace } from '../verify/namespaces.ts'
import { logTimeOf, proofIn, proveLeaf } from '../verify/stored-command.ts'
import { ClientSession, type SessionOptions } from '../write/session.ts'
import { mayRead } from './disclose.ts'
import { contextsFor, type LogContext, type StoredEntry } from './log-entry.ts'
import { leafAt, millisecondsOf, type Moment } from './log-time.ts'
import { follow } from './watch.ts'

export interface ExportContext {
  readonly log: LogContext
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
  range: { readonly since?: Moment | undefined; readonly until?: Moment | undefined },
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
  yield added(headerLine({ namespace, partitionId: selection && toHex(selection.partition), since, until }))
  const self = whole.session?.identity.client
  const hadGrant = await mayRead(view, self, namespace)
  let [records, leftOut, withheld] = [0, 0, false]
  for await (const entry of follow(log, { namespace, since, until }, signal, whole.readMsMax)) {
    if (entry.caughtUp === true || entry.op !== appendOperation) continue
    if (entry.verdict !== verdicts.applied) continue
    // A replica does not say why it withholds a body. From a client that may read, it withholds only what is gone.
    const isWithheld = entry.problem === 'ERR_POLICY_READ' && hadGrant
    withheld ||= isWithheld
    const line = isWithheld ? undefined : await lineOf(log, entry as StoredEntry)
    if (line === undefined) leftOut++
    else {
      records++
      yield added(line)
    }
  }
  // An iteration that was stopped ends as if there were no more.
  replicas.connection()
  signal.throwIfAborted()
  if (withheld && !(await mayRead(view, self, namespace))) throw incomplete('some records', 'its grant has ended')
  // The auditor needs a checkpoint that covers the erasures, and the time at which retention has dropped a record.
  if (leftOut > 0) await inEachLog((each) => stamp(each, whole))
  yield trailer.line(records, leftOut)
}

/** Undefined if the record was erased, or dropped after its retention. */
async function lineOf({ view, reader }: LogContext, entry: StoredEntry): Promise<string | undefined> {
  const { position, client, problem, stored } = entry
  if (problem === 'ERR_ERASED') return undefined
  if (problem !== undefined) throw incomplete(`the record at ${position}`, problem)
  const { head } = stored
  disclosableOperation(position, head)
  const ciphertext = stored.bodies!.ciphertext!
  try {
    const messageKey = await view.logs.reading(
      () => routingKeyOf(head.namespace, head.key),
      (log) => reader.of(log).messageKey(client, head, ciphertext),
    )
    return recordLine({ ...entry, value: entry.value!, messageKey, ciphertext })
  } catch (error) {
    if (errorCode(error) === 'ERR_ERASED') return undefined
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
  return replicas.read(async (connection) => {
    const { leafRecord: record, tlogProof } = proofIn(await connection.receipt(leaf, Math.min(readMsMax, waitMsMax)))
    await proveLeaf(view, connection, { index: leaf, record, tlogProof })
    return logTimeOf(record)
  })
}

function incomplete(what: string, why: string): CipherlogError {
  const message = `The export is not complete: this client cannot open ${what} (${why}). Use a client that has the keys and the grant read.`
  return new CipherlogError('ERR_EXPORT_INCOMPLETE', message)
}
