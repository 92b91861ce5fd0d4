/** The clock of a node on a real host. */
import { uptime } from 'node:os'
import { systemClock, timed, type Clock, type TimedClock } from '@cipherlog/core'
import { ClusterTime } from '../pipeline/cluster-time.ts'
import { steadyTimeOf, type SteadyClock } from '../pipeline/steady-clock.ts'

const steadyTimeOnHost = (clock: Clock): (() => number) => steadyTimeOf(clock, () => uptime() * 1000)

/** The clock of this host, or the given one, with the time of the cluster. */
export function nodeClock(given: Clock | undefined): TimedClock & { readonly cluster: ClusterTime } {
  const clock = given === undefined ? hostClock() : timed(given)
  return { ...clock, cluster: new ClusterTime(clock, given === undefined ? steadyTimeOnHost : undefined) }
}

/**
 * Timers without a delay run together, with no other work between them. The proposals of all groups therefore share one
 * write to the log and one to each peer.
 */
export function hostClock(): TimedClock & SteadyClock {
  let waiting: Set<{ readonly run: () => void }> | undefined
  const runWaiting = (): void => {
    const due = waiting!
    waiting = undefined
    for (const { run } of due) run()
  }
  return {
    ...systemClock,
    steadyNow: steadyTimeOnHost(systemClock),
    after(ms, run) {
      if (ms > 0) return systemClock.after(ms, run)
      if (waiting === undefined) systemClock.after(0, runWaiting)
      const timers = (waiting ??= new Set())
      const timer = { run }
      timers.add(timer)
      return () => void timers.delete(timer)
    },
  }
}
