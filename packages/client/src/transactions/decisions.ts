/**
 * Asks the root log to commit or abort transactions. One request is in flight, and those that come meanwhile share the
 * next one.
 */
import { CipherlogError, emptyBytes, encode, errorCode, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { entryKinds, formatVersion, verdicts } from '@cipherlog/format'
import {
  decideRequest,
  decisionsPerRequestMax,
  signedDecideRequest,
  type TransactionDescriptor,
} from '@cipherlog/format/transaction'
import { findPresentKey } from '../keys/identity.ts'
import { cancellable, withDeadline, type Deadline } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import type { CommandOutcome } from '../write/bundler.ts'
import { deliver } from '../write/delivery.ts'
import { provenReceipt } from '../write/done.ts'
import type { Writer } from '../write/writer.ts'
import { outcomeUnknown } from './outcomes.ts'

export interface DecisionRequest {
  readonly descriptor: TransactionDescriptor
  /** The deadline of the descriptor, in monotonic time. */
  readonly endsAt: number
}

/** A verdict other than `applied` is proven. */
export interface Decision {
  readonly outcome: CommandOutcome
  /** With a proof: how far the root log's time was ahead of this client's clock, in milliseconds. */
  readonly aheadMs?: number
}

interface Queued extends DecisionRequest {
  commit: boolean
  isSent: boolean
  /** Undefined if the request was not sent. */
  readonly answer: PromiseWithResolvers<CommandOutcome | undefined>
}

export class Decisions {
  readonly #writer: Writer
  readonly #queue: Queued[] = []
  #isRunning = false

  constructor(writer: Writer) {
    this.#writer = writer
  }

  /** Frees the locks of a transaction early. Nobody waits for the answer, because locks also end at their deadline. */
  abort(request: DecisionRequest): void {
    void this.#enqueue(request, false).answer.promise.catch(noResult)
  }

  /**
   * @returns undefined if the deadline has passed before the commit could be sent.
   * @throws ProposalOutcomeUnknownError; the error of `deadline` if the commit was not sent.
   */
  async commit(request: DecisionRequest, deadline: Deadline | undefined): Promise<Decision | undefined> {
    const { clock, done } = this.#writer
    const queued = this.#enqueue(request, deadline?.signal.aborted !== true)
    try {
      return await cancellable(deadline, async (signal) => {
        const outcome = await withDeadline(clock, { signal }, () => this.#answerTo(queued))
        if (outcome === undefined || outcome.verdict === verdicts.applied) return outcome && { outcome }
        const answeredAt = clock.now()
        // A leader could commit and report a rejection. The next attempt would then do the work a second time.
        const { leafRecord } = await provenReceipt(done, outcome, signal)
        return { outcome, aheadMs: leafRecord.logTime - answeredAt }
      })
    } catch (error) {
      if (queued.isSent && queued.commit) throw outcomeUnknown(error)
      queued.commit = false
      void queued.answer.promise.catch(noResult)
      throw error
    }
  }

  /** A refusal is not signed. An abort can replace it, because the root log records one only for an undecided transaction. */
  async #answerTo({ descriptor, answer }: Queued): Promise<CommandOutcome | undefined> {
    try {
      return await answer.promise
    } catch (error) {
      if (!(error instanceof CipherlogError) || error instanceof ProposalOutcomeUnknownError) throw error
      if (errorCode(error) === 'ERR_SIGNATURE') await findPresentKey(this.#writer.identity, this.#writer.view)
      return (await this.#send([{ descriptor, commit: false }]))[0]
    }
  }

  #enqueue(request: DecisionRequest, commit: boolean): Queued {
    const queued: Queued = { ...request, commit, isSent: false, answer: Promise.withResolvers() }
    this.#queue.push(queued)
    if (!this.#isRunning) void this.#run()
    return queued
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    // Requests of the same tick go together.
    await Promise.resolve()
    while (this.#queue.length > 0) {
      const taken = this.#queue.splice(0, decisionsPerRequestMax)
      const now = this.#writer.clock.monotonic()
      // The root log refuses a whole request for one transaction that it has forgotten.
      for (const { endsAt, answer } of taken) if (endsAt < now) answer.resolve(undefined)
      const due = taken.filter(({ endsAt }) => endsAt >= now)
      if (due.length === 0) continue
      for (const queued of due) queued.isSent = true
      await this.#send(due).then(
        (outcomes) => due.forEach(({ answer }, i) => answer.resolve(outcomes[i])),
        (error: unknown) => due.forEach(({ answer }) => answer.reject(error)),
      )
    }
    this.#isRunning = false
  }

  async #send(requests: readonly Pick<Queued, 'descriptor' | 'commit'>[]): Promise<CommandOutcome[]> {
    const { view, identity, cluster, clock, done } = this.#writer
    const transactions = requests.map(({ descriptor, commit }) => ({ descriptor, commit }))
    const { client, secretKey } = identity
    const { generation } = view
    const bytes = encode(decideRequest, { version: formatVersion, cluster, generation, client, transactions })
    const signed = encode(signedDecideRequest, [bytes, signLabelled(secretKey, labels.decide, bytes)])
    const answer = await deliver(
      { kind: entryKinds.decide, signed, body: emptyBytes, receipt: false },
      requests.length,
      { view, replicas: done.replicas, clock, deadlineMs: done.proposeMsMax },
    )
    const { leaf, duplicate, signedAnswer } = answer
    return answer.verdicts.map((verdict, command) => ({
      log: view,
      leaf,
      command,
      verdict,
      duplicate,
      signed,
      signedAnswer,
    }))
  }
}
