/**
 * Says which groups follow a key event. Key events stand in the root log, and each group takes them over by a leaf of its
 * own. So the end of a client holds in one group a moment later than in another.
 */
import { errorCode, sleep, toHex, type TimedClock } from '@cipherlog/core'
import { withDeadline, type CallOptions } from '../model/deadline.ts'
import { type LogView } from './log-view.ts'
import { type OpenLog } from './logs.ts'
import { newestBatchRecord } from './stored-command.ts'

/** Time for a group to follow. It takes one about a second. */
const syncMsMax = 10_000

export interface FollowingGroup {
  /** 32 hex digits. */
  readonly group: string
  /**
   * True: a quorum of its members has signed that the event is in force there. False: nobody has shown that in time, so too
   * few of them may run, or they do not reach the root log.
   */
  readonly follows: boolean
}

/**
 * The groups that serve data, each as soon as it follows a key event. Those that do not come last. A cluster with one log
 * has none: there an event is in force when it is applied.
 * @param options.timeoutMs - time for all of them; default 10 s.
 * @param options.namespace - only groups that serve names of it.
 */
export async function* groupsSynced(
  { clock, view }: { readonly clock: TimedClock; readonly view: LogView },
  { number }: { readonly number: number },
  { timeoutMs = syncMsMax, signal, namespace }: CallOptions & { readonly namespace?: string } = {},
): AsyncGenerator<FollowingGroup> {
  if (!view.logs.areMany) return
  const end = clock.monotonic() + timeoutMs
  const known = new Set<string>()
  const awaited = new Map<string, Promise<FollowingGroup & { readonly hasEnded: boolean }>>()
  const wait = async (log: OpenLog, group: string) => {
    const limits = { timeoutMs: Math.max(1, end - clock.monotonic()), signal }
    try {
      return {
        group,
        ...(await withDeadline(clock, limits, (left) => untilSynced(log, number, clock, left!.signal))),
      }
    } catch (error) {
      if (errorCode(error) === undefined || signal?.aborted === true) throw error
      return { group, follows: false, hasEnded: false }
    }
  }
  for (;;) {
    for (const serving of await view.logs.newestOf(namespace)) {
      const group = toHex(serving.view.group)
      if (!known.has(group)) awaited.set(group, wait(serving, group))
      known.add(group)
    }
    if (awaited.size === 0) return
    const { hasEnded, ...answer } = await Promise.race(awaited.values())
    awaited.delete(answer.group)
    // The groups that go on from it are asked in its place.
    if (!hasEnded) yield answer
  }
}

async function untilSynced({ view, replicas }: OpenLog, number: number, clock: TimedClock, signal: AbortSignal) {
  for (let attempt = 0; ; attempt++) {
    const known = await replicas.read(async (connection, address) => {
      const { registryHead } = await newestBatchRecord(connection, view)
      // This replica may lag.
      if (registryHead.number < number) replicas.next(address)
      return registryHead.number
    })
    if (known >= number) return { follows: true, hasEnded: false }
    if (await view.logs.hasEnded(view)) return { follows: false, hasEnded: true }
    signal.throwIfAborted()
    await sleep(clock, replicas.backoff(attempt))
  }
}
