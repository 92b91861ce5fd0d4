/** Asks the other nodes for the time, and gives their answers to the {@link ClusterTime}. */
import type { Clock } from '@cipherlog/core'
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import type { Configuration } from '../replicator.ts'
import type { ClusterTime } from './cluster-time.ts'
import { otherMembers } from './membership/members.ts'

const askEveryMs = 5_000
/** A smaller change of this host's clock can wait for the next round of questions. */
const stepMsMin = 1_000
/** A slower answer says too little about the clock. */
const roundTripMsMax = 4_000

export type ClockHeader = Extract<PeerHeader, { readonly type: 'clockQuestion' | 'clockAnswer' }>

export interface ClockQuestionsOptions {
  /** Peer id in hex. */
  readonly selfId: string
  /** The members of the root log. */
  readonly configuration: () => Configuration
  readonly connected: (peerId: string) => boolean
  readonly clock: Clock
  readonly time: ClusterTime
  readonly send: (to: string, header: ClockHeader) => void
}

export class ClockQuestions {
  readonly #options: ClockQuestionsOptions
  readonly #report: () => void
  /** The peers that have answered since they connected. */
  readonly #answered = new Set<string>()
  /** The peers that get one more question when they ask. */
  readonly #greeted = new Set<string>()
  /** The last round of questions, and the offset of the wall clock from the monotonic one at that time. */
  #last = { at: -Infinity, epochMs: 0 }

  /** @param report - called when the offsets of the clocks may have changed. */
  constructor(options: ClockQuestionsOptions, report: () => void = () => {}) {
    this.#options = options
    this.#report = report
    options.time.setVoters(options.selfId, options.configuration().voters)
  }

  /** Call this often. It asks the others every few seconds, and at once if this host's clock was set or has slept. */
  tick(): void {
    const { clock, connected, time, selfId, configuration } = this.#options
    time.setVoters(selfId, configuration().voters)
    const now = clock.monotonic()
    const epochMs = clock.now() - now
    if (now - this.#last.at < askEveryMs && Math.abs(epochMs - this.#last.epochMs) < stepMsMin) return
    this.#last = { at: now, epochMs }
    for (const peerId of otherMembers(configuration(), selfId)) if (connected(peerId)) this.#ask(peerId)
    this.#report()
  }

  /** Asks a peer that has just connected, so that its clock is known before it helps to answer a read. */
  greet(peerId: string): void {
    this.#answered.delete(peerId)
    this.#greeted.add(peerId)
    this.#ask(peerId)
  }

  /** The answer repeats the sequence number, which is the monotonic time of the question. */
  #ask(peerId: string): void {
    const { clock, send } = this.#options
    send(peerId, { type: 'clockQuestion', sequence: Math.floor(clock.monotonic()) })
  }

  receive(from: string, header: ClockHeader): void {
    const { clock, time, send } = this.#options
    if (header.type === 'clockQuestion') {
      send(from, { type: 'clockAnswer', sequence: header.sequence, clockMs: clock.now() })
      // Each direction has its own connection. The first answer was lost if the peer has connected only now.
      if (this.#greeted.delete(from) && !this.#answered.has(from)) this.#ask(from)
      return
    }
    const roundTripMs = clock.monotonic() - header.sequence
    if (roundTripMs < 0 || roundTripMs > roundTripMsMax) return
    time.record(from, header.clockMs + roundTripMs / 2, !this.#answered.has(from), roundTripMs / 2)
    this.#answered.add(from)
    this.#report()
  }
}
