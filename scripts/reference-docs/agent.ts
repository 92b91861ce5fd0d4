/** docs/reference/agent.md, from the OpenAPI description of the agent. */
import type { z } from 'zod'
import { openApi } from '../../packages/services/src/agent/openapi.ts'
import { code, prose, table } from './sources.ts'

type Schema = z.core.JSONSchema.JSONSchema
type Content = Readonly<Record<string, { readonly schema: Schema; readonly 'x-data-schema'?: Schema }>>

interface Parameter {
  readonly name: string
  readonly in: 'path' | 'query' | 'header'
  readonly required?: boolean
  readonly description: string
}

interface Operation {
  readonly summary: string
  readonly description?: string
  readonly parameters: readonly Parameter[]
  readonly requestBody?: { readonly content: Content }
  readonly responses: { readonly 200: { readonly content: Content } }
}

interface Description {
  readonly info: { readonly description: string }
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>
  readonly components: { readonly responses: { readonly Error: { readonly description: string } } }
}

/** A parameter that so many calls share is explained once. */
const sharedMin = 5

const keyOf = ({ name, description }: Parameter): string => `${name} ${description}`
const rowOf = ({ name, in: place, required, description }: Parameter): string[] => [
  code(name),
  place + (required === true ? ', required' : ''),
  description,
]

/** Names the media types, or the fields of a JSON object with those of the objects in its lists. */
function shapeOf(content: Content): string {
  const fieldsOf = ({ properties = {}, oneOf = [], anyOf = [] }: Schema): string[] => [
    ...Object.entries(properties).map(([name, schema]) => {
      const inner = [...new Set(fieldsOf(((schema as Schema).items ?? {}) as Schema))]
      return inner.length === 0 ? code(name) : `${code(name)} (each with ${inner.join(', ')})`
    }),
    ...[...oneOf, ...anyOf].flatMap(fieldsOf),
  ]
  const shapes = Object.entries(content).map(([type, { schema, 'x-data-schema': data = schema }]) => {
    const fields = [...new Set(fieldsOf(data))]
    return fields.length === 0 ? code(type) : `${code(type)} with ${fields.join(', ')}`
  })
  return shapes.join(', or ')
}

function section(call: string, operation: Operation, shared: ReadonlySet<string>): string[] {
  const { summary, description, parameters, requestBody, responses } = operation
  const { properties = {}, required = [] } = requestBody?.content['application/json']?.schema ?? {}
  const inBody = Object.entries(properties).map(([name, schema]) => [
    code(name),
    required.includes(name) ? 'body, required' : 'body',
    (schema as Schema).description ?? '',
  ])
  const named = parameters.filter((each) => each.in !== 'path')
  const own = [...named.filter((each) => !shared.has(keyOf(each))).map(rowOf), ...inBody]
  const common = named.filter((each) => shared.has(keyOf(each))).map(({ name }) => code(name))
  return [
    `### ${call}`,
    prose([`${summary}.`, description ?? []].flat().join(' ')),
    ...(own.length === 0 ? [] : [table(['parameter', 'in', 'meaning'], own)]),
    [
      ...(common.length === 0 ? [] : [`- Shared parameters: ${common.join(', ')}`]),
      ...(requestBody === undefined ? [] : [`- Body: ${shapeOf(requestBody.content)}`]),
      `- Answer: ${shapeOf(responses[200].content)}`,
    ].join('\n'),
  ]
}

export function agent(): string[] {
  const { info, paths, components } = openApi() as Description
  const calls = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => [`${method.toUpperCase()} ${path}`, operation] as const),
  )
  const named = calls.flatMap(([, { parameters }]) => parameters.filter((each) => each.in !== 'path'))
  const shared = [...Map.groupBy(named, keyOf).values()].flatMap((uses) => (uses.length >= sharedMin ? uses[0]! : []))
  return [
    '# The API of the agent',
    `This page lists the calls of [the agent](../coding/agent.md). [agent.openapi.json](agent.openapi.json) has the type of every field, and
[Limits](limits.md#the-agent) has the sizes.`,
    info.description,
    '## Shared parameters',
    table(['parameter', 'in', 'meaning'], shared.map(rowOf)),
    '## Calls',
    ...calls.flatMap(([call, operation]) => section(call, operation, new Set(shared.map(keyOf)))),
    '## Errors',
    'An error is `{"error": {"code", "message", "details"}}`, with a [stable code](../ERRORS.md) and one of these statuses:',
    components.responses.Error.description.split('\n\n')[1]!,
  ]
}
