/** The agent's call for SQL (docs/coding/sql.md). */
import type { SqlParameter } from '@cipherlog/client'
import { z } from 'zod'
import { RequestError } from '../errors.ts'
import { anyValue, callQuery, flag, route } from '../route.ts'

export const sqlRoute = route({
  id: 'sql',
  method: 'POST',
  path: '/v1/sql',
  summary: 'Run a query on the namespaces of `cipherlog agent --sql`',
  query: z.strictObject({
    ...callQuery,
    linearizable: flag.describe('With `false`, the query does not wait for the newest writes.'),
  }),
  body: z.strictObject({
    query: z.string().describe('One `select` of SQLite.'),
    parameters: z.array(anyValue).default([]).describe('A text, a number, a boolean or null for each `?`.'),
  }),
  answer: z.strictObject({ rows: z.array(z.looseObject({})) }),
  async handle({ sql, query: { timeoutMs, linearizable }, body }) {
    if (sql === undefined) throw new RequestError(404, 'This agent has no view. Start it with --sql NAMESPACE.')
    const parameters = body.parameters as SqlParameter[]
    return { json: { rows: await sql.query({ text: body.query, parameters, timeoutMs, linearizable }) }, isRead: true }
  },
})
