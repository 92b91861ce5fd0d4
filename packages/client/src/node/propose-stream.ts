/**
 * Sends proposals on one long-lived HTTP/2 stream, with a tag for each. Invariant: every written proposal settles once.
 * When the stream ends, the outcome of proposals without an answer is unknown.
 */
import { type ClientHttp2Stream } from 'node:http2'
import {
  envelopeContentType,
  EnvelopeReader,
  fromErrorDetail,
  proposeStreamPath,
  readProposeResponse,
  writeProposeRequest,
  type Proposal,
  type ProposalAnswer,
  type ProposeResponse,
} from '@cipherlog/api'
import { CipherlogError, ProposalOutcomeUnknownError, systemClock } from '@cipherlog/core'
import { type Http2Session } from './http2-session.ts'

/** A replica that does not know the outcome says so within 15 s. A dead one never answers. */
const answerMsMax = 20_000
/** An answer is a signed list of verdicts. An error has a few sentences. */
const answerBytesMax = 1_048_576

interface Waiter {
  readonly resolve: (answer: ProposalAnswer) => void
  readonly reject: (error: CipherlogError) => void
  readonly cancelTimer: () => void
}

export class ProposeStream {
  readonly #waiters = new Map<bigint, Waiter>()
  readonly #reader = new EnvelopeReader(answerBytesMax)
  #stream: ClientHttp2Stream | undefined
  /** Proposals that wait for the stream to open. */
  readonly #outbox: Uint8Array[] = []
  #nextTag = 1n
  #ended = false

  /** @param more - further headers. */
  constructor(session: Http2Session, more: Readonly<Record<string, string>>) {
    const headers = { ...more, 'content-type': envelopeContentType, 'connect-protocol-version': '1' }
    session.request('POST', proposeStreamPath, headers, {}).then(
      (stream) => this.#run(stream),
      () => this.#end(),
    )
  }

  get ended(): boolean {
    return this.#ended
  }

  propose({ kind, signed, body, receipt, traceparent }: Proposal): Promise<ProposalAnswer> {
    if (this.#ended) return Promise.reject(new ProposalOutcomeUnknownError())
    const tag = this.#nextTag++
    return new Promise((resolve, reject) => {
      const cancelTimer = systemClock.after(answerMsMax, () => this.#reject(tag, new ProposalOutcomeUnknownError()))
      this.#waiters.set(tag, { resolve, reject, cancelTimer })
      this.#write(writeProposeRequest({ kind, signed, body, receipt, traceparent, tag }))
    })
  }

  /** Ends the stream once the replica has read all written proposals. */
  close(): void {
    this.#stream?.end()
    this.#end()
  }

  #run(stream: ClientHttp2Stream): void {
    this.#stream = stream
    stream.on('data', (piece: Uint8Array) => this.#read(piece))
    // The cause does not matter to the callers, because their proposals may have been appended in any case.
    stream.on('error', () => this.#end())
    stream.on('close', () => this.#end())
    if (this.#ended) stream.end()
    else for (const message of this.#outbox.splice(0)) this.#write(message)
  }

  #write(message: Uint8Array): void {
    if (this.#stream === undefined) this.#outbox.push(message)
    else if (this.#stream.writable) this.#stream.write(message)
    else this.#end()
  }

  #read(piece: Uint8Array): void {
    try {
      for (const { isEnd, bytes } of this.#reader.read(piece)) {
        if (isEnd) this.#end()
        else this.#settle(readProposeResponse(bytes))
      }
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      this.#stream?.destroy()
      this.#end()
    }
  }

  #end(): void {
    this.#ended = true
    for (const tag of [...this.#waiters.keys()]) this.#reject(tag, new ProposalOutcomeUnknownError())
  }

  #settle({ tag, outcome }: ProposeResponse): void {
    if (outcome.case === 'answer') {
      const { applied, duplicate, followed } = outcome.value
      this.#take(tag)?.resolve({ applied, duplicate, followed: followed === undefined ? undefined : Number(followed) })
    } else if (outcome.case === 'error') this.#reject(tag, fromErrorDetail(outcome.value))
    else this.#reject(tag, new ProposalOutcomeUnknownError())
  }

  #reject(tag: bigint, error: CipherlogError): void {
    this.#take(tag)?.reject(error)
  }

  #take(tag: bigint): Waiter | undefined {
    const waiter = this.#waiters.get(tag)
    if (waiter === undefined) return undefined
    this.#waiters.delete(tag)
    waiter.cancelTimer()
    return waiter
  }
}
