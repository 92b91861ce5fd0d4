/**
 * Serves a stream of tagged requests for Cipherlog's own clients: messages of the Connect protocol, directly on their
 * HTTP/2 stream. The general implementation ({@link file://./tagged-stream.ts}) serves gRPC, JSON and calls with
 * options, with the same bounds. It costs several times as much for each request.
 *
 * Invariant: every request that was started is answered before the stream ends, unless the client has gone.
 */
import type { ServerHttp2Stream } from 'node:http2'
import { EnvelopeReader, writeEnd } from '@cipherlog/api'
import { replicaStopping } from './api-errors.ts'
import { PieceWriter } from './piece-writer.ts'
import type { RequestBudget } from './request-budget.ts'
import { RequestsInFlight, untakenMax, type StreamSignals, type TaggedCall } from './tagged-stream.ts'

export interface DirectStreamOptions<Request, Response> extends Pick<StreamSignals, 'draining'> {
  readonly call: TaggedCall<Request, Response>
  /** Decodes a message. An error ends the stream. */
  readonly decode: (bytes: Uint8Array) => Request
  /** Encodes a message with its envelope. */
  readonly encode: (response: Response) => Uint8Array
  readonly messageBytesMax: number
  readonly budget: RequestBudget
  /** The client has read a part of a long answer. */
  readonly onProgress?: () => void
}

/** Serves `stream`, whose headers have been answered, until it ends. */
export function serveDirectly<Request, Response>(
  stream: ServerHttp2Stream,
  options: DirectStreamOptions<Request, Response>,
): void {
  const { call, decode, encode, budget, draining, onProgress } = options
  const reader = new EnvelopeReader(options.messageBytesMax)
  const inFlight = new RequestsInFlight(call)
  /** The rest of the last chunk, which may hold thousands of requests. The stream is paused while there is one. */
  let unstarted: ReturnType<EnvelopeReader['read']> | undefined
  let answers: Response[] = []
  let isWriting = false
  const writer = new PieceWriter(stream, onProgress)
  /** Bytes of requests that are not started yet, as counted by the budget. */
  let heldBytes = 0
  let ending: { readonly error?: unknown } | undefined

  const hold = (bytes: number): void => {
    budget.give(heldBytes)
    heldBytes = 0
    budget.take(bytes)
    heldBytes = bytes
  }

  /** Starts requests, unless the client has too many in flight or reads no answers. Ends the stream when all is done. */
  function advance(): void {
    if (stream.destroyed) return
    try {
      while (unstarted !== undefined && !inFlight.isFull && answers.length < untakenMax) {
        const message = unstarted.next()
        if (message.done === true) unstarted = undefined
        else inFlight.answer(decode(message.value.bytes), give)
      }
      hold(ending !== undefined && unstarted === undefined ? 0 : reader.pending)
    } catch (error) {
      return fail(error)
    }
    if (unstarted !== undefined) return void stream.pause()
    stream.resume()
    const isDone = inFlight.count === 0 && answers.length === 0 && !isWriting
    if (ending !== undefined && isDone && !stream.writableEnded) stream.end(writeEnd(ending.error))
  }

  function fail(error: unknown): void {
    if (ending === undefined || unstarted !== undefined) ending = { error }
    unstarted = undefined
    advance()
  }

  const give = (response: Response): void => {
    // Answers that are ready at the same moment are sent together.
    if (answers.push(response) === 1 && !isWriting) process.nextTick(write)
  }

  function write(): void {
    if (answers.length > 0 && stream.writable) {
      const taken = answers
      answers = []
      isWriting = true
      writer.write(taken.map(encode), () => {
        for (const response of taken) call.sent?.(response)
        isWriting = false
        write()
      })
    }
    advance()
  }

  const drain = (): void => fail(replicaStopping())
  stream.on('data', (piece: Uint8Array) => {
    if (ending !== undefined) return
    unstarted = reader.read(piece)
    advance()
  })
  stream.on('end', () => {
    ending ??= {}
    advance()
  })
  stream.on('close', () => {
    draining.removeEventListener('abort', drain)
    hold(0)
  })
  if (draining.aborted) drain()
  else draining.addEventListener('abort', drain)
}
