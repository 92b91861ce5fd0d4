/** The procedures of docs/operating/disasters.md run word for word, each after its disaster. */
import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { root } from '../../scripts/pack/entries.ts'
import { codeBlocksOf, linkPackage } from '../support/manual.ts'
import { disasterSteps } from '../support/procedures.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

const passphrase = 'only for this test'
const PATH = [dirname(process.execPath), join(root, 'node_modules/.bin'), process.env['PATH']].join(':')
const env = { PATH, CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_KIT_PASSPHRASE: 'in the safe' }
let folder: string

async function shell(script: string): Promise<string> {
  return (await promisify(execFile)('sh', ['-ec', script], { cwd: folder, env })).stdout
}

const blockOf = async (heading: string) => (await codeBlocksOf('docs/operating/disasters.md', heading))[0]!.code
const scriptOf = async (heading: string) => (await disasterSteps(heading)).join('\n')
const follow = async (heading: string) => shell(await scriptOf(heading))
const valueOf = async (name: string) => JSON.parse(await shell(`cipherlog get orders ${name}`)) as unknown
const put = (name: string, customer: string) =>
  shell(`cipherlog put orders ${name} '{"customer":"${customer}"}' --receipt ${name}-${customer}.receipt`)

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-disasters-'))
  await shell('cipherlog init --name example.test/disasters --base-port 0')
  await quickenKeyring(join(folder, '.cipherlog'), passphrase)
  await shell(`cipherlog up --detach
    cipherlog kit create olga.kit
    cipherlog namespaces create orders --machine kv
    cipherlog indexes create orders customer --field customer`)
  await put('first', 'ada')
}, 120_000)
afterEach(async () => {
  await shell('cipherlog down')
  await rm(folder, { recursive: true })
}, 120_000)

test('a node with damaged files, and a lost disk', async () => {
  const [stop, check, ...rest] = await disasterSteps('A node has damaged files')
  await shell(`${stop!}
    dd if=/dev/urandom of="$(ls .cipherlog/nodes/2/data/wal/*.wal | head -1)" bs=1 seek=6000 count=64 conv=notrunc`)
  await expect(shell(check!)).rejects.toMatchObject({ stdout: expect.stringContaining('start it') as string })
  await shell(rest.join('\n'))

  await shell('kill -9 $(cat .cipherlog/nodes/3/node.pid); rm -r .cipherlog/nodes/3/data')
  // A person at a terminal is asked.
  await shell((await scriptOf('One disk is lost')).replace('delete-former', 'delete-former --yes'))
  // The two repaired nodes are now the majority.
  await shell('cipherlog down --node 1')
  await put('second', 'bob')
  expect(await valueOf('first')).toEqual({ customer: 'ada' })
}, 600_000)

test('a lost majority', async () => {
  await shell('cipherlog backup backups --keep 14')
  await put('second', 'bob')
  await shell(`cipherlog cluster status --wait
    for node in 1 3; do kill -9 $(cat .cipherlog/nodes/$node/node.pid); rm -r .cipherlog/nodes/$node/data; done`)
  await follow('The cluster has lost its majority')
  expect([await valueOf('first'), await valueOf('second')]).toEqual([{ customer: 'ada' }, { customer: 'bob' }])
}, 600_000)

test('a group without a majority', async () => {
  await shell('cipherlog cluster groups on --members-min 2 --yes')
  const { group } = (JSON.parse(await shell('cipherlog cluster groups --json')) as { group: string }[]).at(-1)!
  await shell(`cipherlog cluster groups move ${group} --from 3`)
  await put('second', 'bob')
  await shell(`cipherlog backup backups --keep 14
    kill -9 $(cat .cipherlog/nodes/2/node.pid); rm -r .cipherlog/nodes/2/data`)
  const steps = await scriptOf('One group has lost its majority')
  await shell(steps.replace('GROUP', `${group} --yes`))
  expect(await shell('cipherlog find orders customer bob')).toContain('second')
}, 600_000)

test('the loss of every machine', async () => {
  await put('erased', 'eve')
  await shell(`cipherlog backup backups --keep 14
    cipherlog erase orders erased --yes
    cipherlog erase --export erasures.txt
    cipherlog down
    rm -r .cipherlog`)
  const [recover, ...rest] = await disasterSteps('Every machine is lost')
  const { client } = JSON.parse(await shell(`${recover!} --json`)) as { client: string }
  await shell(rest.join('\n').replace('CLIENT', client))
  await put('second', 'bob')
  expect(await valueOf('first')).toEqual({ customer: 'ada' })
  expect(await shell('cipherlog list orders')).not.toContain('erased')
}, 600_000)

test('a stolen keyring', async () => {
  const address = /https:\/\/[\d.:]+/.exec(await shell('cipherlog status'))![0]
  await shell(`request=$(cipherlog --dir thief join ${address})
    cipherlog --dir thief join "$(cipherlog clients add shop --read --grant '*' "$request")"`)
  const seenByThief = () => shell('cipherlog --dir thief log --namespace orders || true')
  expect(await seenByThief()).toContain('ada')
  await follow('A secret or a keyring is stolen')
  await put('second', 'bob')
  expect(await seenByThief()).not.toContain('bob')
  expect(await shell('cipherlog find orders customer bob')).toContain('second')
}, 600_000)

test("the theft of the operator's own keyring", async () => {
  const replace = (await blockOf('Your own keyring is stolen')).trim()
  await shell(`CIPHERLOG_NEW_PASSPHRASE='a new one' ${replace} --yes
    CIPHERLOG_PASSPHRASE='a new one' cipherlog put orders second '{"customer":"bob"}'`)
  expect(await shell("CIPHERLOG_PASSPHRASE='a new one' cipherlog find orders customer ada")).toContain('first')
}, 600_000)

test('the program for a quarantine reaches a cluster, which refuses it unless the leader has paused', async () => {
  await linkPackage(folder)
  await writeFile(join(folder, 'quarantine.ts'), await blockOf('Nodes keep stopping at one entry'))
  await expect(shell(`node quarantine.ts 1000 ${'00'.repeat(32)}`)).rejects.toThrow('ERR_QUARANTINE_')
}, 600_000)

test('ruined data', async () => {
  await shell('cipherlog backup backups --keep 14')
  await put('first', 'bob')
  await sleep(2000)
  const time = new Date().toISOString()
  await sleep(2000)
  await put('first', 'nobody')
  await shell((await scriptOf('Data is ruined')).replace('TIME', time))
  expect(await valueOf('first')).toEqual({ customer: 'bob' })
}, 600_000)
