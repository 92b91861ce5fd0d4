/** The agent's calls on `kv` namespaces. */
import type {
  Attribution,
  Cipherlog,
  KvOptions,
  Listed,
  LookupValue,
  NameWriteOptions,
  Transaction,
  Value,
  Version,
} from '@cipherlog/client'
import { parseExactJson, toStrictJson } from '@cipherlog/common/exact-json'
import { parseLookupValue, type LookupType } from '@cipherlog/common/lookup-values'
import { CipherlogError, fromBase64, Semaphore, toHex } from '@cipherlog/core'
import { z } from 'zod'
import { RequestError } from './errors.ts'
import {
  answerTo,
  anyValue,
  callQuery,
  fieldsOf,
  flag,
  position,
  present,
  problemAfterWrite,
  route,
  valueFields,
  wholeNumber,
  writeQuery,
  written,
  writtenOf,
  type Answer,
  type Call,
} from './route.ts'

export const partition = z.string().optional().describe('The partition, such as a tenant.')
export const scope = {
  partition,
  withoutPartition: flag.describe('With `true`, the call has no partition, although the schema declares partitions.'),
}
export const scopeOf = ({ partition, withoutPartition }: KvOptions): KvOptions => ({ partition, withoutPartition })
export const tags = z.record(z.string(), z.string()).optional().describe('Up to four tags of an appended record.')
export const confirmed = flag.describe('With `true`, a quorum of replicas must sign the answer.')
const early = z
  .enum(['quorum'])
  .optional()
  .describe('With `quorum`, a new value does not wait for its checkpoint: a quorum of replicas signs it instead.')
const expiresIn = z.string().optional().describe('The value expires after this time, such as `15m`.')
export const subject = z.string().optional().describe('The person or thing that the value is about, for its erasure.')

export const attribution = {
  by: z.string().optional().describe('Who makes the write, as the writer says. It is sealed with the value.'),
  reason: z.string().optional().describe('Why the write is made. It is sealed with the value.'),
}
export const attributionOf = ({ by, reason }: Attribution): Attribution => ({ by, reason })

/** The fields of an answer that say who has made a write, and when. */
export const authorFields = {
  client: z.string().describe('The id of the writer, in hex.'),
  writer: z
    .strictObject({ label: z.string().optional(), revoked: z.strictObject({ reason: z.string() }).optional() })
    .describe('The label of that client, and its revocation.'),
  ...attribution,
  logTime: z.int().describe('Milliseconds since 1970.'),
}
export const authorOf = ({ client, writer, by, reason, logTime }: Pick<Version, keyof typeof authorFields>) => ({
  client: toHex(client),
  writer: { ...writer },
  by,
  reason,
  logTime,
})

/** The parameters of a put, which replaces the subject and the expiry of the present value. */
export const replacing = {
  subject,
  expiresIn,
  withoutSubject: flag.describe(
    'With `true`, the write has no subject, although the present value or the schema has one.',
  ),
  withoutExpiry: flag.describe(
    'With `true`, the write has no expiry, although the present value or the schema has one.',
  ),
}

export function subjectAndExpiryOf(query: Partial<z.infer<z.ZodObject<typeof replacing>>>) {
  const { subject, expiresIn, withoutSubject = false, withoutExpiry = false } = query
  if ((withoutSubject && subject !== undefined) || (withoutExpiry && expiresIn !== undefined))
    throw new RequestError(400, 'withoutSubject excludes subject, and withoutExpiry excludes expiresIn.')
  return { subject: withoutSubject ? null : subject, expiresIn, expiresAt: withoutExpiry ? null : undefined }
}

export function conditionOf({ headers }: Pick<Call<unknown, unknown>, 'headers'>): NameWriteOptions {
  const { 'if-match': match, 'if-none-match': noneMatch, 'idempotency-key': idempotencyKey } = headers
  if (noneMatch !== undefined && (noneMatch !== '*' || match !== undefined))
    throw new RequestError(400, 'If-None-Match takes only *, and cannot be combined with If-Match.')
  if (noneMatch !== undefined) return { idempotencyKey, ifAbsent: true }
  // To the SDK, `ifPosition: undefined` is a condition too.
  return match === undefined ? { idempotencyKey } : { idempotencyKey, ifPosition: positionIn(match) }
}

/** A position, or the ETag that quotes it. Any other text would fail as a condition forever. */
function positionIn(text: string): string {
  const bare = text.replace(/^"(.*)"$/, '$1')
  if (/^[^\s"]+#(0|[1-9]\d*)\.(0|[1-9]\d*)$/.test(bare)) return bare
  throw new RequestError(
    400,
    `${JSON.stringify(text.slice(0, 300))} is not a position; send the ETag of a read or a write.`,
  )
}

/** A page ends once its JSON has this length. */
const pageLengthMax = 4 * 2 ** 20
/** Each list holds an answer of a node before it opens the values, so further lists wait. */
const lists = new Semaphore(2)

export const paging = {
  after: z.string().optional().describe('The `next` of the previous page.'),
  limit: wholeNumber(10_000).describe(
    'The number of entries, at most 10,000. Default: 256. A page also ends after 4 MiB.',
  ),
}

const page = z.strictObject({
  entries: z.array(z.strictObject({ name: z.string(), ...valueFields, position })),
  next: z.string().optional().describe('Absent on the last page.'),
})

const entryOfValue = ({ name, value, position }: Listed): Value => ({ name, ...fieldsOf(value), position })

export function pageOf<T extends Pick<Listed, 'cursor'>>(
  start: () => AsyncIterable<T>,
  limit: number,
  entryOf: (listed: T) => Value,
): Promise<Answer> {
  return lists.take(async (): Promise<Answer> => {
    const entries: Value[] = []
    let length = 0
    for await (const listed of start()) {
      entries.push(entryOf(listed))
      length += toStrictJson(entries.at(-1)!).length
      if (entries.length === limit || length >= pageLengthMax) return { json: { entries, next: listed.cursor } }
    }
    return { json: { entries } }
  })
}

const get = route({
  id: 'get',
  method: 'GET',
  path: '/v1/kv/{namespace}/{name}',
  summary: 'Read the newest value of a name',
  description:
    'The answer is JSON, or the stored bytes if the value is bytes. With `Accept: text/plain`, a string is sent as ' +
    'the text itself.',
  query: z.strictObject({ ...scope, confirmed, early, ...callQuery }),
  answer: anyValue,
  async handle({ log, namespace, name, query: { partition, withoutPartition, ...options } }) {
    const read = await log.kv(namespace, { partition, withoutPartition }).get(name, options)
    if (read !== undefined) return { value: read.value, position: read.position }
    throw new CipherlogError('ERR_NOT_FOUND', `Nothing is stored under ${JSON.stringify(name)} in ${namespace}.`)
  },
})

const put = route({
  id: 'put',
  method: 'PUT',
  path: get.path,
  summary: 'Store a value under a name',
  description:
    '`application/json` stores the JSON value, `text/plain` a string, and `application/octet-stream` bytes. JSON that' +
    ' would lose something, such as further digits or a repeated field, is refused.',
  query: z.strictObject({ ...scope, ...replacing, ...attribution, ...writeQuery }),
  headers: ['if-match', 'if-none-match', 'idempotency-key'],
  body: anyValue,
  answer: written,
  handle(call) {
    const { log, namespace, name, query, body } = call
    const options = {
      ...subjectAndExpiryOf(query),
      ...attributionOf(query),
      timeoutMs: query.timeoutMs,
      ...conditionOf(call),
    }
    return answerTo(log.kv(namespace, scopeOf(query)).put(name, body, options), query)
  },
})

const remove = route({
  id: 'delete',
  method: 'DELETE',
  path: get.path,
  summary: 'Delete a name, and keep its history',
  query: z.strictObject({ ...scope, subject, ...attribution, ...writeQuery }),
  headers: ['if-match', 'idempotency-key'],
  answer: written,
  handle(call) {
    const { log, namespace, name, query } = call
    const { subject, timeoutMs } = query
    const options = { subject, timeoutMs, ...attributionOf(query), ...conditionOf(call) }
    return answerTo(log.kv(namespace, scopeOf(query)).delete(name, options), query)
  },
})

const list = route({
  id: 'list',
  method: 'GET',
  path: '/v1/kv/{namespace}',
  summary: 'Read a page of names and values',
  query: z.strictObject({
    ...scope,
    prefix: z.string().optional().describe('Only names that begin with this text.'),
    from: z.string().optional().describe('In an ordered namespace: the first name.'),
    to: z.string().optional().describe('In an ordered namespace: the name before which the list ends.'),
    ...paging,
    confirmed,
    early,
    ...callQuery,
  }),
  answer: page,
  handle: ({ log, namespace, query: { partition, withoutPartition, limit = 256, ...range } }) =>
    pageOf(() => log.kv(namespace, { partition, withoutPartition }).list({ ...range, limit }), limit, entryOfValue),
})

const history = route({
  id: 'history',
  method: 'GET',
  path: '/v1/history/{namespace}/{name}',
  summary: 'Read a page of the values and deletions of a name, the newest first',
  query: z.strictObject({ ...scope, ...paging, ...callQuery }),
  answer: z.strictObject({
    entries: z.array(
      z.strictObject({
        op: z.enum(['put', 'delete']),
        ...valueFields,
        position,
        ...authorFields,
        problem: z.string().optional().describe('The code of the error that kept the value out.'),
      }),
    ),
    next: page.shape.next,
  }),
  handle({ log, namespace, name, query: { partition, withoutPartition, limit = 256, after, timeoutMs } }) {
    async function* versions() {
      // The range includes the version at `until`, which the previous page has had.
      const range = { until: after && positionIn(after), limit: limit + 1, timeoutMs }
      for await (const version of log.kv(namespace, { partition, withoutPartition }).history(name, range))
        if (version.position !== range.until) yield { ...version, cursor: version.position }
    }
    return pageOf(versions, limit, (version) => {
      const { op, value, position, problem } = version
      return present({ op, ...fieldsOf(value), position, ...authorOf(version), problem })
    })
  },
})

const find = route({
  id: 'find',
  method: 'GET',
  path: '/v1/indexes/{namespace}/{name}',
  summary: 'Read a page of the records that have a value in an index',
  query: z
    .strictObject({
      value: z.string().optional().describe('The text to look for.'),
      json: z
        .string()
        .optional()
        .describe('Instead of `value`: a number, a boolean, or a list with a value for each field, as JSON.'),
      type: z
        .string()
        .transform((text) => text.split(','))
        .pipe(z.array(z.enum(['json', 'date', 'bytes'])))
        .optional()
        .describe(
          'For each value, separated by commas: `date` (ISO 8601), `bytes` (hex), or `json`, which leaves it as it is.',
        ),
      ...scope,
      ...paging,
      confirmed,
      ...callQuery,
    })
    .refine(({ value, json }) => (value === undefined) !== (json === undefined), 'expected either value or json'),
  answer: page,
  handle({ log, namespace, name, query }) {
    const { value, json, type, limit = 256, after, confirmed, timeoutMs } = query
    const given = value ?? parseExactJson(json!, 'json, ')
    if (given === undefined) throw new RequestError(400, 'The parameter json is not JSON. Send text as value.')
    const wanted = type === undefined ? given : withTypes([given].flat(), type)
    return pageOf(
      () => log.kv(namespace, scopeOf(query)).find(name, wanted as LookupValue, { limit, after, confirmed, timeoutMs }),
      limit,
      entryOfValue,
    )
  },
})

function withTypes(values: readonly unknown[], types: readonly LookupType[]): unknown[] {
  if (values.length !== types.length) throw new RequestError(400, 'The parameter type needs one type for each value.')
  return values.map((value, i) => {
    const type = types[i]!
    if (type === 'json') return value
    if (typeof value !== 'string') throw new RequestError(400, `A value of the type ${type} must be text.`)
    return parseLookupValue(value, type)
  })
}

const named = { namespace: z.string(), partition, name: z.string() }
const without = (what: string) => z.boolean().optional().describe(`With \`true\`, the write has no ${what}.`)
const target = { namespace: z.string(), partition, withoutPartition: without('partition') }
const about = { subject, withoutSubject: without('subject') }
const hasOneValue = [
  (write: object) => 'value' in write !== 'bytes' in write,
  'expected either value or bytes',
] as const
const transactionBody = z.strictObject({
  conditions: z
    .array(
      z.strictObject({
        ...target,
        ...named,
        position: position.nullable().describe('A position or an ETag. Null: the name has no value.'),
      }),
    )
    .max(256)
    .default([])
    .describe('The position that each of these names must still have.'),
  writes: z
    .array(
      z.discriminatedUnion('op', [
        z
          .strictObject({
            op: z.literal('put'),
            ...target,
            ...named,
            ...valueFields,
            ...about,
            expiresIn,
            withoutExpiry: without('expiry'),
          })
          .refine(...hasOneValue),
        z.strictObject({ op: z.literal('delete'), ...target, ...named, subject }),
        z.strictObject({ op: z.literal('append'), ...target, tags, ...valueFields, ...about }).refine(...hasOneValue),
      ]),
    )
    .max(256)
    .describe('The writes, whose `op` is `put`, `delete` or `append`.'),
})

async function run(tx: Transaction, log: Cipherlog, { conditions, writes }: z.infer<typeof transactionBody>) {
  const kvOf = (each: z.infer<z.ZodObject<typeof target>>) => log.kv(each.namespace, scopeOf(each))
  const expected = conditions.map(({ position }) => (position === null ? undefined : positionIn(position)))
  const reads = await Promise.all(conditions.map((condition) => tx.get(kvOf(condition), condition.name)))
  const failed = expected.findIndex((position, i) => position !== reads[i]?.position)
  if (failed !== -1) {
    throw new CipherlogError(
      'ERR_REJECTED_CHANGED',
      `The condition on ${JSON.stringify(conditions[failed]!.name)} does not hold, so nothing was written. Read the name again.`,
      { details: { condition: failed } },
    )
  }
  for (const write of writes) {
    if (write.op === 'delete') tx.delete(kvOf(write), write.name, { subject: write.subject })
    else {
      const value = write.bytes === undefined ? write.value! : fromBase64(write.bytes)
      const options = subjectAndExpiryOf(write)
      if (write.op === 'put') tx.put(kvOf(write), write.name, value, options)
      else tx.append(log.log(write.namespace, scopeOf(write)), value, { subject: options.subject, tags: write.tags })
    }
  }
}

const transaction = route({
  id: 'transaction',
  method: 'POST',
  path: '/v1/transactions',
  summary: 'Apply all writes if all conditions hold, and otherwise none',
  query: z.strictObject({ ...attribution, ...writeQuery }),
  body: transactionBody,
  answer: z.strictObject({
    writes: z
      .array(written)
      .optional()
      .describe('One for each written name, in the order of their first writes, and then one for each append.'),
    problem: z.string().optional().describe('The code of the error that kept `writes` out. All writes are applied.'),
  }),
  async handle({ log, query, body }): Promise<Answer> {
    const { timeoutMs } = query
    const done = await log.transaction((tx) => run(tx, log, body), { timeoutMs, ...attributionOf(query) })
    try {
      const writes = await done.writes({ timeoutMs })
      return { json: { writes: await Promise.all(writes.map((each) => writtenOf(each, query))) } }
    } catch (error) {
      return { json: { problem: problemAfterWrite(error) } }
    }
  },
})

export const valueRoutes = [get, put, remove, list, history, find, transaction]
