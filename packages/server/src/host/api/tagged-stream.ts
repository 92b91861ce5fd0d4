/**
 * Many requests in flight on one stream. Requests are read while earlier ones wait. Answers are sent as soon as they
 * are known, and their tags name the requests. When too many requests are in flight, reading stops, and the flow
 * control of HTTP/2 slows the client down.
 */
import { replicaStopping } from './api-errors.ts'

/**
 * Number of unread answers above which no request is read. Any client can cause refusals as fast as it can send, and
 * 8,192 streams with unread ones would take gigabytes.
 */
export const untakenMax = 64
/** The bytes of the requests in flight on one stream. The first request is accepted whatever its size. */
const inFlightBytesMax = 33_554_432

/** The handler for the requests of one stream, independent of the wire protocol. */
export interface TaggedCall<Request, Response> {
  readonly inFlightMax: number
  /** The memory that a request takes until it is answered. */
  bytesOf(request: Request): number
  /** Never rejects: on a stream an error is an answer. */
  answer(request: Request): Promise<Response>
  /** The connection has taken the whole answer. */
  sent?(response: Response): void
}

/** The unanswered requests of one stream, with the bounds above which its host stops reading. */
export class RequestsInFlight<Request, Response> {
  readonly #call: TaggedCall<Request, Response>
  #count = 0
  #bytes = 0

  constructor(call: TaggedCall<Request, Response>) {
    this.#call = call
  }

  get count(): number {
    return this.#count
  }

  get isFull(): boolean {
    return this.#count >= this.#call.inFlightMax || this.#bytes >= inFlightBytesMax
  }

  /** A request is in flight until `give` has its answer. */
  answer(request: Request, give: (response: Response) => void): void {
    const bytes = this.#call.bytesOf(request)
    this.#count++
    this.#bytes += bytes
    void this.#call.answer(request).then((response) => {
      this.#count--
      this.#bytes -= bytes
      give(response)
    })
  }
}

export interface StreamSignals {
  /** Aborted when the client is gone. */
  readonly gone: AbortSignal
  /** Aborted when the host stops: the stream then reads no more requests, answers those in flight, and ends. */
  readonly draining: AbortSignal
}

/**
 * Serves a stream for the Connect library.
 * @throws the error that `requests` throws, after every request that was read before has its answer.
 */
export async function* answerEach<Request, Response>(
  requests: AsyncIterable<Request>,
  call: TaggedCall<Request, Response>,
  { gone, draining }: StreamSignals,
): AsyncGenerator<Response> {
  const answers: Response[] = []
  const inFlight = new RequestsInFlight(call)
  let reading = true
  let failure: { readonly error: unknown } | undefined
  let wakeWriter = (): void => {}
  let wakeReader = (): void => {}

  const give = (answer: Response): void => {
    answers.push(answer)
    wakeWriter()
  }

  async function read(): Promise<void> {
    try {
      for await (const request of requests) {
        if (draining.aborted || gone.aborted) return
        inFlight.answer(request, give)
        while (inFlight.isFull || answers.length >= untakenMax) {
          await new Promise<void>((resolve) => (wakeReader = resolve))
        }
      }
    } catch (error) {
      failure = { error }
    } finally {
      reading = false
      wakeWriter()
    }
  }

  const onSignal = (): void => wakeWriter()
  gone.addEventListener('abort', onSignal)
  draining.addEventListener('abort', onSignal)
  void read()
  try {
    while (!gone.aborted) {
      const next = answers.shift()
      if (next !== undefined) {
        yield next
        call.sent?.(next)
        wakeReader()
      } else if (inFlight.count === 0 && (!reading || draining.aborted)) {
        break
      } else {
        await new Promise<void>((resolve) => (wakeWriter = resolve))
      }
    }
  } finally {
    gone.removeEventListener('abort', onSignal)
    draining.removeEventListener('abort', onSignal)
  }
  if (failure !== undefined) throw failure.error
  if (reading && draining.aborted) throw replicaStopping()
}
