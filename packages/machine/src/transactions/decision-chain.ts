/**
 * The root log's hash chain over its decisions (docs/reference/formats/decisions.md). The state has only the head, because
 * the trail holds the links' contents.
 *
 * Invariant: the state has the head as of the last batch record. The decisions of the open batch are in memory, and a restart
 * finds them by applying its entries again.
 */
import { encode } from '@cipherlog/core'
import { emptyDecisionChain, extendDecisionChain } from '@cipherlog/format/decisions'
import { storedDecisionChain } from '@cipherlog/format/transaction-state'
import { transactionKeys } from '../state/state-keys.ts'
import { readStored, type State } from '../state/state.ts'

export class DecisionChain {
  readonly #state: State
  /** Undefined before the first batch with a decision. */
  #last: { readonly head: Uint8Array; readonly logTime: number } | undefined
  #committed: Uint8Array[] = []
  #aborted: Uint8Array[] = []

  constructor(state: State) {
    this.#state = state
    this.#last = readStored(state, transactionKeys.decisionChain, storedDecisionChain)
  }

  add(id: Uint8Array, isCommitted: boolean): void {
    if (isCommitted) this.#committed.push(id)
    else this.#aborted.push(id)
  }

  /** Adds the link of the batch that is being closed. @returns the head for its record; undefined if there is no chain. */
  close(firstLeaf: number, logTime: number): Uint8Array | undefined {
    const [last, committed, aborted] = [this.#last, this.#committed, this.#aborted]
    if (last === undefined && committed.length + aborted.length === 0) return undefined
    const link = { firstLeaf, since: last?.logTime ?? 0, committed, aborted }
    const head = extendDecisionChain(last?.head ?? emptyDecisionChain, link)
    this.#last = { head, logTime }
    this.#committed = []
    this.#aborted = []
    this.#state.put(transactionKeys.decisionChain, encode(storedDecisionChain, this.#last))
    return head
  }
}
