/**
 * Decides whether the node that joins a group is still getting closer. It advances by fetching a snapshot, and then by
 * lacking fewer entries than ever before.
 *
 * Invariant: both can happen only a bounded number of times, so every move ends, even if the node lies.
 */
import type { PeerFetch } from '../snapshots/peer-fetches.ts'

/** After this time without progress the group refuses the order, and another node can be chosen. */
const stallMsMax = 10 * 60_000
/** A new node that is unreachable for this long is down, and the open order would block the repair of the group. */
const unreachableMsMax = 30_000
/** The slowest rate at which a node checks and installs a snapshot. The leader sees nothing of that work. */
const installBytesPerMs = 1000
/** A node that needs more snapshots than this, and more than `stallMsMax`, is slower than the writers of the group. */
const startsMax = 3

export type MoveFailure = 'unreachable' | 'stalled' | 'outrun'

/** The leader's present view of the joining node. */
export interface Joiner {
  readonly isConnected: boolean
  readonly fetch: PeerFetch | undefined
  readonly lackingEntries: number
}

export class MoveProgress {
  readonly startedAt: number
  #reachedAt: number
  #deadline: number
  #fetch: PeerFetch | undefined
  #leastLacking: number | undefined

  constructor(now: number) {
    this.startedAt = this.#reachedAt = now
    this.#deadline = now + stallMsMax
  }

  get fetch(): PeerFetch | undefined {
    return this.#fetch
  }

  /** The fewest entries that the node has lacked since it last fetched a chunk. */
  get lackingEntries(): number {
    return this.#leastLacking ?? 0
  }

  /** @returns the reason to give up the move, if there is one. */
  observe(now: number, { isConnected, fetch, lackingEntries }: Joiner): MoveFailure | undefined {
    if (isConnected) this.#reachedAt = now
    this.#leastLacking ??= lackingEntries
    if (fetch !== this.#fetch || lackingEntries < this.#leastLacking) {
      const installMs = fetch !== this.#fetch && fetch?.isNearEnd === true ? fetch.totalBytes / installBytesPerMs : 0
      this.#deadline = now + stallMsMax + installMs
      this.#fetch = fetch
      this.#leastLacking = lackingEntries
    }
    if (now - this.#reachedAt > unreachableMsMax) return 'unreachable'
    if ((fetch?.starts ?? 0) > startsMax && now - this.startedAt > stallMsMax) return 'outrun'
    return now > this.#deadline ? 'stalled' : undefined
  }
}
