/**
 * The witness protocol over HTTP: `POST /add-checkpoint`, and `GET /<SHA-256 of the origin>/checkpoint` for monitors. A
 * proxy in front adds TLS.
 *
 * Anybody may connect. Requests are bounded in size, time and number before anything is checked.
 */
import { createServer, type IncomingMessage, type Server } from 'node:http'
import { toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { addCheckpointBytesMax } from '@cipherlog/merkle/verify'
import type { Reply, Witness } from './witness.ts'

const connectionsMax = 256
/** Time for a whole request. */
const requestMsMax = 10_000
const idleMsMax = 60_000

const plain = (status: number, body: string): Reply => ({ status, contentType: 'text/plain; charset=utf-8', body })

export interface WitnessServerOptions {
  readonly witness: Witness
  /** Called before each request, for settings that may have changed. */
  readonly refresh: () => Promise<void>
  /** Origins of the logs that the witness knows. */
  readonly origins: () => readonly string[]
  readonly onError: (error: unknown) => void
}

/** Not listening yet. */
export function createWitnessServer(options: WitnessServerOptions): Server {
  const { onError } = options
  const server = createServer(
    {
      requestTimeout: requestMsMax,
      headersTimeout: requestMsMax,
      keepAliveTimeout: idleMsMax,
      connectionsCheckingInterval: 1_000,
    },
    (request, response) => {
      request.on('error', () => response.destroy())
      answer(options, request)
        .catch((error: unknown) => {
          // A client that disconnects during a request must not fill the operator's log.
          if (request.destroyed && !request.complete) return plain(400, 'the request has ended early\n')
          onError(error)
          return plain(500, 'the witness has a fault, and its operator has a message\n')
        })
        .then(({ status, contentType, body }) => {
          // The unread rest of an oversized request must not be mistaken for the next request.
          if (!request.complete) response.setHeader('connection', 'close')
          response.writeHead(status, { 'content-type': contentType, 'cache-control': 'no-store' })
          response.end(request.method === 'HEAD' ? undefined : body)
        })
        .catch(onError)
    },
  )
  server.maxConnections = connectionsMax
  return server
}

async function answer({ witness, refresh, origins }: WitnessServerOptions, request: IncomingMessage): Promise<Reply> {
  const { method, url = '' } = request
  const [, hash] = /^\/([0-9a-f]{64})\/checkpoint$/.exec(url) ?? []
  if (url !== '/add-checkpoint' && hash === undefined)
    return plain(404, 'POST /add-checkpoint, see c2sp.org/tlog-witness\n')
  if (hash === undefined ? method !== 'POST' : method !== 'GET' && method !== 'HEAD')
    return plain(405, 'another method\n')
  await refresh()
  if (hash !== undefined) {
    const origin = origins().find((each) => toHex(sha256(utf8(each))) === hash)
    const note = origin === undefined ? undefined : await witness.signed(origin)
    return note === undefined ? plain(404, 'no checkpoint of this log was signed here\n') : plain(200, note)
  }
  const body = await bodyOf(request)
  return body === undefined ? plain(413, 'the request is too large\n') : witness.add(body)
}

/** Undefined if there is more than the largest request. */
async function bodyOf(request: IncomingMessage): Promise<Uint8Array | undefined> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Uint8Array>) {
    bytes += chunk.length
    if (bytes > addCheckpointBytesMax) return undefined
    chunks.push(chunk)
  }
  return new Uint8Array(Buffer.concat(chunks))
}
