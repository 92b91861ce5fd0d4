/**
 * An archive in an object store that speaks S3 (https://docs.aws.amazon.com/AmazonS3/latest/API/).
 *
 * Invariant: when `remove` resolves, the bucket has no version of the object.
 */
import { utf8 } from '@cipherlog/core'
import type { Pieces } from '../../disk/holes.ts'
import { type Archive, answered, archivePieceBytes } from '../archive.ts'
import { BlockCache } from './block-cache.ts'
import { elementIn, send, type S3Options } from './requests.ts'

/** Most packs fit into one block, and then take one request. */
const blockBytes = 1024 * 1024
/** Longer reads are copies of whole files, which would only push other blocks out of the cache. */
const cachedReadBytesMax = 2 * blockBytes
/** Versions of one object that are deleted in one attempt. */
const versionsMax = 1000

/** A range of an object, and the size of the whole. */
interface Part {
  readonly size: number
  readonly bytes: Uint8Array
}

export function s3Archive(options: S3Options): Archive {
  const { url } = options
  const cache = new BlockCache<Part | undefined>()
  const blockOf = (path: string, block: number) =>
    cache.get(path, block, () => getPart(options, path, block * blockBytes, blockBytes))
  const change = (path: string, work: () => Promise<void>) => answered(url, work).finally(() => cache.forget(path))

  async function read(path: string, start: number, length: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(length)
    for (let at = 0; at < length;) {
      const isCached = length <= cachedReadBytesMax
      const part = await (isCached
        ? blockOf(path, Math.floor((start + at) / blockBytes))
        : getPart(options, path, start + at, Math.min(archivePieceBytes, length - at)))
      if (part === undefined) throw new Error(`${path} is missing`)
      const skipped = isCached ? (start + at) % blockBytes : 0
      const wanted = part.bytes.subarray(skipped, skipped + length - at)
      if (wanted.length === 0) throw new Error(`${path} ends too early`)
      bytes.set(wanted, at)
      at += wanted.length
    }
    return bytes
  }

  return {
    size: (path) => answered(url, async () => (await blockOf(path, 0))?.size),
    read: (path, start, length) => answered(url, () => read(path, start, length)),
    write: (path, size, piece) =>
      change(path, async () => {
        if (size > archivePieceBytes) await putInParts(options, path, size, piece)
        else await send(options, { method: 'PUT', path, body: await piece(0, size) })
      }),
    remove: (path) => change(path, () => deleteVersions(options, path)),
  }
}

/** Undefined if there is no such object. The part is shorter where the object ends. */
async function getPart(options: S3Options, path: string, start: number, length: number): Promise<Part | undefined> {
  const request = { method: 'GET', path, range: { start, length }, expected: [404, 416] } as const
  const { status, headers, body: bytes } = await send(options, request)
  if (status === 404) return undefined
  // The range begins past the end, as every range of an empty object does.
  if (status === 416) return { size: 0, bytes: new Uint8Array(0) }
  if (status === 200 && start === 0) return { size: bytes.length, bytes }
  const [, first, size] = (/^bytes (\d{1,10})-\d+\/(\d{1,10})$/.exec(headers.get('content-range') ?? '') ?? []).map(
    Number,
  )
  if (first === start && size !== undefined && bytes.length === Math.min(length, size - start)) return { size, bytes }
  throw new Error(`the answer for ${path} is not the range that was asked for`)
}

async function putInParts(options: S3Options, path: string, size: number, piece: Pieces): Promise<void> {
  const uploadId = elementIn(await send(options, { method: 'POST', path, query: { uploads: '' } }), 'UploadId')
  if (uploadId === undefined) throw new Error(`the upload of ${path} got no id`)
  try {
    let parts = ''
    for (let at = 0, number = 1; at < size; at += archivePieceBytes, number++) {
      const body = await piece(at, Math.min(archivePieceBytes, size - at))
      const { headers } = await send(options, {
        method: 'PUT',
        path,
        query: { partNumber: `${number}`, uploadId },
        body,
      })
      parts += `<Part><PartNumber>${number}</PartNumber><ETag>${headers.get('etag')}</ETag></Part>`
    }
    const body = utf8(`<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`)
    // This call can report an error with status 200.
    const code = elementIn(await send(options, { method: 'POST', path, query: { uploadId }, body }), 'Code')
    if (code !== undefined) throw new Error(`the upload of ${path} was not completed: ${code.slice(0, 64)}`)
  } catch (error) {
    // An upload that is left open costs space. If this request fails too, the first error is the more useful one.
    await send(options, { method: 'DELETE', path, query: { uploadId } }).catch(() => {})
    throw error
  }
}

/**
 * In a bucket with versioning, a plain DELETE only hides the object behind a delete marker. So the current version or
 * marker is deleted by its id until none is left. Unlike a listing, this does not need to know which part of the URL is
 * the bucket.
 */
async function deleteVersions(options: S3Options, path: string): Promise<void> {
  const deleteOne = (query: Readonly<Record<string, string>>, ...expected: number[]) =>
    send(options, { method: 'DELETE', path, query, expected: [404, ...expected] })
  const isMarker = (headers: Headers): boolean => headers.get('x-amz-delete-marker') === 'true'
  for (let count = 0; count < versionsMax; count++) {
    const { status, headers } = await send(options, { method: 'HEAD', path, expected: [404] })
    // An object that was written while versioning was off has the id `null`, which some stores leave out.
    const versionId = headers.get('x-amz-version-id') ?? (isMarker(headers) ? 'null' : undefined)
    if (versionId === undefined && status === 404) return
    // A store without versioning may name a version all the same, and answer 501 to its deletion.
    if (versionId !== undefined && (await deleteOne({ versionId }, 501)).status !== 501) continue
    if (isMarker((await deleteOne({})).headers)) await deleteOne({ versionId: 'null' })
  }
  throw new Error(`${path} still has versions after ${versionsMax} deletions`)
}
