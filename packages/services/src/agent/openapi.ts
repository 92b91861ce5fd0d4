/** The OpenAPI 3.1 description of the agent. `npm run command-docs` writes it to docs/reference/agent.openapi.json. */
import type { Value } from '@cipherlog/client'
import { z } from 'zod'
import { digestHeaders } from './content-digest.ts'
import { erasureRoutes } from './erasure-routes.ts'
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

function operationOf({ id, path, summary, query, headers = [], body, answer }: Route): object {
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

export function openApi(): object {
  const paths: Record<string, Record<string, object>> = {}
  for (const each of routes) (paths[each.path] ??= {})[each.method.toLowerCase()] = operationOf(each)
  return {
    openapi: '3.1.0',
    info: {
      title: 'Cipherlog agent',
      version: '1',
      description:
        'The API of `cipherlog agent`. On a Unix socket it needs no token; on a port it does. Each GET also takes HEAD.',
    },
    security: [{}, { token: [] }],
    paths,
    components: {
      securitySchemes: { token: { type: 'http', scheme: 'bearer' } },
      responses: { Error: { description: 'The call has failed.', content: contentOf(failure, 'output') } },
    },
  }
}
