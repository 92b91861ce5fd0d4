/** Runs a consumer. A turn lasts from taking the name to losing it, and only a standby has more than one. */
import { errorCode, PolicyError } from '@cipherlog/core'
import { isTransient, retryTransient, retryUntilAborted } from '../transport/read-retries.ts'
import { entriesAfter, type Consumer } from './consumer-entries.ts'
import { ConsumerOffset } from './consumer-offset.ts'
import { erased, type StoredEntry, type WatchEntry } from './log-entry.ts'
import { lost } from './proven/accepted-losses.ts'
import { LostCursorError } from './restored-cursor.ts'
import { Standby } from './standby.ts'
import { opensForNobody, unopened } from './unreadable.ts'

/** The receiver advances the offset, because it alone knows whether the application has finished the entry. */
export interface Delivery {
  readonly entry: WatchEntry
  readonly offset: ConsumerOffset
}

/** @param running - has the offset of a turn until its end is stored. */
export async function* takeTurns(
  consumer: Consumer,
  running: Set<ConsumerOffset>,
  { left, closing }: { readonly left: AbortSignal; readonly closing: AbortSignal },
): AsyncGenerator<Delivery> {
  const { context, options } = consumer
  const signal = AbortSignal.any([left, closing])
  const standby = options.standby === true ? new Standby(consumer, signal) : undefined
  const take = () => ConsumerOffset.take(consumer, left)
  do {
    // Like the reading that follows, this waits for the cluster as long as the caller does.
    const offset = await (standby?.take() ??
      retryTransient(context.replicas, { timeoutMs: Infinity, signal: left }, take))
    if (offset === undefined) return
    running.add(offset)
    let handlerMsMax = 0
    try {
      try {
        for await (const entry of entriesOfTurn(consumer, offset, signal)) {
          const givenAt = context.clock.monotonic()
          yield { entry, offset }
          handlerMsMax = Math.max(handlerMsMax, context.clock.monotonic() - givenAt)
        }
        return
      } finally {
        await offset.end().finally(() => running.delete(offset))
      }
    } catch (error) {
      if (standby === undefined || errorCode(error) !== 'ERR_CONSUMER_TAKEN') throw error
      // Neither a slow handler that awaits nor a pause of an idle process has blocked the answers to knocks.
      standby.allowFor(Math.min(handlerMsMax, offset.silentMsMax))
    }
  } while (!signal.aborted)
}

async function* entriesOfTurn(
  consumer: Consumer,
  offset: ConsumerOffset,
  signal: AbortSignal,
): AsyncGenerator<WatchEntry> {
  const { context, name, options } = consumer
  const { start } = offset
  /** A write has a time limit, but a consumer waits through an outage. */
  const persistently = (save: () => Promise<void>): Promise<void> =>
    retryTransient(context.replicas, { timeoutMs: Infinity, signal }, save).catch((error: unknown) => {
      const isStopped = signal.aborted && (isTransient(error) || /^ERR_(ABORTED|CLOSED)$/.test(errorCode(error) ?? ''))
      if (!isStopped) throw error
    })
  // A standby waits again at once, because its successor may die before another entry comes.
  const ended = options.standby === true ? AbortSignal.any([signal, offset.lost]) : signal
  try {
    for await (const entry of entriesAfter(consumer, start, ended)) {
      if (entry.caughtUp === true) {
        // No entry up to here is for this consumer, so this part of the log need not be searched again.
        offset.advance(entry.position)
        continue
      }
      if (entry.problem !== undefined && options.skipUnreadable !== true) {
        const passes = await retryUntilAborted(context.replicas, Infinity, signal, () =>
          mayPass(consumer, entry as StoredEntry),
        )
        if (passes === undefined) return
        const advice = ' To continue without such values, pass skipUnreadable: true (--skip-unreadable).'
        if (!passes) throw unopened(`The consumer ${name} stops`, entry, entry.problem, advice)
        Reflect.deleteProperty(entry, 'stored')
      }
      await persistently(() => offset.confirm())
      if (signal.aborted) return
      yield entry
    }
    if (signal.aborted || context.replicas.closed.aborted) return
    ended.throwIfAborted()
    if (!offset.lost.aborted) await persistently(() => offset.flush())
  } catch (error) {
    // No option overrides a stored offset, so every later start would fail in the same way.
    if (!(error instanceof LostCursorError) || offset.start.after !== start.after) throw error
    const { code, details } = error
    offset.advance(details['goOnAfter'] as string)
    const message = `A restore has removed entries that consumer ${name} had passed. Its offset is now the last entry that was kept; start it again to continue there.`
    throw new PolicyError(code, message, { cause: error, details })
  }
}

/** Whether a consumer may go past an entry with a problem: no key or grant would open it, or it is not meant for this client. */
async function mayPass({ context, keyring, options }: Consumer, entry: StoredEntry): Promise<boolean> {
  const { namespace, problem } = entry
  if (problem === erased || problem === lost) return true
  if (options.namespace === undefined) {
    const { view, self, clock } = context
    const hasGrant =
      self !== undefined && view.current.registry.grantFor(self, namespace, 'read', clock.now()) !== undefined
    if (!hasGrant) return true
  }
  return opensForNobody(context, keyring, entry)
}
