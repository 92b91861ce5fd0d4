/** One request and its response, in HTTP/1.1 or HTTP/2. This module hides the differences between the two. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { constants, type Http2ServerRequest, type Http2ServerResponse, type ServerHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import { errorCode } from '@cipherlog/core'
import { UnreadAnswer, type AnswerBudget } from './answer-budget.ts'
import { chunkBytes, type TrailResponse } from './trail-http.ts'

/**
 * Answers are written in pieces, since Node counts the bytes that were written but not yet sent against the
 * connection's memory.
 */
export const pieceBytes = 65_536

export type Request = IncomingMessage | Http2ServerRequest
export type Response = (ServerResponse | Http2ServerResponse) & {
  // The two classes declare these methods with incompatible overloads.
  writeHead(status: number, headers: Readonly<Record<string, string>>): unknown
  write(chunk: Uint8Array): boolean
  end(text?: string): unknown
}

/** The client has gone, or its connection was cut. HTTP/2 responses do not report this themselves. */
export function isOver(response: Response): boolean {
  return 'stream' in response ? response.stream.destroyed : response.destroyed
}

/** Undefined if it has closed. */
export function connectionOf(request: Request): Socket | ServerHttp2Session | undefined {
  return 'stream' in request ? (request.stream.session as ServerHttp2Session | undefined) : request.socket
}

export function reply(request: Request, response: Response, status: number, contentType: string, text: string): void {
  response.writeHead(status, { 'content-type': contentType, 'cache-control': 'no-cache' })
  response.end(request.method === 'HEAD' ? undefined : text)
}

/** Sends a file, as fast as the client reads it. */
export async function sendFile(
  answers: AnswerBudget,
  { status, headers, body }: TrailResponse,
  request: Request,
  response: Response,
): Promise<void> {
  if (isOver(response)) return
  const unread = unreadAnswer(answers, request, response)
  try {
    unread.hold(Math.min(chunkBytes, Number(headers['content-length'] ?? 0)))
  } catch (error) {
    if (errorCode(error) !== 'ERR_BUSY') throw error
    response.setHeader('retry-after', '1')
    reply(request, response, 503, 'text/plain', 'too many answers wait unread on this connection\n')
    return
  }
  response.writeHead(status, headers)
  if (request.method !== 'HEAD') {
    for await (const chunk of inPieces(body, unread)) {
      if (isOver(response)) return
      if (!response.write(chunk)) await drained(response)
    }
  }
  response.end()
}

/** Starts to count the unread bytes of a response against the budget. */
export function unreadAnswer(answers: AnswerBudget, request: Request, response: Response): UnreadAnswer {
  const unread =
    'stream' in request
      ? new UnreadAnswer(answers, connectionOf(request) ?? request, () =>
          request.stream.close(constants.NGHTTP2_CANCEL),
        )
      : new UnreadAnswer(answers, request.socket, () => response.destroy())
  response.on('close', () => unread.end())
  return unread
}

export async function* inPieces(body: AsyncIterable<Uint8Array>, unread: UnreadAnswer): AsyncGenerator<Uint8Array> {
  for await (const bytes of body) {
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      yield bytes.subarray(at, at + pieceBytes)
      unread.progress()
    }
  }
}

/** Resolves once `response` accepts more bytes, or has ended. */
function drained(response: Response): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      response.off('drain', done)
      response.off('close', done)
      resolve()
    }
    response.on('drain', done)
    response.on('close', done)
  })
}
