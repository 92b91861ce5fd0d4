/**
 * The trail as files over HTTP: C2SP tlog-tiles (https://c2sp.org/tlog-tiles) with its content types and caching. The
 * growing files of Cipherlog (`tile/bundle`, `tile/body`) also support range requests (RFC 9110 §14).
 *
 * A log has a URL prefix and an origin. Both end with cluster, group and generation. Under such a prefix a file of the
 * tree has the same bytes forever, so caches may keep it. A URL without these parts means the current log. After a
 * restore, or with another cluster at the same address, it has other bytes, so no cache may keep it.
 *
 * Paths come from clients. Only paths of the trail's grammar pass this module, so none can leave the root folder.
 */
import { emptyBytes, utf8 } from '@cipherlog/core'
import type { TrailFile } from '@cipherlog/storage'
import type { NodeApi } from '../../node-api.ts'
import { isTrailPath } from '../../pipeline/repair/trail-path.ts'
import type { TrailOfLog } from './trail-of-log.ts'

/** Bytes that are read from disk at once. A slow reader takes no more memory than this. */
export const chunkBytes = 262_144

/** The parts of a response that are the same in HTTP/1.1 and HTTP/2. */
export interface TrailResponse {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: AsyncIterable<Uint8Array>
}

/** Cluster, group and generation of an origin, or the generation alone; then the path. */
const prefixPattern = /^((?:[0-9a-f]{16}\/[0-9a-f]{32}\/)?(?:0|[1-9]\d{0,14}))\/(.*)$/s

/**
 * @param url - the part after `/trail/`, not decoded: the grammar needs no escapes.
 * @param range - the Range header, if any.
 */
export async function trailResponse(
  node: Pick<NodeApi, 'trailFile' | 'bodiesArePublic'>,
  trailOfLog: TrailOfLog,
  url: string,
  range: string | undefined,
): Promise<TrailResponse> {
  const [, log, path = url] = prefixPattern.exec(url) ?? []
  const isBody = path.startsWith('tile/body/')
  if (!isTrailPath(path) || (isBody && !node.bodiesArePublic())) return notFound
  const file = await (log === undefined ? node : trailOfLog(log))?.trailFile(path)
  if (file === undefined) return notFound
  const isForEver = file.immutable && log?.includes('/') === true && path.startsWith('tile/') && !isBody
  const headers: Record<string, string> = {
    'content-type': contentType(path),
    // Bodies can be erased in place, checkpoints are replaced.
    'cache-control': isForEver ? 'public, max-age=31536000, immutable' : 'no-cache',
    'accept-ranges': 'bytes',
  }
  const part = range === undefined ? undefined : parseRange(range, file.size)
  if (part === 'unsatisfiable') {
    // A cache stores answers by URL, and may hold other ranges of this file.
    const size = { 'cache-control': 'no-cache', 'content-range': `bytes */${file.size}` }
    return { status: 416, headers: { ...headers, ...size }, body: bodyOf(emptyBytes) }
  }
  const { start, length } = part ?? { start: 0, length: file.size }
  headers['content-length'] = String(length)
  if (part === undefined) return { status: 200, headers, body: chunks(file, start, length) }
  headers['content-range'] = `bytes ${start}-${start + length - 1}/${file.size}`
  return { status: 206, headers, body: chunks(file, start, length) }
}

const notFound: TrailResponse = { status: 404, headers: { 'cache-control': 'no-cache' }, body: bodyOf(emptyBytes) }

function contentType(path: string): string {
  if (path.startsWith('checkpoint')) return 'text/plain; charset=utf-8'
  return path === 'policy-chain' ? 'application/cbor' : 'application/octet-stream'
}

/**
 * Parses one range of bytes. Undefined for headers that a server may ignore: other units, several ranges, an invalid
 * range.
 */
function parseRange(
  header: string,
  size: number,
): { readonly start: number; readonly length: number } | 'unsatisfiable' | undefined {
  const match = /^bytes=(\d{0,15})-(\d{0,15})$/.exec(header)
  if (match === null) return undefined
  const [, first, last] = match
  if (first === '') {
    if (last === '') return undefined
    const length = Math.min(Number(last), size)
    return length === 0 ? 'unsatisfiable' : { start: size - length, length }
  }
  const start = Number(first)
  const end = last === '' ? size - 1 : Math.min(Number(last), size - 1)
  if (last !== '' && Number(last) < start) return undefined
  return start >= size ? 'unsatisfiable' : { start, length: end - start + 1 }
}

export async function* chunks(file: Pick<TrailFile, 'read'>, start: number, length: number): AsyncIterable<Uint8Array> {
  for (let at = 0; at < length; at += chunkBytes) {
    yield await file.read(start + at, Math.min(chunkBytes, length - at))
  }
}

/** A body of bytes that are in memory. */
export async function* bodyOf(bytes: Uint8Array): AsyncIterable<Uint8Array> {
  for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes)
}

export function jsonResponse(value: object): TrailResponse {
  const bytes = utf8(JSON.stringify(value))
  const headers = {
    'content-type': 'application/json',
    'content-length': String(bytes.length),
    'cache-control': 'no-cache',
  }
  return { status: 200, headers, body: bodyOf(bytes) }
}

/** A response with one line of text, or without a body. */
export function textResponse(status: number, line?: string): TrailResponse {
  const headers = { 'content-type': 'text/plain', 'cache-control': 'no-cache' }
  return { status, headers, body: bodyOf(line === undefined ? emptyBytes : utf8(`${line}\n`)) }
}
