/** Verifies the checksums of a node's states in the background, one file at a time. A member fails if its state is damaged. */
import type { Clock } from '@cipherlog/core'
import type { GroupMember } from '../../pipeline/group-member.ts'

/** The pause before each pass lasts as long as reading this would, so that an idle node does not reread a small state constantly. */
const pauseBytes = 60 * 1024 * 1024
/** Small files cost system calls rather than bytes. */
const fileBytesMin = 64 * 1024

export interface StateScrubberOptions {
  readonly members: () => readonly Pick<GroupMember, 'state' | 'fail'>[]
  /** 0 turns scrubbing off. */
  readonly bytesPerSecond: number
  readonly clock: Pick<Clock, 'monotonic'>
}

export class StateScrubber {
  readonly #options: StateScrubberOptions
  readonly #steps = this.#passes()
  #working: Promise<void> | undefined
  #dueAt = -Infinity

  constructor(options: StateScrubberOptions) {
    this.#options = options
  }

  tick(): void {
    const { bytesPerSecond, clock } = this.#options
    if (bytesPerSecond === 0 || this.#working !== undefined || clock.monotonic() < this.#dueAt) return
    this.#working = this.#steps.next().then(({ value: bytes }) => {
      this.#dueAt = clock.monotonic() + (1000 * Math.max(bytes, fileBytesMin)) / bytesPerSecond
      this.#working = undefined
    })
  }

  /** Call it after the last tick. */
  async close(): Promise<void> {
    await this.#working
  }

  async *#passes(): AsyncGenerator<number, never> {
    for (;;) {
      yield pauseBytes
      for (const member of this.#options.members()) {
        try {
          yield* member.state.scrub?.() ?? []
        } catch (error) {
          member.fail(error)
        }
      }
    }
  }
}
