/**
 * The proposals of this replica that the core has not decided yet, each with its payload, its caller and its index in
 * the log. Proposals of one tick of the event loop go to the core, to the disk and to each peer together.
 */
import { TransientMap, type TimedClock } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { Proposal } from '@cipherlog/raft'
import type { ChangeOutcome } from '../../replicator.ts'

interface Waiting {
  readonly payload: Uint8Array
  readonly carried: object | undefined
  readonly settle: (outcome: ChangeOutcome) => void
  index: number | undefined
}

export class OwnProposals {
  readonly #propose: (proposals: readonly Proposal[]) => void
  readonly #clock: TimedClock
  readonly #waiting = new TransientMap<number, Waiting>()
  /** Ids by the index that they were appended at, ascending. */
  readonly #idAt = new Map<number, number>()
  #gathered: Proposal[] = []
  #nextId = 1

  /** @param propose - hands proposals to the core. */
  constructor(propose: (proposals: readonly Proposal[]) => void, clock: TimedClock) {
    this.#propose = propose
    this.#clock = clock
  }

  /** @returns the id with which the core reports the outcome. */
  add(payload: Uint8Array, settle: (outcome: ChangeOutcome) => void, carried?: object): number {
    const id = this.#nextId++
    this.#waiting.set(id, { payload, carried, settle, index: undefined })
    return id
  }

  /** Adds a proposal. It goes to the core at the end of this tick of the event loop. */
  gather(kind: number, payload: Uint8Array, settle: (outcome: ChangeOutcome) => void, carried?: object): void {
    const proposalId = this.add(payload, settle, carried)
    this.#gathered.push({ proposalId, kind, bytes: payload.length, digest: sha256(payload) })
    if (this.#gathered.length > 1) return
    this.#clock.after(0, () => {
      const proposals = this.#gathered
      this.#gathered = []
      if (proposals.length > 0) this.#propose(proposals)
    })
  }

  payloadOf(id: number): Uint8Array {
    return this.#waiting.get(id)!.payload
  }

  carriedWith(id: number): object | undefined {
    return this.#waiting.get(id)!.carried
  }

  appended(id: number, index: number): void {
    this.#waiting.get(id)!.index = index
    this.#idAt.set(index, id)
  }

  /** The log is committed up to `index`. */
  committedUpTo(index: number): void {
    for (const [at, id] of this.#idAt) {
      if (at > index) return
      this.#idAt.delete(at)
      this.settle(id, { outcome: 'committed', index: at })
    }
  }

  /** An entry of another leader has replaced it, or may still do so. */
  lost(id: number): void {
    const index = this.#waiting.get(id)?.index
    if (index !== undefined && this.#idAt.get(index) === id) this.#idAt.delete(index)
    this.settle(id, { outcome: 'unknown' })
  }

  settle(id: number, outcome: ChangeOutcome): void {
    this.#waiting.take(id)?.settle(outcome)
  }

  /** Settles all waiting proposals with an unknown outcome. */
  abortAll(): void {
    for (const [id] of this.#waiting.entries()) this.settle(id, { outcome: 'unknown' })
    this.#gathered = []
    this.#idAt.clear()
  }
}
