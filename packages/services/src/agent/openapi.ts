/** The OpenAPI 3.1 description of the agent. `npm run reference-docs` writes docs/reference/agent.md and agent.openapi.json from it. */
import type { Value } from '@cipherlog/client'
import { z } from 'zod'
import { digestHeaders } from './content-digest.ts'
import { erasureRoutes } from './erasure-routes.ts'
import { statusMeanings } from './errors.ts'
import { fileRoutes } from './file-routes.ts'
import { logRoutes } from './log-routes.ts'
import { mediaTypes } from './request.ts'
import { sqlRoutes } from './sql/sql-route.ts'
import { anyValue, fileAnswer, fileBody, requestHeaders, route, storedFile, written, type Route } from './route.ts'
import { valueRoutes } from './value-routes.ts'

export const routes: readonly Route[] = [
  ...valueRoutes,
  ...fileRoutes,
  ...sqlRoutes,
  ...logRoutes,
  ...erasureRoutes,
  route({
    id: 'describe',
    method: 'GET',
    path: '/v1/openapi.json',
    summary: 'Read this description',
    query: z.strictObject({}),
    answer: z.looseObject({}),
    handle: () => Promise.resolve({ json: openApi() as Value }),
  }),
]

const failure = z.strictObject({
  error: z.strictObject({
    code: z.string().describe('Stable, and listed in ERRORS.md.'),
    message: z.string(),
    details: z.looseObject({}),
  }),
})

const pathParameters: Readonly<Record<string, string>> = {
  namespace: 'The namespace. Write a slash in it as %2F.',
  name: 'The name, percent-encoded. Write a slash as %2F, because HTTP clients resolve `../` in a path.',
}

function schemaOf(schema: z.ZodType, io: 'input' | 'output'): object {
  const { $schema: _dialect, ...rest } = z.toJSONSchema(schema, { io })
  return rest
}

function contentOf(schema: Route['answer'], io: 'input' | 'output'): object {
  if ('events' in schema) {
    const anyEvent = z.union([schema.events, z.strictObject({}), failure])
    return { 'text/event-stream': { schema: schemaOf(anyEvent, io), 'x-data-schema': schemaOf(schema.events, io) } }
  }
  const bytes = { [mediaTypes.bytes]: { schema: { type: 'string', format: 'binary' } } }
  if (schema === fileAnswer || schema === fileBody) return bytes
  const json = { [mediaTypes.json]: { schema: schemaOf(schema, io) } }
  return schema === anyValue ? { ...json, [mediaTypes.text]: { schema: { type: 'string' } }, ...bytes } : json
}

function operationOf({ id, path, summary, description: more, query, headers = [], body, answer }: Route): object {
  const text = { type: 'string' }
  const etag = { description: 'The position of the value, in quotes.', schema: text }
  const inPath = Object.entries(pathParameters).filter(([name]) => path.includes(`{${name}}`))
  const { properties, required = [] } = schemaOf(query, 'output') as {
    properties: Record<string, { description: string }>
    required?: string[]
  }
  const isOfFile = headers.includes('range')
  const hasEtag = isOfFile || answer === anyValue || answer === written || answer === storedFile
  const success = { ...(hasEtag && { headers: { ETag: etag } }), content: contentOf(answer, 'output') }
  const ofDigest = { in: 'header', description: 'Refuse the body unless it has this digest: `sha-256=:BASE64:`.' }
  return {
    operationId: id,
    summary,
    ...(more !== undefined && { description: more }),
    parameters: [
      ...inPath.map(([name, description]) => ({ name, in: 'path', required: true, description, schema: text })),
      ...Object.entries(properties).map(([name, { description, ...schema }]) => ({
        name,
        in: 'query',
        ...(required.includes(name) && { required: true }),
        description,
        schema,
      })),
      ...headers.map((name) => ({ name, in: 'header', description: requestHeaders[name], schema: text })),
      ...(body === fileBody ? digestHeaders.map((name) => ({ name, ...ofDigest, schema: text })) : []),
    ],
    ...(body && { requestBody: { required: true, content: contentOf(body, 'input') } }),
    responses: {
      200: { description: 'The call has succeeded.', ...success },
      ...(isOfFile && { 206: { description: 'The bytes that `Content-Range` names.', ...success } }),
      default: { $ref: '#/components/responses/Error' },
    },
  }
}

const conventions = [
  'The API of `cipherlog agent` needs a bearer token on a port, and none on a Unix socket. Each GET also takes HEAD. ' +
    'Percent-encode namespaces and names in a path, also their slashes (`%2F`), because HTTP clients resolve `../` there.',
  'A call refuses a parameter or a body that it does not take, and a body that differs from its `Content-Digest` or `Repr-Digest`. ' +
    'A write also refuses a condition that it cannot check. A read ignores such a header, and names it in `Cipherlog-Warning`.',
  'Lists, events and transactions have a value in the field `value`, or in `bytes` as base64 if it is bytes. Whole numbers keep all ' +
    '64 bits. In a value that the SDK has written, dates appear in ISO 8601, and bytes inside an object or array in hex.',
]

const failures = Object.entries(statusMeanings)
  .toSorted()
  .map(([status, meaning]) => `- ${status}: ${meaning}`)

export function openApi(): object {
  const paths: Record<string, Record<string, object>> = {}
  for (const each of routes) (paths[each.path] ??= {})[each.method.toLowerCase()] = operationOf(each)
  return {
    openapi: '3.1.0',
    info: {
      title: 'Cipherlog agent',
      version: '1',
      description: conventions.join('\n\n'),
    },
    security: [{}, { token: [] }],
    paths,
    components: {
      securitySchemes: { token: { type: 'http', scheme: 'bearer' } },
      responses: {
        Error: {
          description: ['The call has failed.', '', ...failures].join('\n'),
          content: contentOf(failure, 'output'),
        },
      },
    },
  }
}
