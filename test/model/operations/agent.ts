/** Calls through `cipherlog agent`, which must give what the SDK gives. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { request, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Cipherlog, Done } from '@cipherlog/client'
import { Agent } from '../../../packages/services/src/agent/agent.ts'
import { targetOf, type Target, type Write } from '../model.ts'
import { by, oneOf, operation, subject, target } from './operation.ts'
import { condition, key, positionFor, putOf, send } from './writes.ts'

type Fields = Record<string, string | undefined>
const given = (fields: Fields) =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as Record<string, string>

/** One call of an agent around a handle of the scene, which stays open. @throws the agent's error. */
async function call(
  log: Cipherlog,
  method: string,
  { namespace, partition, name }: Target,
  query: Fields = {},
  headers: Fields = {},
  body?: unknown,
) {
  const errors: unknown[] = []
  const { server } = await Agent.start({
    connect: async () => log,
    memory: { hasRoom: () => true },
    onError: (error) => errors.push(error),
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  try {
    const path = `/v1/kv/${namespace}${name && `/${encodeURIComponent(name)}`}?${String(new URLSearchParams(given({ partition, ...query })))}`
    const { port } = server.address() as AddressInfo
    const sending = request({
      host: '127.0.0.1',
      port,
      method,
      path,
      agent: false,
      headers: given({ 'content-type': 'application/json', ...headers }),
    })
    const [answer] = (await once(sending.end(JSON.stringify(body)), 'response')) as [IncomingMessage]
    const value = (await json(answer)) as Record<string, unknown>
    assert.deepEqual(errors, [], 'internal errors of the agent')
    if (answer.statusCode !== 200) throw Object.assign(new Error(), value['error'])
    return { value, position: answer.headers.etag?.slice(1, -1) }
  } finally {
    server.close()
  }
}

export const agent = {
  agentWrite: operation(
    'write',
    6,
    { by, ...target, method: oneOf('PUT', 'PUT', 'DELETE'), subject, condition, key },
    (scene, step) => {
      const write: Write =
        step.method === 'PUT'
          ? putOf(scene, step)
          : { ...targetOf(step), op: 'delete', ifPosition: positionFor(scene, step, step.condition) ?? undefined }
      const { ifPosition, subject, value } = write
      const headers = {
        'idempotency-key': step.key,
        ...(ifPosition === null ? { 'if-none-match': '*' } : { 'if-match': ifPosition && `"${ifPosition}"` }),
      }
      const query =
        step.method === 'PUT' ? { subject, withoutSubject: String(!subject), withoutExpiry: 'true' } : { subject }
      return send(scene, step, [write], async (log) => [
        (await call(log, step.method, step, query, headers, value)).value as unknown as Done,
      ])
    },
  ),

  agentRead: operation('read', 4, { by, ...target }, async (scene, step) => {
    const log = await scene.handle(step.by)
    const expected = scene.model.get(step)
    // Another error is a failed read, which a stalled call excuses, and not a wrong answer.
    const found = await call(log, 'GET', step).catch((error: { code?: string }) => {
      if (error.code !== 'ERR_NOT_FOUND') throw error
    })
    assert.deepEqual(
      found,
      expected && { value: expected.value, position: expected.position },
      'the value from the agent',
    )
    const listed: { name: string; position: string }[] = []
    let after: string | undefined
    do {
      const page = (await call(log, 'GET', { ...step, name: '' }, { limit: '3', after })).value
      listed.push(...(page['entries'] as typeof listed))
      after = page['next'] as string | undefined
    } while (after !== undefined)
    for (const { name, position } of listed)
      assert.equal(position, scene.model.get({ ...step, name })?.position, 'a listed value')
    assert.equal(
      listed.filter(({ name }) => name === step.name).length,
      expected === undefined ? 0 : 1,
      'how often the name is listed',
    )
  }),
}
