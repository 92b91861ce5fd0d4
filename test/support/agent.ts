/** Runs `cipherlog agent` in this process, and holds each of its answers to docs/reference/agent.openapi.json. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { request, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http'
import { createInterface } from 'node:readline'
import { buffer } from 'node:stream/consumers'
import { run } from '@cipherlog/cli'
import { expect } from 'vitest'
import { z } from 'zod'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../packages/testkit/src/eventually.ts'
import { passphrase } from '../integration/processes.ts'

type Schema = Parameters<typeof z.fromJSONSchema>[0]
type Content = Record<string, { schema?: Schema; 'x-data-schema'?: Schema }>
interface Operation {
  operationId: string
  responses: { 200: { content: Content } }
}
export const description = JSON.parse(
  readFileSync(new URL('../../docs/reference/agent.openapi.json', import.meta.url), 'utf8'),
) as { paths: Record<string, Record<string, Operation>>; components: { responses: { Error: { content: Content } } } }

/** The operations that have answered with 200. */
export const answered = new Set<string>()

export interface Sent {
  /** Anything but text and bytes is sent as JSON. */
  readonly body?: unknown
  readonly headers?: OutgoingHttpHeaders
}

export type TestAgent = Awaited<ReturnType<typeof startAgent>>

export async function startAgent(directory: string, ...flags: string[]) {
  const stopping = new AbortController()
  const io = { ...testIo({ CIPHERLOG_PASSPHRASE: passphrase }), stopSignal: () => stopping.signal }
  let exitCode: number | undefined
  const ended = run(['--dir', directory, 'agent', '--json', ...flags], io).then((code) => (exitCode = code))
  await eventually(() => expect(io.out() !== '' || exitCode !== undefined).toBe(true))
  if (exitCode !== undefined) throw new Error(`The agent has exited with ${exitCode}: ${io.out()}${io.err()}`)
  const { socket, url } = JSON.parse(io.out()) as { socket?: string; url?: string }
  const address = socket === undefined ? { host: '127.0.0.1', port: new URL(url!).port } : { socketPath: socket }

  async function send(method: string, path: string, { body, headers }: Sent = {}) {
    const isRaw = body === undefined || typeof body === 'string' || body instanceof Uint8Array
    const type = body === undefined ? {} : { 'content-type': 'application/json' }
    const sending = request({ ...address, method, path, agent: false, headers: { ...type, ...headers } })
    sending.end(isRaw ? body : JSON.stringify(body))
    const [response] = (await once(sending, 'response')) as [IncomingMessage]
    // The agent may answer before it has read the body.
    sending.on('error', () => undefined)
    return { response, schema: schemaOf(method, path, response) }
  }

  return {
    socket: socket!,
    printed: () => io.err(),
    async call(method: string, path: string, sent?: Sent) {
      const { response, schema } = await send(method, path, sent)
      const bytes = await buffer(response)
      const isJson = response.headers['content-type'] === 'application/json' && method !== 'HEAD'
      const json = (isJson ? schema.parse(JSON.parse(bytes.toString())) : undefined) as Record<string, never>
      return { status: response.statusCode, headers: response.headers, bytes, json }
    },
    async *events(path: string, headers?: OutgoingHttpHeaders) {
      const { response, schema } = await send('GET', path, headers && { headers })
      let fields: Record<string, string> = {}
      try {
        for await (const line of createInterface({ input: response })) {
          const [, name, value] = /^(\w+): (.*)$/.exec(line) ?? []
          if (name !== undefined) fields[name] = value!
          else if (line === '') {
            const data = JSON.parse(fields['data']!) as Record<string, unknown>
            if (fields['event'] === 'entry') schema.parse(data)
            yield { event: fields['event'], id: fields['id'], data }
            fields = {}
          }
        }
      } finally {
        response.destroy()
      }
    },
    stop(): Promise<number> {
      stopping.abort()
      return ended
    },
  }
}

function schemaOf(method: string, path: string, { statusCode, headers }: IncomingMessage): z.ZodType {
  let { content } = description.components.responses.Error
  if (statusCode === 200 || statusCode === 206) {
    const matches = (pattern: string) =>
      new RegExp(`^${pattern.replace('{namespace}', '[^/?]+').replace('{name}', '[^?]+')}(\\?|$)`).test(path)
    const { operationId, responses } = Object.entries(description.paths).find(([each]) => matches(each))![1][
      method.replace('HEAD', 'GET').toLowerCase()
    ]!
    answered.add(operationId)
    content = responses[200].content
  }
  const type = headers['content-type']!.split(';')[0]!
  expect(Object.keys(content)).toContain(type)
  return z.fromJSONSchema(content[type]!['x-data-schema'] ?? content[type]!.schema ?? {})
}
