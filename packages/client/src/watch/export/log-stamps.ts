/** Makes a log publish its time, which closes the range of an export and dates its file. */
import { CipherlogError, sleep } from '@cipherlog/core'
import type { Keyring } from '../../keys/keyring.ts'
import type { Connection } from '../../transport/connection.ts'
import { awaitPublished, fetchRecord, logTimeOf } from '../../trust/stored-command.ts'
import { ClientSession, type SessionOptions } from '../../write/session.ts'
import type { LogContext } from '../log-entry.ts'
import { leafAt } from '../log-time.ts'
import type { Reading, Step } from '../reading.ts'
import { followWith } from '../watch.ts'

export interface ExportContext {
  readonly log: LogContext
  readonly keyring: Keyring
  /** Undefined if the client reads anonymously. */
  readonly session: SessionOptions | undefined
  readonly readMsMax: number
}

export interface Stamp {
  readonly now: number
  readonly origin: string
  readonly receipt: Uint8Array
}

/** A range that ends this soon is awaited, because the caller's clock may be a little ahead of log time. */
export const waitMsMax = 5_000
/** A new leader repeats the last log time until a quorum has answered. */
const stampsMax = 4

export async function present(log: LogContext, whole: ExportContext): Promise<number> {
  for (let stamps = 1; ; stamps++) {
    const { now } = await stamp(log, whole)
    if (log.clock.now() - now < waitMsMax || stamps === stampsMax) return now
  }
}

/** Returns once a log has published a leaf with the log time `until` or a later one. */
export async function cover(log: LogContext, whole: ExportContext, until: number): Promise<void> {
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
export async function stamp({ view, replicas }: LogContext, { session, readMsMax }: ExportContext): Promise<Stamp> {
  if (session === undefined) {
    const message = 'This export must make the log publish its time, which needs a client; connect with an identity.'
    throw new CipherlogError('ERR_IDENTITY_MISSING', message)
  }
  const { leaf } = await ClientSession.open({ ...session, view, replicas })
  const wanted = { index: leaf, waitMs: Math.min(readMsMax, waitMsMax) }
  const { record, receipt, checkpoint } = await replicas.read((connection) => fetchRecord(view, connection, wanted))
  return { now: logTimeOf(record), origin: checkpoint.origin, receipt }
}

/**
 * Yields the steps of a range whose end each log has passed. The stream ends at a leaf of that time, and not where a replica says
 * that the log ends. It throws if it is stopped, so that a part cannot pass for the whole.
 */
export async function* untilTime<S extends Step>(
  log: LogContext,
  reading: Reading<S>,
  range: { readonly after?: string | undefined; readonly since?: number; readonly until: number },
  signal: AbortSignal,
): AsyncGenerator<S> {
  yield* followWith(log, reading, range, signal, log.replicas.readMsMax) as AsyncGenerator<S>
  log.replicas.connection()
  signal.throwIfAborted()
}
