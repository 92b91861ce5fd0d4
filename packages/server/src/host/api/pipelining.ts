/**
 * HTTP/1.1 lets a client send requests before earlier ones are answered (RFC 9112 §9.3.2). No usual client does so, but
 * an attacker could use it to fill memory: Node accepts any number of such requests, and does not report to the later
 * ones that their connection has closed. One request may wait, since an answer can arrive before Node knows that it was
 * sent. A client that sends more loses the connection.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Http2ServerRequest, Http2ServerResponse } from 'node:http2'
import type { Socket } from 'node:net'

/** Wraps a listener for both versions of HTTP. Requests of HTTP/2 never wait. */
export function oneAtATime<
  Request extends IncomingMessage | Http2ServerRequest,
  Response extends ServerResponse | Http2ServerResponse,
>(handle: (request: Request, response: Response) => void): (request: Request, response: Response) => void {
  const newest = new WeakMap<Socket, Response>()
  const waiting = new WeakSet<Response>()
  return (request, response) => {
    if ('stream' in request) {
      handle(request, response)
      return
    }
    const { socket } = request
    const before = newest.get(socket)
    newest.set(socket, response)
    if (before === undefined || before.closed) {
      handle(request, response)
    } else if (waiting.has(before)) {
      socket.destroy()
    } else {
      waiting.add(response)
      before.once('close', () => {
        waiting.delete(response)
        if (!socket.destroyed) handle(request, response)
      })
    }
  }
}
