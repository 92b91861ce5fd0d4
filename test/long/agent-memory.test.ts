/** `cipherlog agent` as a sidecar, in a process of its own, under the loads that cost it the most memory. Linux only. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { request, type IncomingMessage } from 'node:http'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { finished } from 'node:stream/promises'
import { encodeSecret } from '@cipherlog/operator'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { root } from '../../scripts/pack/entries.ts'
import { createKv, startProcesses, type ProcessCluster } from '../integration/processes.ts'

let cluster: ProcessCluster
let agent: ChildProcess
let socketPath: string

/** Resolves before the answer is read. Undefined if the agent has ended the connection. */
function send(method: string, path: string, body?: Buffer): Promise<IncomingMessage | undefined> {
  const headers = { 'content-type': 'application/json', connection: 'keep-alive' }
  return new Promise((resolve) => {
    request({ socketPath, method, path: `/v1/${path}`, headers, agent: false }, (answer) =>
      resolve(answer.on('error', () => undefined)),
    )
      .on('error', () => resolve(undefined))
      .end(body)
  })
}

async function statusOf(...call: Parameters<typeof send>): Promise<number | undefined> {
  const answer = await send(...call)
  return (
    answer &&
    finished(answer.resume()).then(
      () => answer.statusCode,
      () => undefined,
    )
  )
}

const times = <T>(count: number, call: (i: number) => Promise<T>) =>
  Promise.all(Array.from({ length: count }, (_, i) => call(i)))

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  for (const name of ['large', 'small', 'written']) await createKv(cluster, name)
  const { log, profile } = cluster
  for (let i = 0; i < 8; i++)
    await log.kv('large').put(`${i}`, i % 2 ? 'é'.repeat(4_000_000) : new Uint8Array(8_000_000))
  for (let i = 0; i < 100; i++) await log.kv('small').put(`${i}`, 'x'.repeat(60_000))
  const cwd = dirname(cluster.directory)
  socketPath = join(cwd, 'agent.sock')
  const env = {
    CIPHERLOG_SECRET: encodeSecret({
      endpoints: profile.endpoints,
      trustPolicy: log.trustPolicy,
      keyring: log.keyring,
    }),
  }
  const args = [join(root, 'packages/cli/bin/cipherlog.js'), 'agent', '--socket', socketPath]
  agent = spawn(process.execPath, args, { cwd, env, stdio: ['ignore', 'pipe', 'inherit'] })
  await once(agent.stdout!, 'data')
})
afterAll(async () => {
  agent.kill('SIGKILL')
  await cluster.close()
})

afterEach(async () => {
  await eventually(async () => expect(await statusOf('GET', 'kv/large/1')).toBe(200))
  const peakKb = Number(/VmHWM:\s*(\d+)/.exec(await readFile(`/proc/${agent.pid!}/status`, 'utf8'))![1])
  console.log(`peak memory: ${Math.round(peakKb / 1024)} MB`)
  expect(peakKb).toBeLessThan(512 * 1024)
})

test('large values are listed in pages', async () => {
  let [count, after] = [0, '' as string | undefined]
  while (after !== undefined) {
    const page = (await json((await send('GET', `kv/large${after}`))!)) as { entries: unknown[]; next?: string }
    count += page.entries.length
    after = page.next && `?after=${encodeURIComponent(page.next)}`
  }
  expect(count).toBe(8)
})

test.each([
  ['gets of one value', 100, () => 'kv/large/1'],
  ['gets of many values', 100, (i: number) => `kv/large/${i % 8}`],
  ['lists', 20, () => 'kv/large'],
  ['watches of large values', 30, () => 'watch?namespace=large'],
  ['watches of small values', 150, () => 'watch?namespace=small'],
])('%s whose callers do not read are served or refused', async (_name, count, pathOf) => {
  const answers = await times(count, (i) => send('GET', pathOf(i)))
  expect(answers.map((answer) => answer?.statusCode)).toContain(200)
  await eventually(async () => expect(await statusOf('GET', 'kv/small/1')).toBe(200))
  for (const answer of answers) {
    expect([200, 503, undefined]).toContain(answer?.statusCode)
    answer?.destroy()
  }
})

test.each([
  ['long text', `"${'x'.repeat(8_000_000)}"`, 200],
  ['many objects', `[${'{},'.repeat(500_000)}0]`, 200],
  ['too many objects', `[${'{},'.repeat(2_700_000)}0]`, 413],
  ['an error at the end', `"${'x'.repeat(8_000_000)}"x`, 400],
])('bodies with %s are answered or refused', async (_name, text, status) => {
  const body = Buffer.from(text)
  const statuses = await times(16, (i) => statusOf('PUT', `kv/written/${i}`, body))
  expect(new Set([503, undefined, ...statuses])).toEqual(new Set([503, undefined, status]))
})
