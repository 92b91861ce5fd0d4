/** Namespaces that only some clients may read, over the network: nobody who reads with the SDK has to think of it. */
import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { request as httpsRequest } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { Cipherlog, Identity, WatchEntry } from '@cipherlog/client'
import { fromHex, systemRandom, toHex } from '@cipherlog/core'
import { readPolicies, suites, type Grant } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { amountCircuit, createWorld, everything, type World } from '../../support/world.ts'

const readsStaff: Grant = { namespaces: 'staff/*', operations: ['read'] }

describe('namespaces that are read with a grant', () => {
  let world: World
  let reader: Cipherlog
  let writer: Cipherlog
  let stranger: Cipherlog
  let identity: Identity
  beforeAll(async () => {
    world = await createWorld({ nodes: 1, counters: true })
    const { operator, keysets } = world
    const granted = { readPolicy: readPolicies.granted }
    const sealed = { suite: suites.hpkeXwing, keyset: keysets.values, ...granted }
    await operator.createNamespace({ name: 'staff/pay', machine: 'kv', ...sealed })
    await operator.createNamespace({ name: 'staff/notes', machine: 'log', ...sealed })
    await operator.createNamespace({
      name: 'staff/total',
      machine: 'counter',
      suite: suites.elgamalBjj,
      keyset: keysets.amounts!,
      circuit: amountCircuit,
      ...granted,
    })
    identity = await operator.addClient({ grants: [readsStaff], label: 'reader' })
    // All three hold the decryption keys: what is tested is who is given ciphertext.
    writer = world.log
    reader = await world.connect({ identity })
    stranger = await world.connect({ identity: await operator.addClient({ grants: [everything], keyring: undefined }) })
    await Promise.all([
      writer.kv('orders').put('open', 1),
      writer.kv('staff/pay').put('ada', 4200),
      writer.log('staff/notes').append('ada asked for more'),
      writer.log('audit').append('somebody looked'),
    ])
    await writer.counter('staff/total').add(4200n)
  }, 60_000)
  afterAll(() => world?.close())

  /** As curl -k would. */
  const post = (method: string, message: object): Promise<{ status: number | undefined; answer: unknown }> =>
    new Promise((resolve, reject) => {
      const url = `${world.cluster.endpoints[0]}/cipherlog.v1.CipherlogService/${method}`
      const headers = { 'content-type': 'application/json' }
      const sent = httpsRequest(url, { method: 'POST', headers, rejectUnauthorized: false }, (response) => {
        json(response).then((answer) => resolve({ status: response.statusCode, answer }), reject)
      })
      sent.on('error', reject).end(JSON.stringify(message))
    })

  test('give values, records and sums to clients with the grant', async () => {
    expect(await reader.kv('staff/pay').get('ada')).toMatchObject({ value: 4200 })
    expect(await reader.counter('staff/total').read()).toMatchObject({ value: 4200n })
    const [note] = await read(reader, { namespace: 'staff/notes' }, 1)
    expect(note).toMatchObject({ value: 'ada asked for more', problem: undefined })
    expect((await note!.receipt()).position).toBe(note!.position)
  })

  test('serve nothing to other clients, including the writer, and do not hide other namespaces', async () => {
    for (const log of [writer, stranger]) {
      const refused = { code: 'ERR_POLICY_READ' }
      await expect(log.kv('staff/pay').get('ada')).rejects.toMatchObject(refused)
      await expect(log.counter('staff/total').read()).rejects.toMatchObject(refused)
      const entries = await read(log, {}, 5)
      const shown = entries.map(({ namespace, value, problem }) => [namespace, value ?? problem])
      expect(shown).toContainEqual(['orders', 1])
      expect(shown).toContainEqual(['audit', 'somebody looked'])
      expect(shown).toContainEqual(['staff/pay', 'ERR_POLICY_READ'])
      expect(shown).toContainEqual(['staff/notes', 'ERR_POLICY_READ'])
      // A receipt proves position and verdict, and has no contents.
      for (const entry of entries.slice(0, 4)) expect((await entry.receipt()).position).toBe(entry.position)
    }
  })

  test.each([false, true])('are the same on a page of the log (backwards: %s)', async (backwards) => {
    const pay = async (log: Cipherlog, options: Parameters<Cipherlog['read']>[0]): Promise<unknown[]> =>
      (await log.read({ backwards, ...options })).entries
        .filter(({ namespace }) => namespace === 'staff/pay')
        .map(({ value, problem }) => value ?? problem)
    for (const options of [{}, { namespace: 'staff/pay' }]) {
      expect(await pay(reader, options)).toEqual([4200])
      expect(await pay(stranger, options)).toEqual(['ERR_POLICY_READ'])
    }
  })

  test('serve ciphertext to a plain JSON caller, as in examples/read-granted.py', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-read-granted-'))
    const script = fileURLToPath(new URL('../../../examples/read-granted.py', import.meta.url))
    const run = async (...args: string[]): Promise<string> => {
      const { stdout } = await promisify(execFile)('python3', [script, world.cluster.endpoints[0]!, ...args], {
        cwd: folder,
      })
      return stdout
    }
    try {
      const [, publicKey, , possession] = (await run('register')).trim().split(' ')
      const client = systemRandom.bytes(16)
      const keys = { publicKey: fromHex(publicKey!), possession: fromHex(possession!) }
      const { operator } = world
      await operator.submit({ type: 'addClient', client, ...keys, grants: [readsStaff], label: 'json' })
      const [entry] = await read(reader, { namespace: 'staff/pay' }, 1)
      const { leaf, key } = entry!
      const value = ['value', toHex(client), 'staff/pay', toHex(key!)]
      expect(JSON.parse(await run(...value))).toMatchObject({ found: true, leaf: String(leaf) })
      const stored = JSON.parse(await run('leaf', toHex(client), String(leaf))) as { body: string; withheld?: number[] }
      expect(stored.withheld).toBeUndefined()
      expect(Buffer.from(stored.body, 'base64').some((byte) => byte > 0)).toBe(true)
      await operator.setGrants(client, [{ ...readsStaff, namespaces: 'staff/notes' }])
      await expect(run(...value)).rejects.toMatchObject({
        stderr: expect.stringContaining('ERR_POLICY_READ') as string,
      })
    } finally {
      await rm(folder, { recursive: true })
    }
  })

  test('tell a caller without a signature what is missing', async () => {
    expect(await post('GetValue', { namespace: 'staff/pay', key: 'AAAA' })).toMatchObject({
      status: 400,
      answer: { details: [{ debug: { code: 'ERR_POLICY_READ', details: { reason: 'unsigned' } } }] },
    })
  })

  test.each(['GetValue', 'GetCell'])('%s of a namespace that does not exist is not found', async (method) => {
    const { status, answer } = await post(method, { namespace: 'staff/pya', key: 'AAAA' })
    expect(status).toBe(404)
    expect(answer).toMatchObject({
      message: expect.stringContaining('staff/pya') as string,
      details: [{ debug: { code: 'ERR_NOT_FOUND', details: { namespace: 'staff/pya' } } }],
    })
  })

  test('serve nothing to a client once it is revoked', async () => {
    await world.operator.submit({ type: 'revokeClient', client: identity.client, reason: 'left' })
    await expect(reader.kv('staff/pay').get('ada')).rejects.toMatchObject({ code: 'ERR_POLICY_READ' })
  })
})

async function read(log: Cipherlog, options: object, count: number): Promise<WatchEntry[]> {
  const entries: WatchEntry[] = []
  for await (const entry of log.watch({ signal: AbortSignal.timeout(20_000), ...options })) {
    entries.push(entry)
    if (entries.length === count) break
  }
  return entries
}
