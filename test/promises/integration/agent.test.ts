/** `cipherlog agent` with the programs of the manual, which need curl and Python, and through changes of its cluster. */
import { execFile } from 'node:child_process'
import { symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { startAgent, type TestAgent } from '../../support/agent.ts'
import { codeBlocksOf, outputPattern } from '../../support/manual.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
let agent: TestAgent
let folder: string

async function cipherlog(...words: string[]): Promise<void> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(['--dir', cluster.directory, ...words], io), io.err()).toBe(0)
}

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  folder = dirname(cluster.directory)
  await createKv(cluster, 'shop/items')
  for (const [name, machine] of Object.entries({ orders: 'kv', events: 'log', sales: 'counter' })) {
    await cipherlog('namespaces', 'create', name, '--machine', machine)
  }
  await cipherlog(...'namespaces create usage --machine vector --length 2 --max-abs 9 --max-count 9'.split(' '))
  agent = await startAgent(cluster.directory)
})
afterAll(async () => {
  await agent?.stop()
  await cluster.close()
})

test('the curl and Python examples of the manual print the documented output', async () => {
  await symlink(cluster.directory, join(folder, '.cipherlog'))
  const programs: Record<string, string[]> = { bash: ['bash', '-ec'], python: ['python3', '-c'] }
  const blocks = (await codeBlocksOf('docs/coding/agent.md')).filter(({ language }) => language in programs)
  expect(blocks.map(({ language }) => language)).toEqual(['bash', 'python', 'bash'])
  const [definition] = blocks[0]!.code.split('\n')
  for (const { language, code } of blocks) {
    const [program, flag] = programs[language]!
    const script = language === 'bash' ? `${definition}\n${code}` : code
    const { stdout } = await promisify(execFile)(program!, [flag!, script], { cwd: folder })
    expect(stdout).toMatch(outputPattern([...code.matchAll(/# → (.*)/g)].map(([, line]) => line!)))
  }
})

test('a running agent follows a new key, groups and a restore', async () => {
  const put = async (value: number) => (await agent.call('PUT', '/v1/kv/orders/kept', { body: value })).status
  await cipherlog('keys', 'rotate', 'orders')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  expect(await put(1)).toBe(200)
  await cipherlog('backup', join(folder, 'backup'))
  expect(await put(2)).toBe(200)
  await cluster.stopNodes()
  expect(await agent.call('GET', '/v1/kv/orders/kept?timeoutMs=300')).toMatchObject({ status: 503 })
  await cipherlog('restore', join(folder, 'backup'))
  await cipherlog('up', '--detach')
  onTestFinished(() => cipherlog('down'))
  await expect.poll(async () => (await agent.call('GET', '/v1/kv/orders/kept')).json).toBe(1)
  expect(await put(3)).toBe(200)
})
