/**
 * Proposals that wait for their answer, by the SHA-256 of the signed bytes. A retry of the same bytes joins the first
 * call, and all of them are settled when the entry is applied.
 *
 * The log may contain several copies of the same bytes. The first copy that takes effect decides the outcome. A refusal
 * is not final, since a later copy may still take effect. It therefore counts only for the copy that was proposed here.
 */
import { ProposalOutcomeUnknownError, toHex, TransientMap, type CipherlogError, type TimedClock } from '@cipherlog/core'
import type { StoredAnswer } from '@cipherlog/machine'

/** The result of applying an entry. */
export type ApplyOutcome =
  | { readonly outcome: 'applied' | 'duplicate'; readonly answer: StoredAnswer }
  | { readonly outcome: 'refused'; readonly error: CipherlogError }

interface Waiter {
  readonly resolve: (outcome: ApplyOutcome) => void
  readonly reject: (error: CipherlogError) => void
}

/** One copy on its way into the log, with all callers that wait for it. */
export interface PendingProposal {
  readonly name: string
  readonly waiters: Set<Waiter>
  /** Log index, once it is committed. */
  index: number | undefined
}

export class PendingProposals {
  readonly #clock: Pick<TimedClock, 'after'>
  readonly #pending = new TransientMap<string, PendingProposal>()
  #size = 0

  constructor(clock: Pick<TimedClock, 'after'>) {
    this.#clock = clock
  }

  /** The number of waiting callers. */
  get size(): number {
    return this.#size
  }

  /** Waits for a copy that is in progress; undefined if there is none. */
  join(digest: Uint8Array, waitMsMax: number): Promise<ApplyOutcome> | undefined {
    const pending = this.#pending.get(toHex(digest))
    return pending === undefined ? undefined : this.#wait(pending, waitMsMax)
  }

  /** Registers a copy that the caller will propose now. No other copy may be in progress. */
  start(
    digest: Uint8Array,
    waitMsMax: number,
  ): { readonly pending: PendingProposal; readonly answer: Promise<ApplyOutcome> } {
    const pending: PendingProposal = { name: toHex(digest), waiters: new Set(), index: undefined }
    this.#pending.set(pending.name, pending)
    return { pending, answer: this.#wait(pending, waitMsMax) }
  }

  /** @throws {@link ProposalOutcomeUnknownError} through the promise after `waitMsMax`. */
  #wait(pending: PendingProposal, waitMsMax: number): Promise<ApplyOutcome> {
    return new Promise((resolve, reject) => {
      const cancel = this.#clock.after(waitMsMax, () => {
        pending.waiters.delete(waiter)
        this.#size--
        if (pending.waiters.size === 0) this.#forget(pending)
        reject(new ProposalOutcomeUnknownError())
      })
      const done =
        <T>(settle: (value: T) => void) =>
        (value: T) => {
          cancel()
          this.#size--
          settle(value)
        }
      const waiter: Waiter = { resolve: done(resolve), reject: done(reject) }
      pending.waiters.add(waiter)
      this.#size++
    })
  }

  /** An entry with this content was applied, or refused, at `index`. */
  settle(digest: Uint8Array, index: number, outcome: ApplyOutcome): void {
    if (this.#pending.size === 0) return
    const pending = this.#pending.get(toHex(digest))
    if (pending === undefined || (outcome.outcome === 'refused' && pending.index !== index)) return
    this.#forget(pending)
    for (const waiter of pending.waiters) waiter.resolve(outcome)
  }

  /** This copy will not be applied, or its outcome is unknown. */
  fail(pending: PendingProposal, error: CipherlogError): void {
    if (this.#pending.get(pending.name) !== pending) return
    this.#forget(pending)
    for (const waiter of pending.waiters) waiter.reject(error)
  }

  failAll(error: CipherlogError): void {
    for (const [, pending] of this.#pending.entries()) this.fail(pending, error)
  }

  #forget(pending: PendingProposal): void {
    if (this.#pending.get(pending.name) === pending) this.#pending.take(pending.name)
  }
}
