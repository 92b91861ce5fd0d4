/**
 * A follower tells its leader whether clients read or watch here. The leader reports commits at once to a follower with such clients,
 * and lets them wait for the next append or heartbeat otherwise (outbox.ts). Under a light load that saves a third of all messages.
 */
import type { Clock } from '@cipherlog/core'

/** A leader forgets a report after this time, so a lost one does little harm. */
export const demandMsMax = 10_000
/** A report is repeated after this time, and a client that has read counts as present for as long. */
const repeatMs = demandMsMax / 2

export class CommitDemand {
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #send: (leader: string, isAwaited: boolean) => void
  #reading = 0
  #readAt = -Infinity
  #told: { readonly leader: string; readonly isAwaited: boolean; readonly at: number } | undefined

  constructor(clock: Pick<Clock, 'monotonic'>, send: (leader: string, isAwaited: boolean) => void) {
    this.#clock = clock
    this.#send = send
  }

  /** A read begins, or a watch waits for its next leaf. Each call needs one of {@link readEnded}. */
  readBegan(): void {
    this.#reading++
    if (this.#told?.isAwaited === false) this.#tell(this.#told.leader, true)
  }

  readEnded(): void {
    this.#reading--
    this.#readAt = this.#clock.monotonic()
  }

  /** Entries have arrived. The report leaves before their acknowledgement, so an idle log needs none. */
  appended(leader: string): void {
    const [now, told] = [this.#clock.monotonic(), this.#told]
    const isAwaited = this.#reading > 0 || now < this.#readAt + repeatMs
    if (told?.leader !== leader || told.isAwaited !== isAwaited || now >= told.at + repeatMs)
      this.#tell(leader, isAwaited)
  }

  /** A report may have been lost with the connection, so the next append repeats it. */
  reconnected(peer: string): void {
    if (this.#told?.leader === peer) this.#told = { ...this.#told, at: -Infinity }
  }

  #tell(leader: string, isAwaited: boolean): void {
    this.#told = { leader, isAwaited, at: this.#clock.monotonic() }
    this.#send(leader, isAwaited)
  }
}
