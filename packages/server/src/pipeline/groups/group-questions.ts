/**
 * Asks other nodes what they have of a group. A node asks when it lacks leaves of a log, when it may have been removed
 * from a group, and before it deletes files that others may need.
 */
import { toHex, type Clock } from '@cipherlog/core'
import type { PeerHeader } from '@cipherlog/format/peer-frame'

/** Time until a question is asked again. */
const askMs = 1_000

export type GroupQuestion = Extract<PeerHeader, { readonly type: 'groupQuestion' }>
export type GroupAnswer = Extract<PeerHeader, { readonly type: 'groupAnswer' }>

export interface GroupQuestionsOptions {
  readonly connected: (peerId: string) => boolean
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: GroupQuestion) => boolean
  readonly clock: Pick<Clock, 'monotonic'>
}

export class GroupQuestions {
  readonly #options: GroupQuestionsOptions
  /** The questions so far, by the id of the group in hex. */
  readonly #asked = new Map<string, { at: number; readonly answers: Map<string, GroupAnswer> }>()

  constructor(options: GroupQuestionsOptions) {
    this.#options = options
  }

  /** Asks the peers that are connected, unless they were asked recently. @returns the newest answers, by peer id. */
  ask(group: Uint8Array, peers: readonly string[]): ReadonlyMap<string, GroupAnswer> {
    const { connected, send, clock } = this.#options
    const name = toHex(group)
    const asked = this.#asked.get(name) ?? { at: -Infinity, answers: new Map<string, GroupAnswer>() }
    this.#asked.set(name, asked)
    if (clock.monotonic() - asked.at < askMs) return asked.answers
    asked.at = clock.monotonic()
    for (const peer of peers) if (connected(peer)) send(peer, { type: 'groupQuestion', group })
    return asked.answers
  }

  /** The answers so far, by peer id. */
  answers(group: Uint8Array): ReadonlyMap<string, GroupAnswer> {
    return this.#asked.get(toHex(group))?.answers ?? new Map()
  }

  /** An answer to a question that was not asked is dropped. */
  receive(from: string, answer: GroupAnswer): void {
    this.#asked.get(toHex(answer.group))?.answers.set(from, answer)
  }
}
