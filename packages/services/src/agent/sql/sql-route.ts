/** The agent's calls for SQL (docs/reference/sql.md "The command and the agent"). */
import type { SqlParameter } from '@cipherlog/client'
import { z } from 'zod'
import { RequestError } from '../errors.ts'
import { anyValue, callQuery, flag, route } from '../route.ts'
import type { ViewQuery } from './messages.ts'
import type { ViewProcess } from './view-process.ts'

const query = z.strictObject({
  ...callQuery,
  linearizable: flag.describe('With `false`, the query does not wait for the newest writes.'),
})
const allPartitions = z
  .boolean()
  .optional()
  .describe('With `true`, tables that the schema declares as partitioned show the rows of all tenants.')
const shared = z
  .array(z.string())
  .optional()
  .describe('With `partition`: the tables that are seen whole, such as a price list.')
const answer = z.strictObject({ rows: z.array(z.looseObject({})) })

async function ask(sql: ViewProcess | undefined, request: ViewQuery) {
  if (sql === undefined) throw new RequestError(404, 'This agent has no view. Start it with --sql NAMESPACE.')
  return { json: { ...(await sql.query(request)) }, isRead: true } as const
}

export const sqlRoutes = [
  route({
    id: 'sql',
    method: 'POST',
    path: '/v1/sql',
    summary: 'Run a query on the namespaces of `cipherlog agent --sql`',
    query,
    body: z.strictObject({
      query: z.string().describe('One `select` of SQLite.'),
      parameters: z.array(anyValue).default([]).describe('A text, a number, a boolean or null for each `?`.'),
      partition: z.string().optional().describe('The query sees only the rows of this partition, in every table.'),
      allPartitions,
      shared,
    }),
    answer: answer.extend({
      warnings: z
        .array(z.strictObject({ code: z.string(), message: z.string() }))
        .optional()
        .describe(
          'Why the rows may be wrong: `time-without-zone`, `time-not-compared` or `time-not-read`. Absent if there is no warning.',
        ),
    }),
    handle({ sql, query: { timeoutMs, linearizable }, body: { query: text, parameters, ...scope } }) {
      const statement = { text, parameters: parameters as SqlParameter[], ...scope }
      return ask(sql, { statement, timeoutMs, linearizable })
    },
  }),
  route({
    id: 'search',
    method: 'POST',
    path: '/v1/sql/search',
    summary: 'Find the rows that have all the words in the columns of `cipherlog agent --sql-search`',
    query,
    body: z.strictObject({
      table: z.string().describe('A namespace of the view.'),
      words: z
        .string()
        .describe(
          'Text as a user has typed it, of at most 1,024 characters and 64 words. No character is an operator.',
        ),
      partition: z.string().optional().describe('Finds only the rows of this partition.'),
      allPartitions,
      shared,
      limit: z.int().min(1).default(100).describe('The maximum number of rows. The best match comes first.'),
    }),
    answer,
    handle: ({ sql, query: { timeoutMs, linearizable }, body }) =>
      ask(sql, { statement: body, timeoutMs, linearizable }),
  }),
]
