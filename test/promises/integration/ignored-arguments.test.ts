/** Arguments, columns and labels whose effect only a running cluster shows. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { run } from '@cipherlog/cli'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { readKit, writeKit } from '../../../packages/recovery/src/kit/kit-file.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'
import { startAgent } from '../../support/agent.ts'

let cluster: ProcessCluster
const file = (name: string): string => join(dirname(cluster.directory), name)

async function cipherlog(line: string, input = '', env: Record<string, string> = {}) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, ...env }, input)
  const code = await run(['--dir', cluster.directory, ...line.split(' ')], io)
  return { code, text: io.out() + io.err() }
}
const ends = (code: number, words: string) => ({ code, text: expect.stringContaining(words) as string })

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  await createKv(cluster, 'staff')
  expect(await cipherlog('namespaces create events --machine log')).toEqual(ends(0, 'Created'))
})
afterAll(() => cluster.close())

test('the id of a subject is refused in the place of its text', async () => {
  const staff = cluster.log.kv('staff')
  await staff.put('eve', 1, { subject: 'eve' })
  const id = (await staff.get('eve'))!.subjectId!
  await expect(cluster.log.eraseSubject(id)).rejects.toThrow(RangeError)
  await expect(staff.put('copy', 1, { subject: id })).rejects.toThrow('subjectId')
  expect(await cipherlog(`erase --subject ${id} --yes`)).toEqual(ends(2, 'subjectId'))
  const foreign = id.replace(/^\w+/, '0'.repeat(64))
  await staff.put('moved', 1, { subject: foreign })
  await cluster.log.eraseSubject(foreign)
  expect([await staff.get('moved'), (await staff.get('eve'))?.value]).toEqual([undefined, 1])
})

test('an import that shares its pipe with the passphrase puts every record into its partition', async () => {
  const input = `${passphrase}\nid,cipherlog.partition,role\n7,east,cook\n7,west,clerk\n`
  expect(await cipherlog('import staff - --name-field id --passphrase-file -', input)).toEqual(ends(0, '2 records'))
  expect((await cluster.log.kv('staff', { partition: 'west' }).get('7'))?.value).toEqual({ role: 'clerk' })
  expect(await cipherlog('append events --lines -', '{"cipherlog.partition":"east"}')).toEqual(ends(2, 'as data'))
})

test('a command ends although the pipe of its passphrase stays open', async () => {
  const bin = fileURLToPath(new URL('../../../packages/cli/bin/cipherlog.js', import.meta.url))
  const child = spawn(process.execPath, [bin, '--dir', cluster.directory, '--passphrase-file', '-', 'list', 'staff'])
  onTestFinished(() => void child.kill())
  child.stdin.write(`${passphrase}\nmore`)
  expect(await once(child, 'exit')).toEqual([0, null])
})

test('a list in another spelling adds no client, and one that lacks a client warns', async () => {
  const add = (...labels: string[]) =>
    cipherlog(
      `clients import - --label-field id --grant staff:put --out ${file('secrets')}`,
      ['id', ...labels].join('\n'),
    )
  expect(await add('Åsa', 'Ümit', '007')).toEqual(ends(0, 'Added 3'))
  await cipherlog('clients revoke Ümit --reason left --yes')
  const secrets = await readFile(file('secrets'), 'utf8')
  expect(await add('å\u2060sa', 'ÜMIT', '007')).toEqual(ends(0, 'Added 0 clients; 2'))
  expect(await add('Åsa', '7')).toEqual(ends(2, 'leading zeros'))
  expect(await readFile(file('secrets'), 'utf8')).toBe(secrets)
  expect(await add('Asa', '007', '7')).toEqual(ends(0, 'adds 2 clients, and lacks 1 active client'))
})

test('the agent refuses a body, a condition and a range without effect, and warns of a header on a read', async () => {
  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  const path = '/v1/kv/staff/bob'
  const chunked = { 'transfer-encoding': 'chunked' }
  await agent.call('PUT', path, { body: 1 })
  const refused = [
    await agent.call('DELETE', path, { body: { partition: 'east' }, headers: chunked }),
    await agent.call('GET', path, { body: '{"limit":1}', headers: { 'content-length': 11 } }),
    await agent.call('PUT', path, { body: 2, headers: { 'if-unmodified-since': new Date(0).toUTCString() } }),
    await agent.call('GET', '/v1/logs/events?since=2031-03-04&until=2031-03-04'),
  ]
  expect(refused.map(({ status }) => status)).toEqual([400, 400, 400, 400])
  expect(await agent.call('GET', path, { headers: { 'idempotency-key': 'k' } })).toMatchObject({
    json: 1,
    headers: { 'cipherlog-warning': 'The header idempotency-key has no effect.' },
  })
  expect(await agent.call('DELETE', path, { body: {}, headers: chunked })).toMatchObject({ status: 200 })
})

test('a kit that 0.2.0 has sealed from a variable with a line end opens from a file, with a warning', async () => {
  const [kit, secret] = [file('kit'), 'heron mill\n']
  expect(await cipherlog(`kit create ${kit}`, '', { CIPHERLOG_KIT_PASSPHRASE: secret })).toEqual(ends(0, 'Wrote'))
  await writeKit(kit, secret, await readKit(kit, 'heron mill'))
  await writeFile(file('secret'), secret)
  expect(await cipherlog(`kit check ${kit} --kit-passphrase-file ${file('secret')}`)).toEqual(
    ends(0, 'nobody can type'),
  )
})
