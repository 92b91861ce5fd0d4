/**
 * Monitors whether the replicas keep up with the log. The leader knows how much of it each other member has stored, and
 * each replica knows how much it has applied.
 */
import type { NodeStatus } from '../../node-api.ts'
import { replicaName, type Problem } from '../../problem.ts'

const lookMs = 2_000
/** A replica is behind if it lacks entries that were committed this long ago. */
const lateMs = 60_000
/** With more entries than this to apply, a replica reports at once that it is not ready. */
const unappliedMax = 10_000

export interface LagMonitorOptions {
  readonly status: () => Pick<NodeStatus, 'peerId' | 'commitIndex' | 'appliedIndex' | 'paused' | 'peers'>
  readonly monotonic: () => number
}

export class LagMonitor {
  readonly #options: LagMonitorOptions
  /** Samples of the commit index, the oldest first. Only the first one can be older than {@link lateMs}. */
  #commits: readonly { readonly at: number; readonly index: number }[] = []
  #found: readonly Problem[] = []

  constructor(options: LagMonitorOptions) {
    this.#options = options
  }

  tick(): void {
    const now = this.#options.monotonic()
    if (now - (this.#commits.at(-1)?.at ?? -Infinity) < lookMs) return
    const status = this.#options.status()
    const late = this.#commits.findLastIndex(({ at }) => now - at >= lateMs)
    const index = late === -1 ? 0 : this.#commits[late]!.index
    this.#commits = [...this.#commits.slice(Math.max(0, late)), { at: now, index: status.commitIndex }]
    this.#found = [...ownLag(status, index), ...lagOfOthers(status, index)]
  }

  problems(): readonly Problem[] {
    return this.#found
  }
}

function ownLag(
  { peerId, commitIndex, appliedIndex, paused }: ReturnType<LagMonitorOptions['status']>,
  lateIndex: number,
): Problem[] {
  const unapplied = commitIndex - appliedIndex
  const isUnready = unapplied > unappliedMax
  if (paused !== undefined || (appliedIndex >= lateIndex && !isUnready)) return []
  return [
    {
      code: 'applying-behind',
      severity: 'warning',
      subject: `replica ${peerId}`,
      says: `this replica has yet to apply ${unapplied} committed entries`,
      action: 'wait if it has just started; otherwise look at its processor and its disk',
      isUnready,
    },
  ]
}

/** Replicas that do not answer at all are reported by another check. */
function lagOfOthers({ peerId: self, commitIndex, peers }: ReturnType<LagMonitorOptions['status']>, lateIndex: number) {
  return peers.flatMap(({ peerId, apiAddress, connected, learner, matchIndex }): Problem[] => {
    if (peerId === self || !connected || matchIndex === undefined || matchIndex >= lateIndex) return []
    return [
      {
        code: 'follower-behind',
        // A new replica begins as a learner, and has to catch up.
        severity: learner ? 'info' : 'warning',
        subject: `replica ${peerId}`,
        says: `${replicaName(peerId, apiAddress)} is more than a minute behind: it lacks ${commitIndex - matchIndex} committed entries`,
        action: 'look at its disk, its processor, and the network to it',
      },
    ]
  })
}
