/** Fetches the files of a trail from a web server. Audits and `audit watch` share it, so that they can read the same servers. */
import { CipherlogError, doubledPause } from '@cipherlog/core'
import { AnswerTooLong, boundedAnswer } from './bounded-answer.ts'

/** The limit for a whole file, from a server that does not support range requests. */
const fileBytesMax = 1_073_741_824
const waitMsMax = 10_000

export interface HttpTrailOptions {
  readonly fetch: typeof fetch
  /** Ends all requests. */
  readonly signal: AbortSignal
  /** Ends early with the signal. */
  readonly wait: (ms: number, signal: AbortSignal) => Promise<void>
  /** Called when the server stops answering, and with undefined when it answers again. */
  readonly onSilence: (why: string | undefined) => void
  /** A longer trail is refused. Default: the limit of a browser. */
  readonly leavesMax?: number
}

export interface Fetched {
  readonly status: number
  readonly bytes: Uint8Array
  /** The length of the whole file, if the answer is a part of it and says so. */
  readonly fileBytes: number | undefined
}

/** A bucket that may not be listed answers 403 for a missing file. */
export function isAbsent(status: number, isMirror: boolean): boolean {
  return status === 404 || status === 410 || (status === 403 && isMirror)
}

/** Repeats the request until the server answers. It may ignore the range, and send the whole file. */
export function fetchRange(
  url: string,
  path: string,
  { start, length }: { readonly start: number; readonly length: number },
  options: HttpTrailOptions,
): Promise<Fetched> {
  const headers = { range: `bytes=${start}-${start + length - 1}` }
  return request(url, path, headers, (status) => (status === 206 ? length : fileBytesMax), options)
}

/** As {@link fetchRange}, for a whole file. */
export function fetchWhole(url: string, path: string, bytesMax: number, options: HttpTrailOptions): Promise<Fetched> {
  return request(url, path, {}, () => bytesMax, options)
}

/** Asks once for the size of a file, without its content. It is 0 if the server refuses the file, and NaN if it does not tell. */
export async function fetchSize(url: string, path: string, { fetch, signal }: HttpTrailOptions): Promise<number> {
  try {
    const init = { headers: { range: 'bytes=0-0' }, signal, credentials: 'omit' } as const
    const { status, headers, body } = await fetch(url + path, init)
    // A server that ignores the range would send the whole file.
    await body?.cancel()
    if (status === 206) return Number(/\/(\d+)$/.exec(headers.get('content-range') ?? '')?.[1])
    if (status === 200) return Number(headers.get('content-length') ?? NaN)
    return status < 500 && status !== 429 ? 0 : NaN
  } catch (error) {
    if (error instanceof TypeError) throw sourceError(`The server does not answer the request for ${path}`)
    throw error
  }
}

async function request(
  url: string,
  path: string,
  headers: Record<string, string>,
  bytesMaxOf: (status: number) => number,
  { fetch, signal, wait, onSilence }: HttpTrailOptions,
): Promise<Fetched> {
  for (let waitMs = 500; ; waitMs = doubledPause(waitMs, waitMsMax)) {
    let why: string
    try {
      const response = await fetch(url + path, { headers, signal, credentials: 'omit' })
      const { status, ok } = response
      if (status < 500 && status !== 429) {
        // The page that explains an error may be longer than the file would be.
        if (!ok) await response.body?.cancel()
        const bytes = new Uint8Array(
          ok ? await boundedAnswer(response, bytesMaxOf(status)).arrayBuffer() : new ArrayBuffer(0),
        )
        onSilence(undefined)
        const total = /\/(\d+)$/.exec(response.headers.get('content-range') ?? '')?.[1]
        return { status, bytes, fileBytes: total === undefined ? undefined : Number(total) }
      }
      why = `status ${status}`
    } catch (error) {
      if (error instanceof AnswerTooLong) throw sourceError(`The server sent more of ${path} than was requested`)
      // Browsers report every failure of a connection, a certificate or CORS as a TypeError.
      if (!(error instanceof TypeError)) throw error
      why = 'no answer'
    }
    onSilence(why)
    await wait(waitMs, signal)
    signal.throwIfAborted()
  }
}

export function sourceError(what: string): CipherlogError {
  return new CipherlogError('ERR_AUDIT_SOURCE', `${what}.`)
}
