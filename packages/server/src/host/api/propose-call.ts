/**
 * `ProposeStream` for Cipherlog's own clients: messages of the Connect protocol, directly on their HTTP/2 stream. The
 * general implementation ({@link file://./propose-stream.ts}) serves gRPC, JSON and calls with options, with the same
 * bounds. It costs several times as much for each proposal.
 *
 * Invariant: every request that was read is answered before the stream ends, unless the client has gone.
 */
import { type ServerHttp2Stream } from 'node:http2'
import {
  EnvelopeReader,
  readProposeRequest,
  writeEnd,
  writeProposeResponse,
  type ProposeResponse,
} from '@cipherlog/api'
import { replicaStopping } from './api-errors.ts'
import { ProposalsInFlight } from './proposals-in-flight.ts'
import { type RequestBudget } from './request-budget.ts'
import { type ProposeStreamOptions } from './propose-stream.ts'

export interface ProposeCallOptions extends Pick<ProposeStreamOptions, 'propose' | 'draining'> {
  readonly messageBytesMax: number
  readonly budget: RequestBudget
}

/** Serves `stream`, whose headers have been answered, until it ends. */
export function serveProposals(stream: ServerHttp2Stream, options: ProposeCallOptions): void {
  const { budget, draining } = options
  const reader = new EnvelopeReader(options.messageBytesMax)
  const inFlight = new ProposalsInFlight(options.propose)
  let answers: Uint8Array[] = []
  /** Bytes of an incomplete message, as counted by the budget. */
  let heldBytes = 0
  let ending: { readonly error?: unknown } | undefined

  const hold = (bytes: number): void => {
    budget.give(heldBytes)
    heldBytes = 0
    budget.take(bytes)
    heldBytes = bytes
  }

  function read(piece: Uint8Array): void {
    if (ending !== undefined) return
    try {
      for (const { bytes } of reader.read(piece)) void inFlight.answer(readProposeRequest(bytes), give)
      hold(reader.pending)
    } catch (error) {
      end(error)
    }
    holdBack()
  }

  const give = (response: ProposeResponse): void => {
    // Answers that are ready at the same moment are sent together.
    if (answers.push(writeProposeResponse(response)) === 1) process.nextTick(write)
  }

  function write(): void {
    if (stream.destroyed) return
    stream.write(answers.length === 1 ? answers[0]! : Buffer.concat(answers))
    answers = []
    if (ending !== undefined && inFlight.count === 0) finish(ending.error)
    else holdBack()
  }

  /** Stops reading from a client that reads no answers, or has too many proposals in flight. */
  function holdBack(): void {
    if (inFlight.isFull || stream.writableNeedDrain) stream.pause()
    else stream.resume()
  }

  function end(error?: unknown): void {
    if (ending !== undefined) return
    ending = { error }
    hold(0)
    if (inFlight.count === 0 && answers.length === 0) finish(error)
  }

  function finish(error: unknown): void {
    if (!stream.writableEnded) stream.end(writeEnd(error))
  }

  const drain = (): void => end(replicaStopping())
  stream.on('data', read)
  stream.on('end', () => end())
  stream.on('drain', holdBack)
  stream.on('close', () => {
    draining.removeEventListener('abort', drain)
    hold(0)
  })
  if (draining.aborted) drain()
  else draining.addEventListener('abort', drain)
}
