/**
 * Requests to a bucket. Each has a limit on its time and on the size of its answer, and is repeated after an error that
 * usually passes (https://docs.aws.amazon.com/AmazonS3/latest/userguide/ErrorBestPractices.html).
 */
import { hash } from 'node:crypto'
import { unescape } from 'node:querystring'
import { setTimeout as sleep } from 'node:timers/promises'
import aws4 from 'aws4'
import type { S3Credentials } from './credentials.ts'

/** Time until an answer must begin, beside the time that the upload takes. */
const defaultAnswerMsMax = 10_000
/** The slowest transfer that is waited for: 0.3 MB/s. */
const bytesPerMsMin = 300
/** Longest pauses between attempts. Each is shortened at random, because all nodes share the bucket. */
const defaultPausesMs = [100, 400, 1600]
/** The limit on an answer in XML. */
const xmlBytesMax = 65_536
const passingStatuses = new Set([408, 429, 500, 502, 503, 504])

export interface S3Options {
  /** URL of the bucket, such as `https://s3.example.com/bucket`; a prefix for all names can follow. */
  readonly url: string
  /** Called for each request. */
  readonly credentials: () => Promise<S3Credentials>
  /** Ends all requests. */
  readonly signal?: AbortSignal | undefined
  /** The header Cache-Control, with which the bucket serves the objects that are written. */
  readonly cacheControl?: string
  readonly answerMsMax?: number
  readonly pausesMs?: readonly number[]
}

export interface S3Request {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE'
  readonly path: string
  readonly query?: Readonly<Record<string, string>>
  readonly range?: { readonly start: number; readonly length: number }
  readonly body?: Uint8Array
  /** Statuses beside 2xx that are no error. */
  readonly expected?: readonly number[]
}

export interface S3Answer {
  readonly status: number
  readonly headers: Headers
  readonly body: Uint8Array
}

/** @throws Error with a reason that contains no secret. */
export async function send(options: S3Options, request: S3Request): Promise<S3Answer> {
  const { signal, pausesMs = defaultPausesMs } = options
  for (let attempt = 0; ; attempt++) {
    const pauseMs = pausesMs[attempt]
    try {
      const answer = await sendOnce(options, request)
      const { status } = answer
      if ((status >= 200 && status < 300) || request.expected?.includes(status) === true) return answer
      if (pauseMs === undefined || !passingStatuses.has(status)) throw refusal(request, answer)
    } catch (error) {
      // This is how fetch reports a failed connection. A timeout is not retried.
      if (!(error instanceof TypeError)) throw error
      if (pauseMs === undefined) throw connectionFailure(error)
    }
    await sleep(pauseMs * (0.5 + Math.random() / 2), undefined, { signal })
  }
}

async function sendOnce(options: S3Options, { method, path, query = {}, range, body }: S3Request): Promise<S3Answer> {
  const { credentials, signal, answerMsMax = defaultAnswerMsMax } = options
  const url = new URL(options.url)
  // A URL leaves characters such as `=` in the prefix as they are, but the signature needs them escaped.
  const prefix = url.pathname
    .replace(/\/+$/, '')
    .split('/')
    .map((part) => unescape(part))
  url.pathname = [...prefix, ...path.split('/')].map(uriEncode).join('/')
  url.search = Object.keys(query)
    .sort()
    .map((name) => `${name}=${uriEncode(query[name]!)}`)
    .join('&')
  const own: Record<string, string> =
    range === undefined ? {} : { range: `bytes=${range.start}-${range.start + range.length - 1}` }
  if (options.cacheControl !== undefined && (method === 'PUT' || method === 'POST'))
    own['cache-control'] = options.cacheControl
  // A bucket with Object Lock requires a checksum.
  if (body !== undefined) own['content-md5'] = hash('md5', body, 'base64')
  const headers = signedHeaders({ method, url, headers: own }, await credentials(), new Date())
  const late = new AbortController()
  const allow = (bytes: number) =>
    setTimeout(() => late.abort(new Error('no answer came in time')), answerMsMax + bytes / bytesPerMsMin)
  let timer = allow(body?.length ?? 0)
  try {
    const response = await fetch(url, {
      method,
      headers,
      body: (body as Uint8Array<ArrayBuffer> | undefined) ?? null,
      // The session token must not go to another host.
      redirect: 'manual',
      signal: signal === undefined ? late.signal : AbortSignal.any([signal, late.signal]),
    })
    clearTimeout(timer)
    timer = allow(range?.length ?? 0)
    const bytes = await bodyOf(response, Math.max(range?.length ?? 0, xmlBytesMax))
    return { status: response.status, headers: response.headers, body: bytes }
  } finally {
    clearTimeout(timer)
  }
}

/**
 * The headers to send, with AWS Signature Version 4. The body is not signed unless `x-amz-content-sha256` is given. An upload has a
 * signed `content-md5` instead.
 */
export function signedHeaders(
  { method, url, headers }: { readonly method: string; readonly url: URL; readonly headers: Record<string, string> },
  { region, ...credentials }: S3Credentials,
  now: Date,
): Record<string, string> {
  const time = now.toISOString().replace(/[-:]|\.\d+/g, '')
  const request = {
    service: 's3',
    region,
    method,
    host: url.host,
    path: url.pathname + url.search,
    headers: { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD', 'x-amz-date': time, ...headers },
    // By default, aws4 leaves the range unsigned.
    extraHeadersToInclude: { range: true },
  }
  return aws4.sign(request, credentials).headers as Record<string, string>
}

/** Escapes everything but the unreserved characters of RFC 3986. */
const uriEncode = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`)

async function bodyOf({ body }: Response, bytesMax: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  let size = 0
  for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
    size += chunk.length
    if (size > bytesMax) throw new Error('the answer is longer than what was asked for')
    chunks.push(chunk)
  }
  return new Uint8Array(Buffer.concat(chunks))
}

/** The text of the first XML element with this name. */
export function elementIn({ body }: S3Answer, name: string): string | undefined {
  return new RegExp(`<${name}>([^<]{1,1024})</${name}>`).exec(Buffer.from(body).toString())?.[1]
}

function refusal({ method, path }: S3Request, answer: S3Answer): Error {
  const code = /^\w{1,64}$/.exec(elementIn(answer, 'Code') ?? '')?.[0]
  const advice = answer.status === 403 ? ': check the credentials and their rights, including s3:ListBucket' : ''
  return new Error(`S3 returned ${answer.status}${code === undefined ? '' : ` ${code}`} for ${method} ${path}${advice}`)
}

/** The error itself is not passed on: it can quote a header, and with it the session token. */
function connectionFailure({ cause }: TypeError): Error {
  if (!(cause instanceof Error)) return new Error('the URL or the credentials contain characters that are not allowed')
  return new Error((cause as NodeJS.ErrnoException).code ?? cause.message, { cause })
}
