/** The agent's calls that append records, add to sums, follow the log and disclose a record. */
import type { CaughtUp, WatchEntry } from '@cipherlog/client'
import { CipherlogError, toHex } from '@cipherlog/core'
import { z } from 'zod'
import { parseMoment } from '../../arguments/units.ts'
import {
  answerTo,
  anyValue,
  callQuery,
  fieldsOf,
  fileAnswer,
  position,
  present,
  route,
  valueFields,
  writeQuery,
  written,
  type ServerEvent,
} from './route.ts'
import { subject } from './value-routes.ts'

const append = route({
  id: 'append',
  method: 'POST',
  path: '/v1/logs/{namespace}',
  summary: 'Append a record',
  query: z.strictObject({ subject, ...writeQuery }),
  headers: ['idempotency-key'],
  body: anyValue,
  answer: written,
  handle({ log, namespace, query, headers, body }) {
    const { subject, timeoutMs } = query
    const options = { subject, timeoutMs, idempotencyKey: headers['idempotency-key'] }
    return answerTo(log.log(namespace).append(body, options), query)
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
    since: z.string().optional().describe('Start at this time, such as `2026-12-24T18:00Z` or `2h` (ago).'),
  }),
  headers: ['last-event-id'],
  answer: {
    events: z
      .strictObject({
        namespace: z.string(),
        op: z.string(),
        name: z.string().optional(),
        partition: z.string().optional(),
        ...valueFields,
        position,
        client: z.string().describe('The id of the writer, in hex.'),
        logTime: z.int().describe('Milliseconds since 1970.'),
        transaction: z.string().optional(),
        problem: z.string().optional().describe('The code of the error that kept the value out.'),
      })
      .describe('The data of an event `entry`. The event `caught-up` comes once, and `error` ends the stream.'),
  },
  handle({ log, query: { namespace, after, since }, headers: { 'last-event-id': last }, untilLeft }) {
    const start =
      last === undefined
        ? { after, since: since === undefined ? since : parseMoment(since, Date.now()) }
        : { after: last }
    return Promise.resolve({
      events: eventsOf(log.watch({ namespace, ...start, caughtUp: true, signal: untilLeft() })),
    })
  },
})

async function* eventsOf(entries: AsyncIterable<WatchEntry | CaughtUp>): AsyncGenerator<ServerEvent> {
  for await (const entry of entries) {
    if (entry.caughtUp) yield { event: 'caught-up', id: entry.position, data: {} }
    else if (entry.verdictName === 'applied') {
      const { namespace, op, name, partition, position, logTime, transaction, problem } = entry
      const about = { position, client: toHex(entry.client), logTime, transaction, problem }
      const value = op === 'delete' ? {} : fieldsOf(entry.value)
      yield { event: 'entry', id: entry.resume, data: present({ namespace, op, name, partition, ...value, ...about }) }
    }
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
  ...sumRoutes('counter', z.int()),
  ...sumRoutes('vector', z.array(z.int())),
  watch,
  disclose,
  ready,
]
