/** The agent's calls that append and read records, add to sums, follow the log and disclose a record. */
import type { CaughtUp, Value, WatchEntry } from '@cipherlog/client'
import { parseExactJson } from '@cipherlog/common/exact-json'
import { parseMoment, parsePeriod } from '@cipherlog/common/units'
import { CipherlogError, Semaphore, toBase64 } from '@cipherlog/core'
import { z } from 'zod'
import { RequestError } from './errors.ts'
import { checked } from './request.ts'
import {
  answerTo,
  anyValue,
  callQuery,
  fieldsOf,
  fileAnswer,
  flag,
  position,
  present,
  route,
  valueFields,
  wholeNumber,
  writeQuery,
  written,
  type ServerEvent,
} from './route.ts'
import {
  attribution,
  attributionOf,
  authorFields,
  authorOf,
  partition,
  replacing,
  scope,
  scopeOf,
  subject,
  subjectAndExpiryOf,
  tags,
} from './value-routes.ts'

const tagsQuery = z.string().optional().describe('Up to four tags as a JSON object, such as `{"actor":"ada"}`.')
const tagsIn = (text: string | undefined) =>
  text === undefined ? undefined : checked(tags, parseExactJson(text, 'The tags, ') ?? null, 'The parameter tags')

const moment = (meaning: string) =>
  z.string().optional().describe(`${meaning} this time, such as \`2026-12-24T18:00Z\` or \`2h\` (ago).`)
const momentIn = (text: string | undefined) => (text === undefined ? undefined : parseMoment(text, Date.now()))

const entry = z.strictObject({
  namespace: z.string(),
  op: z.string(),
  name: z.string().optional(),
  partition: z.string().optional(),
  tags,
  ...valueFields,
  position,
  ...authorFields,
  transaction: z.string().optional(),
  number: z.int().optional().describe('In a proven watch: the number of an appended record in its partition.'),
  problem: z.string().optional().describe('The code of the error that kept the value out.'),
})

function entryOf({ namespace, op, name, partition, tags, value, ...entry }: WatchEntry): Value {
  const { position, transaction, number, problem } = entry
  const about = { position, ...authorOf(entry), transaction, number, problem }
  return present({ namespace, op, name, partition, tags, ...(op === 'delete' ? {} : fieldsOf(value)), ...about })
}

const append = route({
  id: 'append',
  method: 'POST',
  path: '/v1/logs/{namespace}',
  summary: 'Append a record',
  query: z.strictObject({
    ...scope,
    tags: tagsQuery,
    subject,
    withoutSubject: replacing.withoutSubject,
    ...attribution,
    ...writeQuery,
  }),
  headers: ['idempotency-key'],
  body: anyValue,
  answer: written,
  handle({ log, namespace, query, headers, body }) {
    const [{ subject }, { timeoutMs }] = [subjectAndExpiryOf(query), query]
    const options = {
      tags: tagsIn(query.tags),
      subject,
      timeoutMs,
      idempotencyKey: headers['idempotency-key'],
      ...attributionOf(query),
    }
    return answerTo(log.log(namespace, scopeOf(query)).append(body, options), query)
  },
})

/** A page is in memory as a whole. */
const pages = new Semaphore(2)

const readRecords = route({
  id: 'readRecords',
  method: 'GET',
  path: '/v1/logs/{namespace}',
  summary: 'Read a page of the records of a partition, or of those that have none',
  query: z.strictObject({
    ...scope,
    tags: tagsQuery,
    since: moment('Start at'),
    until: moment('Stop before'),
    backwards: flag.describe('With `true`, the newest record comes first.'),
    limit: wholeNumber(1000).describe('The number of entries, at most 1,000. Default: 100.'),
    cursor: z.string().optional().describe('The `next` of the previous page. The other parameters must stay the same.'),
    ...callQuery,
  }),
  answer: z.strictObject({ entries: z.array(entry), next: z.string().optional().describe('Absent on the last page.') }),
  async handle({ log, namespace, query: { partition, withoutPartition, tags, since, until, ...others } }) {
    const options = { ...others, tags: tagsIn(tags), ...parsePeriod(since, until, Date.now()) }
    const { entries, cursor } = await pages.take(() =>
      log.log(namespace, { partition, withoutPartition }).read(options),
    )
    return { json: present({ entries: entries.map(entryOf), next: cursor }) }
  },
})

const countRecords = route({
  id: 'countRecords',
  method: 'GET',
  path: '/v1/count',
  summary: 'Get the proven number of the records of a partition, or of those that have none',
  query: z.strictObject({
    namespace: z.string().describe('A `log` namespace.'),
    ...scope,
    receipt: flag.describe('With `true`, the answer contains the receipt that proves `number`.'),
    ...callQuery,
  }),
  answer: z.strictObject({
    count: z
      .int()
      .optional()
      .describe('All records ever appended, including erased ones. Absent in a namespace from before rules 8.'),
    number: z.int().describe('The number of the newest record. The next one gets this plus 1.'),
    position,
    logTime: entry.shape.logTime,
    receipt: written.shape.receipt,
  }),
  async handle({ log, query: { namespace, receipt: withReceipt, timeoutMs, ...given } }) {
    const { receipt, command, ...counted } = await log.log(namespace, scopeOf(given)).count({ timeoutMs })
    const proof = { bytes: toBase64(receipt.bytes), bundle: toBase64(receipt.bundle), command }
    return { json: present({ ...counted, receipt: withReceipt ? proof : undefined }) }
  },
})

const cell = z.string().optional().describe('The name of the sum. Default: the default cell of the namespace.')

function sumRoutes<Amount>(machine: 'counter' | 'vector', amount: z.ZodType<Amount>) {
  const path = `/v1/${machine}s/{namespace}`
  const title = machine === 'counter' ? 'Counter' : 'Vector'
  const add = route({
    id: `addTo${title}`,
    method: 'POST',
    path,
    summary: `Add to a ${machine}`,
    description: `The body is ${machine === 'counter' ? 'a whole number' : 'an array of whole numbers'}.`,
    query: z.strictObject({ cell, ...writeQuery }),
    headers: ['idempotency-key'],
    body: amount,
    answer: written,
    handle({ log, namespace, query, headers, body }) {
      const options = { cell: query.cell, timeoutMs: query.timeoutMs, idempotencyKey: headers['idempotency-key'] }
      const adding = Array.isArray(body)
        ? log.vector(namespace).add(body as number[], options)
        : log.counter(namespace).add(BigInt(body as number), options)
      return answerTo(adding, query)
    },
  })
  const read = route({
    id: `read${title}`,
    method: 'GET',
    path,
    summary: `Read the sum of a ${machine}`,
    query: z.strictObject({ cell, ...callQuery }),
    answer: z.strictObject({
      sum: machine === 'counter' ? z.number().describe('A whole number, which can exceed 2^53.') : amount,
      count: z.int().describe('The number of contributions.'),
      position,
    }),
    async handle({ log, namespace, query }) {
      const reading = await log[machine](namespace).read(query)
      if (reading === undefined) throw new CipherlogError('ERR_NOT_FOUND', 'Nothing was added to this cell yet.')
      const { count, position } = reading
      return { json: { sum: 'value' in reading ? reading.value : reading.values, count, position } }
    },
  })
  return [add, read]
}

const watch = route({
  id: 'watch',
  method: 'GET',
  path: '/v1/watch',
  summary: 'Follow the applied writes, as server-sent events',
  query: z.strictObject({
    namespace: z.string().optional().describe('Only this namespace.'),
    after: z.string().optional().describe('Start after the event with this id. Default: at the start of the log.'),
    since: moment('Start at'),
    partition: partition.describe('With a `log` namespace: only the records of this partition.'),
    withoutPartition: scope.withoutPartition,
    tags: tagsQuery,
    proven: flag.describe(
      'By default, each entry and its order are proven before it is sent. With `false`, the agent trusts one replica.',
    ),
    acceptedLosses: z
      .string()
      .optional()
      .describe('Continue without the lost values at these positions, separated by commas. Write `#` as %23.'),
  }),
  headers: ['last-event-id'],
  answer: {
    events: entry.describe(
      'The data of an event `entry`. The event `caught-up` comes once, and `error` ends the stream.',
    ),
  },
  handle({
    log,
    query: { namespace, after, since, partition, withoutPartition, tags, proven, acceptedLosses },
    headers: { 'last-event-id': last },
    untilLeft,
  }) {
    const start = last === undefined ? { after, since: momentIn(since) } : { after: last }
    const range = {
      ...start,
      proven,
      acceptedLosses: acceptedLosses?.split(','),
      caughtUp: true,
      signal: untilLeft(),
    } as const
    if ((partition ?? tags) === undefined && withoutPartition !== true)
      return Promise.resolve({ events: eventsOf(log.watch({ namespace, ...range })) })
    if (namespace === undefined)
      throw new RequestError(400, 'The parameters partition, withoutPartition and tags require namespace.')
    return Promise.resolve({
      events: eventsOf(log.log(namespace, { partition, withoutPartition }).watch({ ...range, tags: tagsIn(tags) })),
    })
  },
})

async function* eventsOf(entries: AsyncIterable<WatchEntry | CaughtUp>): AsyncGenerator<ServerEvent> {
  for await (const entry of entries) {
    if (entry.caughtUp) yield { event: 'caught-up', id: entry.position, data: {} }
    else if (entry.verdictName === 'applied') yield { event: 'entry', id: entry.resume, data: entryOf(entry) }
  }
}

const disclose = route({
  id: 'disclose',
  method: 'GET',
  path: '/v1/disclosure',
  summary: 'Get a file that shows one record to an outsider, and proves who wrote it and when',
  query: z.strictObject({
    position: z.string().describe('The position of a put, delete or append. Write its `#` as %23.'),
    ...callQuery,
  }),
  answer: fileAnswer,
  async handle({ log, query: { position, timeoutMs } }) {
    return { value: await log.disclose(position, { timeoutMs }), position }
  },
})

const exportWithProof = route({
  id: 'exportWithProof',
  method: 'GET',
  path: '/v1/export',
  summary: 'Get the records of a range of time, as a file that an outsider can verify to be complete',
  query: z.strictObject({
    namespace: z.string().describe('A `log` namespace.'),
    partition,
    allPartitions: flag.describe('With `true` instead of a partition, the records of all partitions are exported.'),
    skipUnreadable: flag.describe(
      'With `true`, a record that nobody can open is listed instead of failing the export.',
    ),
    selfContained: flag.describe(
      'With `true`, the file also has the proof of each record, so that its events can be checked offline.',
    ),
    since: moment('Start at'),
    until: moment('Stop before'),
    ...callQuery,
  }),
  answer: fileAnswer,
  async handle({ log, query: { namespace, partition, since, until, ...others }, untilLeft }) {
    if ((partition === undefined) !== (others.allPartitions === true)) {
      throw new RequestError(400, 'Give either the parameter partition or allPartitions=true.')
    }
    const options = { ...others, ...parsePeriod(since, until, Date.now()), signal: untilLeft() }
    return { chunks: log.log(namespace, { partition }).exportWithProof(options) }
  },
})

const ready = route({
  id: 'ready',
  method: 'GET',
  path: '/v1/ready',
  summary: 'Check that the cluster can be used',
  query: z.strictObject(callQuery),
  answer: z.strictObject({}),
  async handle({ log, query }) {
    await log.ready(query)
    return { json: {} }
  },
})

export const logRoutes = [
  append,
  readRecords,
  countRecords,
  ...sumRoutes('counter', z.int()),
  ...sumRoutes('vector', z.array(z.int())),
  watch,
  disclose,
  exportWithProof,
  ready,
]
