/**
 * Reports which groups have synced a key event. Key events are stored in the root log, and each group syncs them with a
 * leaf of its own. So a revocation takes effect in one group a moment later than in another.
 */
import { errorCode, sleep, toHex, type TimedClock } from '@cipherlog/core'
import { withDeadline, type CallOptions } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import type { Directory } from './directory.ts'
import type { LogId, LogView } from './log-view.ts'
import type { OpenLog } from './logs.ts'
import { newestBatchRecord } from './stored-command.ts'

/** Time to wait for a group to sync. It usually takes about a second. */
const syncMsMax = 10_000
/** The directory grows with the groups, so all of them share one request for it in this time. */
const directoryMs = 1_000
const pauseMsMax = 2_000

export interface FollowingGroup {
  /** 32 hex digits. */
  readonly group: string
  /**
   * True if a quorum of the group's members has signed that the event is in effect there. False if no replica proved
   * that in time: too few members may be running, or they cannot reach the root log.
   */
  readonly follows: boolean
}

/**
 * Yields each group that serves data as soon as it has synced a key event. Groups that do not sync in time come last. A
 * cluster with one log yields nothing, because there an event takes effect when it is applied.
 * @param options.timeoutMs - the timeout for all groups together; default: 10 s.
 * @param options.namespace - restricts the result to groups that serve this namespace.
 */
export async function* groupsSynced(
  { clock, view }: { readonly clock: TimedClock; readonly view: LogView },
  { number }: { readonly number: number },
  { timeoutMs = syncMsMax, signal, namespace }: CallOptions & { readonly namespace?: string } = {},
): AsyncGenerator<FollowingGroup> {
  if (!view.logs.areMany) return
  const start = clock.monotonic()
  const end = start + timeoutMs
  // More groups take longer to sync. At a steady pace, the polls of all would grow with the square of their number.
  const pauseMs = (): number => Math.min(pauseMsMax, (clock.monotonic() - start) / 2, (end - clock.monotonic()) / 2)
  const known = new Set<string>()
  const awaited = new Map<string, Promise<FollowingGroup & { readonly hasEnded: boolean }>>()
  let shared: { readonly directory: Promise<Directory | undefined>; readonly until: number } | undefined
  const hasLogEnded = async (log: LogId): Promise<boolean> => {
    const now = clock.monotonic()
    if (shared === undefined || now >= shared.until)
      shared = { directory: view.logs.renew().catch(noResult), until: now + directoryMs + pauseMs() }
    return (await shared.directory)?.of(log)?.successors !== undefined
  }
  const wait = async (entry: LogId, group: string) => {
    const options = { timeoutMs: Math.max(1, end - clock.monotonic()), signal }
    try {
      return {
        group,
        ...(await withDeadline(clock, options, async (left) =>
          untilSynced(await view.logs.of(entry), number, hasLogEnded, pauseMs, left!.signal),
        )),
      }
    } catch (error) {
      if (errorCode(error) === undefined || signal?.aborted === true) throw error
      return { group, follows: false, hasEnded: false }
    }
  }
  const waitForNewGroups = async (): Promise<void> => {
    for (const serving of await view.logs.groupsOf(namespace)) {
      const group = toHex(serving.group)
      if (!known.has(group)) awaited.set(group, wait(serving, group))
      known.add(group)
    }
  }
  await waitForNewGroups()
  while (awaited.size > 0) {
    const { hasEnded, ...answer } = await Promise.race(awaited.values())
    awaited.delete(answer.group)
    if (!hasEnded) yield answer
    // The successors of an ended group are asked instead.
    if (hasEnded || awaited.size === 0) await waitForNewGroups()
  }
}

async function untilSynced(
  { view, replicas }: OpenLog,
  number: number,
  hasEnded: (log: LogId) => Promise<boolean>,
  pauseMs: () => number,
  signal: AbortSignal,
) {
  for (let attempt = 0; ; attempt++) {
    const known = await replicas.read(async (connection, address) => {
      const { registryHead } = await newestBatchRecord(connection, view)
      // This replica may lag.
      if (registryHead.number < number) replicas.next(address)
      return registryHead.number
    })
    if (known >= number) return { follows: true, hasEnded: false }
    if (await hasEnded(view)) return { follows: false, hasEnded: true }
    signal.throwIfAborted()
    await sleep(replicas.clock, Math.max(replicas.backoff(attempt), pauseMs()))
  }
}
