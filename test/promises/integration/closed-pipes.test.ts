/** The exit code of a real process whose output has no reader, as after `| head`. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createKv, passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'

const program = join(import.meta.dirname, '../../../packages/cli/bin/cipherlog.js')

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  await createKv(cluster, 'orders')
  await cluster.log.kv('orders').put('a', 1)
})
afterAll(() => cluster.close())

async function runUnread(line: string, { directory = cluster.directory, closesErrors = false } = {}) {
  const child = spawn(process.execPath, [program, ...line.split(' '), '--passphrase-file', '-', '--dir', directory])
  const printed = closesErrors ? void child.stderr.destroy() : text(child.stderr)
  // A command that waits for its passphrase cannot print before the output is closed.
  await once(child.stdout.destroy(), 'close')
  child.stdin.end(`${passphrase}\n`)
  const [code] = (await once(child, 'exit')) as [number]
  return { code, printed: await printed }
}

test('a command that changes something does not end with 0', async () => {
  const { code, printed } = await runUnread('init --nodes 1 --json', { directory: join(cluster.directory, 'other') })
  expect(code).toBe(78)
  expect(printed).toContain('{"error":{"code":"ERR_FILE","message":"Standard output could not be written')
})

test('a command that only prints data ends quietly with 0', async () => {
  expect(await runUnread('log --json')).toEqual({ code: 0, printed: '' })
})

test('a check ends with its own verdict, also if standard error is closed', async () => {
  await cluster.operator.createIndex('orders', 'buyer', { fields: ['buyer'] })
  expect(await runUnread('indexes check orders', { closesErrors: true })).toMatchObject({ code: 0 })
  await cluster.stopNodes()
  expect(await runUnread('doctor')).toMatchObject({ code: 69 })
})
