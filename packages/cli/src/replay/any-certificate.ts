/**
 * A `fetch` for trails. Nodes have self-signed certificates by default. An audit sends no secret and verifies everything
 * that arrives against the trust policy, so any certificate will do.
 */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { Readable } from 'node:stream'

const silenceMsMax = 60_000

/** Servers with an ordinary certificate are left to `fetch`, which follows their redirects. */
export function fetchWithAnyCertificate(): typeof fetch {
  const unverified = new Set<string>()
  return async (input, init = {}) => {
    const url = input as string
    const { origin } = new URL(url)
    if (unverified.has(origin)) return fetchUnverified(url, init)
    try {
      return await fetch(url, init)
    } catch (error) {
      const { code = '' } = ((error as Error).cause ?? {}) as { readonly code?: string }
      if (!/CERT|SIGNATURE/.test(code) || !origin.startsWith('https:')) throw error
      unverified.add(origin)
      return fetchUnverified(url, init)
    }
  }
}

/** Like `fetch`, it reports every failure of the connection as a TypeError. */
async function fetchUnverified(url: string, { method, headers, body, signal }: RequestInit): Promise<Response> {
  const failure = (cause: unknown): unknown =>
    signal?.aborted === true ? signal.reason : new TypeError(`${url} cannot be fetched`, { cause })
  const sent = request(url, {
    method,
    headers: headers as Record<string, string>,
    signal: signal ?? undefined,
    rejectUnauthorized: false,
    timeout: silenceMsMax,
  })
  sent.on('timeout', () => sent.destroy(new Error('The server is silent.')))
  // After the head of the answer, its body reports the failure.
  sent.on('error', () => {}).end(body as string | undefined)
  const [answer] = (await once(sent, 'response').catch((cause) => Promise.reject(failure(cause)))) as [IncomingMessage]
  const { statusCode: status = 0 } = answer
  if (status !== 200 && status !== 206) {
    answer.destroy()
    return new Response(null, { status: status >= 200 && status < 600 ? status : 502 })
  }
  async function* chunks(): AsyncGenerator<Uint8Array> {
    try {
      yield* answer
    } catch (cause) {
      throw failure(cause)
    }
  }
  const range = answer.headers['content-range']
  return new Response(Readable.toWeb(Readable.from(chunks())) as ReadableStream<Uint8Array>, {
    status,
    headers: range === undefined ? {} : { 'content-range': range },
  })
}
