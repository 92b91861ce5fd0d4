/**
 * A replica over `fetch`. The browser authenticates it by a certificate from a CA, and shows no key to scripts
 * (docs/reference/threat-model.md "Browsers and functions"). Each proposal is a call, because `fetch` has no streams in
 * both directions.
 */
import type { Transport } from '@connectrpc/connect'
import type { UniversalClientFn } from '@connectrpc/connect/protocol'
import { createTransport } from '@connectrpc/connect/protocol-connect'
import { replicaHeader } from '@cipherlog/api'
import { CipherlogError, concatBytes, limitClock, Line, systemClock } from '@cipherlog/core'
import type { Dial } from '../transport/connection.ts'
import { metered } from '../transport/metered-client.ts'
import {
  headersOf,
  readTile,
  RpcConnection,
  transportLimits,
  unaryMsMax,
  type DialOptions,
  type RequestHeaders,
} from '../transport/rpc-connection.ts'

export function fetchDial(options: DialOptions = {}, send: typeof fetch = (...request) => fetch(...request)): Dial {
  return (route, _checkPeerKey, onSynced = () => undefined) => {
    const [address, replica] = route.split('#') as [string, string?]
    const headers = { ...headersOf(options), ...(replica && { [replicaHeader]: replica }) }
    const line = new Line(systemClock)
    const httpClient = metered(httpClientOf(address, send), line)
    // The transport of connect-web does not limit the size of an answer.
    const transport = createTransport({ httpClient, baseUrl: address, ...transportLimits })
    return new FetchConnection({ address, httpClient, transport, line }, headers, onSynced)
  }
}

interface Route {
  readonly address: string
  readonly httpClient: UniversalClientFn
  readonly transport: Transport
  readonly line: Line
}

class FetchConnection extends RpcConnection {
  readonly peerKey = undefined
  readonly #route: Route

  constructor(route: Route, headers: RequestHeaders, onSynced: (event: number) => void) {
    super(route.transport, route.line, headers, onSynced)
    this.#route = route
  }

  protected withHeaders(headers: RequestHeaders): RpcConnection {
    return new FetchConnection(this.#route, headers, this.onSynced)
  }

  async tile(path: string): Promise<Uint8Array | undefined> {
    const { address, httpClient } = this.#route
    const over = new AbortController()
    const cancel = limitClock(systemClock, this.line).after(unaryMsMax, () => over.abort())
    try {
      const { status, body } = await httpClient({
        url: `${address}/trail/${path}`,
        method: 'GET',
        header: new Headers(this.headers),
        signal: AbortSignal.any([over.signal, this.closed]),
      })
      return await readTile(path, status, body)
    } finally {
      cancel()
      over.abort()
    }
  }
}

function httpClientOf(address: string, send: typeof fetch): UniversalClientFn {
  const fail = (cause: unknown): never => {
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      `The replica at ${address} cannot be reached, or this browser does not trust its certificate. Open the address in a tab to find out, or try another endpoint.`,
      { cause, details: { address } },
    )
  }
  // Not every browser can iterate over a stream.
  async function* piecesOf({ body }: Response): AsyncGenerator<Uint8Array> {
    const reader = body?.getReader()
    while (reader !== undefined) {
      const { done, value } = await reader.read().catch(fail)
      if (done) return
      yield value
    }
  }
  return async ({ url, method, header: headers, body: pieces, signal }) => {
    const sent: Uint8Array[] = []
    for await (const piece of pieces ?? []) sent.push(piece)
    const body = pieces && (concatBytes(...sent) as Uint8Array<ArrayBuffer>)
    // Firefox and Safari would ask the node for permission to send it.
    headers.delete('user-agent')
    // Tiles of a restored log and of different groups share their URLs, so nothing is cached.
    const response = await send(url, {
      method,
      headers,
      body,
      signal,
      cache: 'no-store',
      credentials: 'omit',
      // workerd refuses `error`.
      redirect: 'manual',
    }).catch(fail)
    if (response.type === 'opaqueredirect' || (response.status >= 300 && response.status < 400)) {
      const message = `${address} redirects the request, which a replica never does. Check the address, and the proxy.`
      throw new CipherlogError('ERR_UNAVAILABLE', message, { details: { address } })
    }
    const header = new Headers(response.headers)
    // `fetch` has already undone the compression of a proxy.
    header.delete('content-encoding')
    return { status: response.status, header, body: piecesOf(response), trailer: new Headers() }
  }
}
