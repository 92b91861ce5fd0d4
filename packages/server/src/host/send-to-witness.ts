/**
 * Requests to outside witnesses over HTTP. Their answers are signed, so it does not matter who answers, and any certificate
 * will do.
 */
import { once } from 'node:events'
import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from 'node:http'
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https'
import { CipherlogError } from '@cipherlog/core'
import { type SendToWitness } from '../pipeline/publish/ask-witness.ts'

const answerMsMax = 5_000
/** A few signature lines. */
const answerBytesMax = 65_536

/** @returns also what ends all requests. */
export function witnessRequests(): { readonly send: SendToWitness; readonly close: () => void } {
  const agents = {
    http: new HttpAgent({ keepAlive: true }),
    https: new HttpsAgent({ keepAlive: true, rejectUnauthorized: false }),
  }
  const closing = new AbortController()
  return {
    async send(url, body) {
      const signal = AbortSignal.any([closing.signal, AbortSignal.timeout(answerMsMax)])
      const headers = { 'content-type': 'text/plain; charset=utf-8', 'content-length': Buffer.byteLength(body) }
      const options = { method: 'POST', headers, signal }
      try {
        const target = new URL(`${url.replace(/\/+$/, '')}/add-checkpoint`)
        const request =
          target.protocol === 'https:'
            ? httpsRequest(target, { ...options, agent: agents.https })
            : httpRequest(target, { ...options, agent: agents.http })
        // After the headers, reading the body reports a failure. An error event without a listener would end the process.
        request.on('error', () => undefined)
        request.end(body)
        const [response] = (await once(request, 'response', { signal })) as [IncomingMessage]
        return { status: response.statusCode ?? 0, body: await textOf(response) }
      } catch (cause) {
        if (cause instanceof CipherlogError) throw cause
        const why = signal.aborted ? 'does not answer in time' : `cannot be reached (${(cause as Error).message})`
        const message = `The outside witness at ${url} ${why}; look whether it runs, and at its address in node.toml.`
        throw new CipherlogError('ERR_WITNESS', message, { cause })
      }
    },
    close() {
      closing.abort()
      for (const agent of Object.values(agents)) agent.destroy()
    },
  }
}

async function textOf(response: IncomingMessage): Promise<string> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of response as AsyncIterable<Uint8Array>) {
    bytes += chunk.length
    if (bytes > answerBytesMax) {
      throw new CipherlogError('ERR_WITNESS', `An outside witness answers with over ${answerBytesMax} bytes.`)
    }
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}
