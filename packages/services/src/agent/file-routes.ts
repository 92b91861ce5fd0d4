/** The agent's calls on files. Their bytes pass through as streams, so the limit on bodies does not apply. */
import type { FilePutOptions } from '@cipherlog/client'
import { parseExactJson } from '@cipherlog/common/exact-json'
import { CipherlogError } from '@cipherlog/core'
import { z } from 'zod'
import { bytesIn, rangeOf } from './byte-range.ts'
import { RequestError } from './errors.ts'
import { anyValue, callQuery, fileAnswer, fileBody, present, route, storedFile } from './route.ts'
import {
  attribution,
  attributionOf,
  conditionOf,
  confirmed,
  pageOf,
  paging,
  replacing,
  scope,
  scopeOf,
  subjectAndExpiryOf,
} from './value-routes.ts'

const timeoutMs = callQuery.timeoutMs.describe('The time limit of each step, in milliseconds.')

const get = route({
  id: 'getFile',
  method: 'GET',
  path: '/v1/files/{namespace}/{name}',
  summary: 'Stream a file, whose position is the ETag; a later failure breaks the connection',
  description:
    '`Repr-Digest` has the SHA-256 of the file. Resume a download with `Range` and `If-Range`. The agent reads the ' +
    'bytes before a range too. It proves each part, and checks the hash if the range reaches the last part.',
  query: z.strictObject({ ...scope, confirmed, timeoutMs }),
  headers: ['range', 'if-range'],
  answer: fileAnswer,
  async handle({
    log,
    namespace,
    name,
    query: { partition, withoutPartition, confirmed, timeoutMs },
    headers: asked,
    isHead,
    untilLeft,
  }) {
    const file = await log.files(namespace, { partition, withoutPartition }).get(name, { confirmed, timeoutMs })
    if (file === undefined)
      throw new CipherlogError('ERR_NOT_FOUND', `No file is stored under ${JSON.stringify(name)} in ${namespace}.`)
    const { size } = file
    const etag = `"${file.position}"`
    const digest = `sha-256=:${Buffer.from(file.sha256, 'hex').toString('base64')}:`
    const headers = { etag, 'content-length': size, 'accept-ranges': 'bytes', 'repr-digest': digest }
    if (isHead) return { chunks: [], headers }
    const range = (asked['if-range'] ?? etag) === etag ? rangeOf(asked.range ?? '', size) : undefined
    const chunks = file.stream({ timeoutMs, signal: untilLeft() })
    if (range === undefined) return { chunks, headers }
    const { start, end } = range
    const ofRange = { 'content-length': end - start, 'content-range': `bytes ${start}-${end - 1}/${size}` }
    return { status: 206, chunks: bytesIn(chunks, range), headers: { ...headers, ...ofRange } }
  },
})

const put = route({
  id: 'putFile',
  method: 'PUT',
  path: get.path,
  summary: 'Store a file of any size, whole or not at all',
  query: z.strictObject({
    ...scope,
    ...replacing,
    ...attribution,
    meta: z.string().optional().describe('JSON that lists show with the file.'),
    timeoutMs,
  }),
  headers: ['if-match', 'if-none-match'],
  body: fileBody,
  answer: storedFile,
  async handle(call) {
    const { log, namespace, name, query, body } = call
    const { timeoutMs } = query
    const options = {
      ...subjectAndExpiryOf(query),
      ...attributionOf(query),
      timeoutMs,
      meta: parseMeta(query.meta),
      ...conditionOf(call),
    }
    const { position, size, sha256 } = await log.files(namespace, scopeOf(query)).put(name, body, options)
    return { json: { position, size, sha256 }, position }
  },
})

function parseMeta(json: string | undefined): FilePutOptions['meta'] {
  if (json === undefined) return undefined
  const meta = parseExactJson(json, 'meta, ')
  if (meta === undefined) throw new RequestError(400, 'The parameter meta is not JSON. Put text in quotation marks.')
  return meta as FilePutOptions['meta']
}

const remove = route({
  id: 'deleteFile',
  method: 'DELETE',
  path: get.path,
  summary: 'Delete a file',
  query: z.strictObject({ ...scope, ...attribution, timeoutMs }),
  headers: ['if-match'],
  answer: z.strictObject({ wasStored: z.boolean() }),
  async handle(call) {
    const { timeoutMs } = call.query
    const files = call.log.files(call.namespace, scopeOf(call.query))
    return {
      json: {
        wasStored: await files.delete(call.name, { timeoutMs, ...attributionOf(call.query), ...conditionOf(call) }),
      },
    }
  },
})

const list = route({
  id: 'listFiles',
  method: 'GET',
  path: '/v1/files/{namespace}',
  summary: 'Read a page of the names and sizes of files',
  query: z.strictObject({
    ...scope,
    prefix: z.string().optional().describe('Only names that begin with this text.'),
    ...paging,
    confirmed,
    timeoutMs,
  }),
  answer: z.strictObject({
    entries: z.array(z.strictObject({ name: z.string(), ...storedFile.shape, meta: anyValue.optional() })),
    next: z.string().optional().describe('Absent on the last page.'),
  }),
  handle: ({ log, namespace, query: { partition, withoutPartition, limit = 256, ...range } }) =>
    pageOf(
      () => log.files(namespace, { partition, withoutPartition }).list({ ...range, limit }),
      limit,
      ({ name, position, size, sha256, meta }) => present({ name, position, size, sha256, meta }),
    ),
})

export const fileRoutes = [get, put, remove, list]
