/**
 * Keeps a replica unready after its start until it has what the others committed meanwhile. A rollout stops the next node as soon as
 * this one is ready, and writes would then wait for this one. Its own commit index shows nothing, since it follows its own log.
 */
import { CipherlogError } from '@cipherlog/core'
import type { Problem } from '../../problem.ts'

/** A replica that needs longer to reach the leader's commit index has fallen behind again meanwhile. */
const nearMsMax = 2_000

export interface CatchUpOptions {
  readonly selfId: string
  /** Whether another replica leads; undefined if none does. */
  readonly isFollowing: () => boolean | undefined
  /** Resolves once this replica has applied every entry that was committed before the call. */
  readonly caughtUp: () => Promise<void>
  readonly monotonic: () => number
  readonly onFatal: (error: unknown) => void
}

export class CatchUp {
  readonly #options: CatchUpOptions
  #phase: 'behind' | 'waiting' | 'done' = 'behind'

  constructor(options: CatchUpOptions) {
    this.#options = options
  }

  tick(): void {
    if (this.#phase !== 'behind') return
    const { isFollowing, caughtUp, monotonic, onFatal } = this.#options
    if (isFollowing() === false) this.#phase = 'done'
    if (isFollowing() !== true) return
    const start = monotonic()
    this.#phase = 'waiting'
    caughtUp().then(
      () => (this.#phase = monotonic() - start <= nearMsMax ? 'done' : 'behind'),
      // The leader has changed, or a snapshot is being installed.
      (error: unknown) => (error instanceof CipherlogError ? (this.#phase = 'behind') : onFatal(error)),
    )
  }

  problems(): readonly Problem[] {
    const { selfId, isFollowing } = this.#options
    if (this.#phase === 'done' || isFollowing() !== true) return []
    return [catchingUp(selfId, 'has started, and is catching up with its leader')]
  }
}

export function catchingUp(selfId: string, activity: string): Problem {
  const says = `this replica ${activity}`
  return { code: 'catching-up', severity: 'info', subject: `replica ${selfId}`, says, isUnready: true }
}
