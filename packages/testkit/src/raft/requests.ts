/**
 * Proposals and reads of clients in a simulated Raft cluster. The answers are checked: a read includes every entry that
 * was committed when it was asked, and no committed proposal is reported as lost.
 */
import { invariant, writeU64 } from '@cipherlog/core'
import type { Proposal } from '@cipherlog/raft'
import type { RaftChecker } from './checker.ts'

export class ClientRequests {
  /** Every answered read: its context and index. */
  readonly readsReady = new Map<number, number>()
  readonly #checker: RaftChecker
  #lastProposal = 0
  readonly #proposalAt = new Map<number, { readonly index: number; readonly term: number }>()
  #lastRead = 0
  readonly #readFloor = new Map<number, number>()

  constructor(checker: RaftChecker) {
    this.#checker = checker
  }

  newProposal(): Pick<Proposal, 'proposalId' | 'digest'> {
    const proposalId = ++this.#lastProposal
    const digest = new Uint8Array(32)
    writeU64(digest, 0, proposalId)
    return { proposalId, digest }
  }

  appended(proposalId: number, { index, term }: { readonly index: number; readonly term: number }): void {
    this.#proposalAt.set(proposalId, { index, term })
  }

  /**
   * @param baseIndex - the base of the node's log. A proposal up to it may be committed: a snapshot replaced its entry.
   */
  lost(proposalId: number, baseIndex: number): void {
    const { index, term } = this.#proposalAt.get(proposalId)!
    const committed = this.#checker.committedTerm(index) === term
    invariant(index <= baseIndex || !committed, 'A committed proposal was reported lost', { index, term })
  }

  /** The context of a read that begins now. */
  newRead(): number {
    this.#readFloor.set(++this.#lastRead, this.#checker.committedIndex)
    return this.#lastRead
  }

  readReady(context: number, index: number): void {
    const floor = this.#readFloor.get(context)!
    invariant(index >= floor, 'A read is stale', { index, floor })
    this.readsReady.set(context, index)
  }
}
