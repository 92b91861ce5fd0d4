/** Reads the parts of an HTTP request. Input that would reach the log in another form than it was sent is refused. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { finished } from 'node:stream'
import { MIMEType } from 'node:util'
import type { Value } from '@cipherlog/client'
import { parseExactJson, syntaxProblem } from '@cipherlog/common/exact-json'
import { nearest, plainBytes } from '@cipherlog/core'
import { fileBytesMax } from '@cipherlog/value/file-manifest'
import type { z } from 'zod'
import type { DigestCheck } from './content-digest.ts'
import { RequestError } from './errors.ts'

const bodyBytesMax = 8 * 2 ** 20
/** The time for a whole body, or for the next chunk of a file. */
const bodyMsMax = 300_000

export const mediaTypes = { json: 'application/json', text: 'text/plain', bytes: 'application/octet-stream' } as const

/** Decodes a part of a URL. `URLSearchParams` would replace bytes that are not UTF-8, and so change a name. */
export function decoded(part: string): string {
  try {
    // Node gives each byte of a URL as one character.
    return decodeURIComponent(part.replaceAll(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`))
  } catch {
    throw new RequestError(400, 'The URL is not percent-encoded UTF-8. Write a percent sign as %25.')
  }
}

export function queryOf(text: string): Record<string, string> {
  const query = new Map<string, string>()
  for (const pair of text.replaceAll('+', ' ').split('&')) {
    if (pair === '') continue
    const at = pair.includes('=') ? pair.indexOf('=') : pair.length
    const name = decoded(pair.slice(0, at))
    if (query.has(name)) throw new RequestError(400, `The query has the parameter ${JSON.stringify(name)} twice.`)
    query.set(name, decoded(pair.slice(at + 1)))
  }
  return Object.fromEntries(query)
}

/** @param where - such as `The query`. */
export function checked<T>(schema: z.ZodType<T>, input: unknown, where: string): T {
  const result = schema.safeParse(input)
  if (result.success) return result.data
  const { path, message } = schema.safeParse(input, { error: withNearestKey }).error!.issues[0]!
  throw new RequestError(400, `${where} is not valid${path.length === 0 ? '' : ` at ${path.join('.')}`}: ${message}.`)
}

function withNearestKey(issue: z.core.$ZodRawIssue): string | undefined {
  if (issue.code !== 'unrecognized_keys') return undefined
  const [key, known] = [issue.keys[0]!, Object.keys((issue.inst as z.ZodObject).shape)]
  const meant = nearest(key, known)
  const advice = meant === undefined ? `it takes ${known.join(', ') || 'none'}` : `the nearest known one is ${meant}`
  return `Unrecognized key: ${JSON.stringify(key)}; ${advice}`
}

/** 0 for a body in chunks. @throws RequestError if it announces too many bytes. */
export function announcedBytes({ headers }: IncomingMessage): number {
  const bytes = Number(headers['content-length'] ?? 0)
  if (bytes > bodyBytesMax) throw tooLarge()
  return bytes
}

/** @throws RequestError if the request announces more bytes than a file can have. */
export function checkFileSize({ headers }: IncomingMessage): void {
  if (Number(headers['content-length'] ?? 0) > fileBytesMax)
    throw new RequestError(413, `A file has at most ${fileBytesMax} bytes. Divide it.`)
}

const tooLarge = () =>
  new RequestError(413, `A body has at most ${bodyBytesMax} bytes. Divide the value, or store it as a file.`)

/** @throws RequestError unless the body has one of these types, in UTF-8 and not compressed. */
export function mediaTypeOf({ headers }: IncomingMessage, accepted: readonly string[], ifMissing = ''): string {
  const { 'content-type': given = ifMissing, 'content-encoding': encoding = 'identity' } = headers
  if (encoding.toLowerCase() !== 'identity')
    throw new RequestError(415, 'The agent does not decompress a body. Send it without Content-Encoding.')
  if (accepted.includes(given)) return given
  const type = /^[\w.+-]+\/[\w.+-]+\s*(?:;|$)/.test(given) ? new MIMEType(given) : undefined
  if (type === undefined || !accepted.includes(type.essence))
    throw new RequestError(415, `Set Content-Type to ${accepted.join(' or ')}. It is ${JSON.stringify(given)}.`)
  const charset = type.params.get('charset') ?? 'utf-8'
  if (type.essence === mediaTypes.bytes || /^(?:utf-?8|us-ascii)$/i.test(charset)) return type.essence
  throw new RequestError(415, `Text must be UTF-8, not ${charset}. Convert it, or send it as ${mediaTypes.bytes}.`)
}

/**
 * The rest of a body that is refused is dropped as it arrives, so that its sender gets to read the error.
 * @param admit - gets the length so far, and may throw.
 */
export function bodyOf(request: IncomingMessage, admit: (bytes: number) => void): Promise<Uint8Array> {
  const late = disconnectLater(request)
  return new Promise<Uint8Array>((resolve, reject) => {
    const chunks: Buffer[] = []
    let bytes = 0
    request.on('data', function take(chunk: Buffer) {
      try {
        if ((bytes += chunk.length) > bodyBytesMax) throw tooLarge()
        admit(bytes)
        chunks.push(chunk)
      } catch (error) {
        chunks.length = 0
        request.off('data', take).resume()
        reject(error as Error)
      }
    })
    request.on('end', () => resolve(plainBytes(Buffer.concat(chunks.splice(0)))))
    request.on('error', () => reject(endedEarly()))
  }).finally(() => clearTimeout(late))
}

/** The body of a file, which is read no faster than it is used. As in {@link bodyOf}, an unused rest is dropped. */
export async function* chunksOf(response: ServerResponse, digests: DigestCheck): AsyncGenerator<Uint8Array> {
  const { req: request } = response
  if (request.headers.expect !== undefined) response.writeContinue()
  let late = disconnectLater(request)
  try {
    for await (const chunk of request.iterator({ destroyOnReturn: false })) {
      clearTimeout(late)
      digests.update(chunk as Buffer)
      yield chunk as Buffer
      late = disconnectLater(request)
    }
  } catch {
    throw endedEarly()
  } finally {
    clearTimeout(late)
    request.resume()
  }
  digests.finish()
}

/**
 * Sends an answer at once, but ends it only after the request. Node would otherwise close the connection of a caller that is
 * still sending, which then gets a broken pipe instead of the answer (RFC 9112, section 9.6).
 */
export function endAfterRequest(response: ServerResponse, body: Uint8Array): void {
  const { req: request } = response
  if (request.complete) return void response.end(body)
  response.write(body)
  const late = disconnectLater(request)
  response.once('close', () => clearTimeout(late))
  finished(request.resume(), () => response.end())
}

const disconnectLater = ({ socket }: IncomingMessage) => setTimeout(() => socket.destroy(), bodyMsMax).unref()
const endedEarly = () => new RequestError(400, 'The connection ended before the body did.')

const [quote, backslash, comma, colon, bracket, brace] = Buffer.from('"\\,:[{')
/** The memory of a parsed object or array, of a name in an object, and of any further item. */
const [containerBytes, nameBytes, itemBytes] = [96, 64, 24]
const parsedBytesMax = 64 * 2 ** 20

/** Estimates the memory of the objects in a JSON text, without parsing it. @throws RequestError if that is too much. */
export function parsedBytesOf(json: Uint8Array): number {
  let bytes = 0
  for (let [at, isInText] = [0, false]; at < json.length; at++) {
    const byte = json[at]
    if (byte === backslash) at++
    else if (byte === quote) isInText = !isInText
    else if (isInText) continue
    else if (byte === bracket || byte === brace) bytes += containerBytes
    else if (byte === colon) bytes += nameBytes
    else if (byte === comma) bytes += itemBytes
  }
  if (bytes <= parsedBytesMax) return bytes
  throw new RequestError(413, `The JSON has too many parts. Divide the value, or send it as ${mediaTypes.text}.`)
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

export function valueOf(body: Uint8Array, mediaType: string): Value {
  if (mediaType === mediaTypes.bytes) return body
  let text: string
  try {
    text = utf8.decode(body)
  } catch {
    throw new RequestError(400, `The body is not UTF-8. Convert it, or send it as ${mediaTypes.bytes}.`)
  }
  if (mediaType === mediaTypes.text) return text
  const json = text.replace(/^\ufeff/, '')
  const value = parseExactJson(json, 'The body, ')
  if (value === undefined) throw new RequestError(400, `The body is not JSON: ${syntaxProblem(json)}.`)
  return value as Value
}
