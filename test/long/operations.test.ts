/**
 * Commands of docs/operating for a cluster on one machine, run word for word in their order. The test causes the faults
 * that the pages describe.
 */
import { mkdtemp, open, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run as runCommand } from '@cipherlog/cli'
import { listNodes, type NodeFiles } from '@cipherlog/cluster'
import { walSegmentHeaderBytes } from '@cipherlog/format/wal-record'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { codeBlocksOf } from '../support/manual.ts'
import { disasterSteps } from '../support/procedures.ts'
import { entriesOnDisk, flipBit } from '../support/wal-files.ts'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-operations-'))
  await shell('cipherlog up -n 3 --base-port 0 --detach')
  await shell('cipherlog namespaces create orders --machine kv && cipherlog namespaces create customers --machine kv')
  await shell('cipherlog put orders a 1')
}, 300_000)
afterAll(async () => {
  await run('cipherlog down')
  await rm(folder, { recursive: true, force: true })
})

interface Outcome {
  readonly code: number
  readonly out: string
  readonly err: string
}

/** Runs commands as a shell would, up to the first that fails. */
async function run(line: string): Promise<Outcome> {
  let [code, out, err] = [0, '', '']
  for (const command of line.split(' && ')) {
    const [program, ...args] = [...command.matchAll(/'([^']*)'|(\S+)/g)].map(([, quoted, word]) => quoted ?? word!)
    expect(program).toBe('cipherlog')
    const io = testIo({ CIPHERLOG_PASSPHRASE: 'correct-horse' })
    // It is this process, so that not every command loads its modules anew.
    code = await runCommand(['--dir', join(folder, '.cipherlog'), ...args.map(inFolder)], io)
    out += io.out()
    err += io.err()
    if (code !== 0) break
  }
  return { code, out, err }
}

/** The only files that these commands name. */
const inFolder = (word: string): string => (word === 'saved' || word === 'backups' ? join(folder, word) : word)

/** A command that must succeed. */
async function shell(line: string): Promise<string> {
  const { code, out, err } = await run(line)
  expect([line, code, err]).toEqual([line, 0, expect.anything()])
  return out
}

/** The commands of the first block under a heading, without comments and output. */
async function commandsOf(file: string, heading: string): Promise<string[]> {
  const { language, code } = (await codeBlocksOf(`docs/operating/${file}`, heading))[0]!
  const lines = code.split('\n').filter((line) => (language === 'sh' ? line !== '' : /^\w*\$ /.test(line)))
  return lines.map((line) => line.replace(/^\w*\$ /, '').replace(/\s+#.*$/, ''))
}

const node = async (number: number): Promise<NodeFiles> => (await listNodes(join(folder, '.cipherlog')))[number - 1]!

/** Waits until each replica answers and has a whole disk. */
async function healed(): Promise<void> {
  const disks = async () => {
    const { replicas } = JSON.parse(await shell('cipherlog cluster status --json')) as {
      replicas: { own?: { inDoubt: boolean; damagedEntries: number } }[]
    }
    return replicas.map(({ own }) => own !== undefined && !own.inDoubt && own.damagedEntries === 0)
  }
  await expect.poll(disks).toEqual([true, true, true])
}

test('Damaged disks: an entry that is lost comes from the others', async () => {
  const [down, fsck, up, wait] = await disasterSteps('A node has damaged files')
  await shell(down!)
  const last = (await entriesOnDisk(await node(2))).at(-1)!
  await flipBit(last)
  const found = await run(fsck!)
  expect([found.code, found.err]).toEqual([
    1,
    expect.stringContaining('The disk has 1 damaged place. Start the node: it repairs itself'),
  ])
  // If the node has handed over its leadership, the last entry is the new leader's, which has no payload.
  const problem = last.header.bytes > 0 ? 'the payload of entry \\d+ is damaged' : 'a header or checksum of a record'
  expect(found.out).toMatch(new RegExp(`wal +\\d+\\.wal +\\d+ +start it +${problem}`))
  await shell(`${up!} && ${wait!}`)
  await healed()
  expect(await shell(`${down!} && ${fsck!}`)).toContain('No damage found.')
  await shell('cipherlog up --detach')
})

test('Damaged disks: a node in doubt asks the others before it takes part', async () => {
  await shell('cipherlog down --node 3')
  await loseEnd(await node(3))
  expect((await run('cipherlog node fsck 3')).out).toContain('NEEDS RECOVERY')
  await shell('cipherlog up --detach')
  expect(await shell('cipherlog cluster status')).toMatch(/voter/)
  await healed()
  expect((await run('cipherlog down --node 3 && cipherlog node fsck 3')).out).not.toContain('NEEDS RECOVERY')
  await shell('cipherlog up --detach')
})

/** The last sector of the log is lost, and that of its second copy. */
async function loseEnd({ dataDirectory }: NodeFiles): Promise<void> {
  const wal = join(dataDirectory, 'wal')
  const newest = (await readdir(wal))
    .filter((name) => name.endsWith('.wal'))
    .toSorted()
    .at(-1)!
  for (const name of [newest, newest.replace(/wal$/, 'refs')]) {
    const file = await open(join(wal, name), 'r+')
    const bytes = await file.readFile()
    const end = bytes.findLastIndex((byte) => byte !== 0) + 1
    const from = Math.max(walSegmentHeaderBytes, end - 512)
    await file.write(new Uint8Array(end - from).fill(0xee), 0, end - from, from)
    await file.close()
  }
}

test('Disk space: a namespace can forget old content', async () => {
  for (const command of await commandsOf('erasure.md', 'Set retention')) await shell(command)
  await shell('cipherlog put prices tea 1 && cipherlog put prices tea 2')
  expect(await shell('cipherlog get prices tea')).toBe('2\n')
})

test('Erasing: values of a name and of a person are gone', async () => {
  const [put, ...erase] = await commandsOf('erasure.md', 'Erase a name or a subject')
  await shell(put!)
  // A person at a terminal is asked.
  for (const command of erase) expect(await shell(`${command} --yes`)).toMatch(/replica|erased|gone/i)
  expect((await run('cipherlog get customers ada')).code).not.toBe(0)
})

test('Erasing: the records of a tenant are gone after the erasure, and not after its dry run', async () => {
  const [put, dryRun, erase] = await commandsOf('erasure.md', 'Erase a tenant')
  const get = 'cipherlog get customers eve --partition tenant-7f3a'
  await shell(`${put!} && ${dryRun!} && ${get}`)
  await shell(`${erase!} --yes`)
  expect((await run(get)).code).not.toBe(0)
})

test('New software: each node rests in turn while the log goes on', async () => {
  const commands = await commandsOf('upgrade.md', 'Upgrade the nodes')
  expect(commands).toContain('cipherlog down --node 1')
  for (const command of commands) {
    await shell(command)
    await shell('cipherlog put orders meanwhile 1')
  }
  await healed()
})

test('A quorum that is lost: the last replica becomes the next generation', async () => {
  const [status, ...restore] = await commandsOf('restore.md', 'Recover from a lost quorum')
  for (const command of await commandsOf('backup.md', 'Make a backup')) await shell(command)
  await shell('cipherlog down --node 1 && cipherlog down --node 3')
  expect((await shell(status!)).match(/no answer/g)).toHaveLength(2)
  for (const command of restore) await shell(command)
  expect(await shell('cipherlog get orders a')).toBe('1\n')
  await shell('cipherlog put orders after 2')
})
