/**
 * Many proposals in flight on one stream. Requests are read while earlier ones wait. Answers are sent as soon as they
 * are known, and their tags name the requests. When too many requests are in flight, reading stops, and the flow
 * control of HTTP/2 slows the client down.
 */
import { type ProposalAnswer, type ProposeRequest, type ProposeResponse } from '@cipherlog/api'
import { replicaStopping } from './api-errors.ts'
import { ProposalsInFlight } from './proposals-in-flight.ts'

/**
 * Number of unread answers above which no request is read. Any client can cause refusals as fast as it can send, and
 * 8,192 streams with unread ones would take gigabytes.
 */
const untakenMax = 64

export interface ProposeStreamOptions {
  readonly propose: (request: ProposeRequest) => Promise<ProposalAnswer>
  /** Aborted when the client is gone. */
  readonly gone: AbortSignal
  /** Aborted when the host stops: the stream then reads no more requests, answers those in flight, and ends. */
  readonly draining: AbortSignal
}

/** @throws the error that `requests` throws, after every request that was read before has its answer. */
export async function* proposeStream(
  requests: AsyncIterable<ProposeRequest>,
  options: ProposeStreamOptions,
): AsyncGenerator<ProposeResponse> {
  const { propose, gone, draining } = options
  const answers: ProposeResponse[] = []
  const inFlight = new ProposalsInFlight(propose)
  let reading = true
  let failure: { readonly error: unknown } | undefined
  let wakeWriter = (): void => {}
  let wakeReader = (): void => {}

  const give = (answer: ProposeResponse): void => {
    answers.push(answer)
    wakeWriter()
  }

  async function read(): Promise<void> {
    try {
      for await (const request of requests) {
        if (draining.aborted || gone.aborted) return
        void inFlight.answer(request, give)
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
