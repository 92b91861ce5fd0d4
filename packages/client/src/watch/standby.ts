/**
 * Lets a consumer wait until its name is free. It knocks by writing the stored offset again with a mark, and a living owner
 * answers by replacing that value. So a consumer without a standby writes nothing while it is idle.
 *
 * Invariant: a standby takes the name as any other process does, on top of the value that it has read. A wrong guess that the
 * owner is dead therefore repeats no more entries than a second start.
 */
import { errorCode, sleep } from '@cipherlog/core'
import type { Read } from '../read/reader.ts'
import { retryUntilAborted } from '../transport/read-retries.ts'
import type { Kv } from '../values/kv.ts'
import { subjectAndExpiryAfter } from '../write/update-options.ts'
import {
  ConsumerOffset,
  listeningMs,
  readSuccessor,
  startOf,
  type StoredOffset,
  type TakeOptions,
} from './consumer-offset.ts'
import type { LogContext } from './log-entry.ts'
import { requireNamespace, type WatchOptions } from './watch.ts'

const pollMs = 500
/** Reads are counted instead of time, so that an outage of the cluster does not look like the owner's death. */
const [quietReadsMax, unansweredReadsMax] = [4000 / pollMs, (3 * listeningMs) / pollMs]

/** @returns undefined if `signal` aborts first. */
export function takeWhenFree(
  context: LogContext,
  offsets: Kv<StoredOffset>,
  name: string,
  { options, signal, firstStart }: TakeOptions & { readonly options: WatchOptions },
): Promise<ConsumerOffset | undefined> {
  const { namespace, waitForNamespace } = options
  return retryUntilAborted(context.replicas, Infinity, signal, async () => {
    // A misspelt name must not wait for the takeover to show.
    if (namespace !== undefined && waitForNamespace !== true) await requireNamespace(context.view, namespace)
    const whenFree = () => untilFree(context, offsets, name, signal)
    return ConsumerOffset.take(context, offsets, name, { signal, firstStart, whenFree })
  })
}

async function untilFree(
  context: LogContext,
  offsets: Kv<StoredOffset>,
  name: string,
  signal: AbortSignal,
): Promise<Read<StoredOffset> | undefined> {
  let position: string | undefined
  let hasKnocked = false
  for (let reads = 0; ; reads++) {
    const stored = await offsets.get(name, { signal })
    const { process, knocked, ended } = stored?.value ?? {}
    if (stored === undefined || process === undefined || ended === true) return stored
    if (stored.position !== position) [position, reads] = [stored.position, 0]
    if (knocked === true && reads >= unansweredReadsMax) return stored
    // The first knock also tells a busy owner that somebody waits for its end.
    if (knocked !== true && (!hasKnocked || reads >= quietReadsMax)) {
      const value = { ...startOf(context, stored), process, knocked: true } as const
      try {
        await offsets.put(name, value, { signal, ...subjectAndExpiryAfter(stored), ifPosition: position })
        hasKnocked = true
      } catch (error) {
        // The next read shows what has happened.
        if (errorCode(error) === 'ERR_REJECTED_CHANGED') await readSuccessor(offsets, name, stored, signal)
        else if (errorCode(error) !== 'ERR_OUTCOME_UNKNOWN') throw error
      }
    }
    await sleep(context.clock, pollMs)
  }
}
