/** The agent's calls that erase a subject or a partition, and that follow an erasure. */
import { toBase64 } from '@cipherlog/core'
import { z } from 'zod'
import { callQuery, position, present, route } from './route.ts'

const query = z.strictObject(callQuery)
const target = z.strictObject({
  partition: z.string().min(1).describe('The partition, such as a tenant.'),
  namespaces: z.array(z.string()).min(1).describe('The `log` and `kv` namespaces, including those of files.'),
})
const erased = z.strictObject({
  positions: z.array(position).min(1).describe('The positions that identify an erasure.'),
})

const eraseSubject = route({
  id: 'eraseSubject',
  method: 'POST',
  path: '/v1/subjects/erase',
  summary: 'Erase everything that was written with a subject permanently; repeat the call after an error',
  query,
  body: z.strictObject({
    subject: z.string().min(1).describe('The person or thing whose records are erased.'),
    namespaces: target.shape.namespaces
      .optional()
      .describe('The `log` and `kv` namespaces. Default: all, which requires the grant `erase` in all.'),
  }),
  answer: erased.extend({ namespaces: z.array(z.string()).describe('The namespaces that the erasure covers.') }),
  async handle({ log, query: { timeoutMs }, body: { subject, namespaces } }) {
    const done = await log.eraseSubject(subject, { namespaces, timeoutMs })
    const covered = new Set(done.flatMap((each) => each.namespaces))
    return { json: { positions: done.map((each) => each.position), namespaces: [...covered] } }
  },
})

const erase = route({
  id: 'erasePartition',
  method: 'POST',
  path: '/v1/partitions/erase',
  summary: 'Erase all records of a partition permanently; repeat the call after an error',
  query,
  body: target,
  answer: erased,
  async handle({ log, query: { timeoutMs }, body: { partition, namespaces } }) {
    const done = await log.erasePartition(partition, { namespaces, timeoutMs })
    return { json: { positions: done.map((each) => each.position) } }
  },
})

const count = route({
  id: 'countPartition',
  method: 'POST',
  path: '/v1/partitions/count',
  summary: 'Count the records that the erasure of a partition would remove',
  query,
  body: target,
  answer: z.strictObject({
    counts: z.array(z.strictObject({ namespace: z.string(), records: z.int(), uploads: z.int() })),
  }),
  async handle({ log, query: { timeoutMs }, body: { partition, namespaces }, untilLeft }) {
    const counts = await log.countPartition(partition, { namespaces, timeoutMs, signal: untilLeft() })
    return { json: { counts: counts.map((each) => ({ ...each })) }, isRead: true }
  },
})

const status = route({
  id: 'erasureStatus',
  method: 'POST',
  path: '/v1/erasures/status',
  summary: 'Show which replicas have signed that erased records are gone from their disks',
  description: 'With groups, a node has several rows, so wait for the outer `isDone`.',
  query,
  body: erased,
  answer: z.strictObject({
    isDone: z.boolean(),
    replicas: z.array(
      z.strictObject({
        replica: z.string(),
        isDone: z.boolean(),
        step: z.string().optional().describe('The step for which the replica waits.'),
        statement: z.base64().optional().describe('Its signed statement.'),
      }),
    ),
  }),
  async handle({ log, query: { timeoutMs }, body: { positions } }) {
    const found = await log.erasureStatus(positions, { timeoutMs })
    const replicas = found.replicas.map(({ replica, isDone, step, statement }) =>
      present({ replica, isDone, step, statement: statement && toBase64(statement) }),
    )
    return { json: { isDone: found.isDone, replicas }, isRead: true }
  },
})

export const erasureRoutes = [eraseSubject, erase, count, status]
