/**
 * Asks the replicas for the addresses of the members every few seconds, so that a program outlives the nodes that it knew, even
 * if it makes no calls meanwhile.
 *
 * Invariants:
 * - The answers are claims. They only add addresses, and a replica must still show a listed key before it is used.
 * - Between two rounds nothing is left that keeps a process alive, or that keeps an unused handle in memory.
 */
import { afterInBackground, CipherlogError } from '@cipherlog/core'
import { withDeadline } from '../model/deadline.ts'
import type { Replicas } from './replicas.ts'

/** `cluster remove` waits for longer than this before it removes the last node that a program may know. */
const memberPollMs = 5_000
const answerMsMax = 4_000
/** Once in so many rounds a few other replicas are asked too, because the usual one may hide a change. */
const secondOpinionRounds = 12
const secondOpinions = 2

/** Polls until `replicas` is closed. @param cluster - its id in hex. Another cluster may have taken over an address. */
export function pollMembers(replicas: Replicas, cluster: string): void {
  new MemberPoll(replicas, cluster).schedule()
}

class MemberPoll {
  readonly #replicas: WeakRef<Replicas>
  readonly #cluster: string
  #cancel: (() => void) | undefined
  /** The replica that is asked while the preferred one does not answer. */
  #standIn: { readonly address: string; readonly of: string } | undefined
  #round = 0

  constructor(replicas: Replicas, cluster: string) {
    this.#replicas = new WeakRef(replicas)
    this.#cluster = cluster
    replicas.closed.addEventListener('abort', () => this.#cancel?.())
  }

  schedule(): void {
    this.#cancel = afterInBackground(memberPollMs, () => void this.#run())
  }

  async #run(): Promise<void> {
    const replicas = this.#replicas.deref()
    if (replicas === undefined) return
    const { preferred } = replicas
    const usual = this.#standIn?.of === preferred ? this.#standIn.address : preferred
    const hasAnswered = await this.#ask(replicas, usual)
    const others = replicas.addresses.filter((address) => address !== usual)
    if (!hasAnswered) {
      const answered = await Promise.all(others.map((address) => this.#ask(replicas, address)))
      const address = others[answered.indexOf(true)]
      this.#standIn = address === undefined ? undefined : { address, of: preferred }
    } else if (++this.#round % secondOpinionRounds === 0) {
      const independent = others.filter((address) => replicas.namedBy(address) !== usual)
      const first = ((this.#round / secondOpinionRounds) * secondOpinions) % independent.length
      const asked = new Set([...independent, ...independent].slice(first, first + secondOpinions))
      await Promise.all([...asked].map((address) => this.#ask(replicas, address)))
    }
    if (!replicas.closed.aborted) this.schedule()
  }

  /** @returns whether the replica has answered, and follows a leader. Otherwise it may not know the newest members. */
  async #ask(replicas: Replicas, address: string): Promise<boolean> {
    if (replicas.closed.aborted) return false
    let borrowed: ReturnType<Replicas['borrow']> | undefined
    try {
      const limits = { timeoutMs: answerMsMax, signal: replicas.closed }
      const status = await withDeadline(replicas.clock, limits, () => (borrowed = replicas.borrow(address)).status())
      if (status.cluster !== this.#cluster) return false
      replicas.learnMembers(address, status)
      return status.leaderId !== undefined
    } catch (error) {
      // The calls of the application report a replica that does not answer.
      if (error instanceof CipherlogError) return false
      throw error
    } finally {
      borrowed?.close()
    }
  }
}
