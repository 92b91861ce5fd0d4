/**
 * A `fetch` for trails. Nodes have self-signed certificates by default. An audit sends no secret and verifies everything
 * that arrives against the trust policy, so by default any certificate will do. The network can then show an older trail.
 */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { Readable } from 'node:stream'
import { CipherlogError } from '@cipherlog/core'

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
      if (certificateProblemOf(error) === undefined || !origin.startsWith('https:')) throw error
      unverified.add(origin)
      return fetchUnverified(url, init)
    }
  }
}

/** @param failed - is aborted with the error, because the search for further trails skips a server that fails. */
export function fetchWithKnownCertificate(failed: AbortController): typeof fetch {
  const refuse = (url: string, why: string): never => {
    const message = `${new URL(url).origin} has no certificate from a known CA (${why}). Name its CA in NODE_EXTRA_CA_CERTS, or leave out --verify-certificate.`
    failed.abort(new CipherlogError('ERR_UNAVAILABLE', message))
    throw failed.signal.reason
  }
  return async (input, init) => {
    const url = input as string
    const response = await fetch(url, init).catch((error: unknown) => {
      const problem = certificateProblemOf(error)
      if (problem === undefined) throw error
      return refuse(url, problem)
    })
    // A redirect, or the address that a node gives for another one, may lack TLS.
    return response.url.startsWith('https:') ? response : refuse(response.url, 'it does not use TLS')
  }
}

function certificateProblemOf(error: unknown): string | undefined {
  const { code = '' } = ((error as Error).cause ?? {}) as { readonly code?: string }
  return /CERT|SIGNATURE/.test(code) ? code : undefined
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
