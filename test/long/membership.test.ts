/**
 * Who takes part, changed on running processes with the `cipherlog` command, the way docs/operating/members.md tells it: a
 * fourth replica comes, one loses its disk and returns as its next incarnation, one leaves. Values stay, every trail
 * audits valid, and what the cluster must refuse is refused with its reason.
 */
import { spawn } from 'node:child_process'
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { run } from '@cipherlog/cli'
import { readProfile } from '@cipherlog/cluster'
import { afterAll, beforeAll, expect, test } from 'vitest'

const env = { CIPHERLOG_PASSPHRASE: 'of the tests' }
/** Whoever calls it is not ended by Ctrl-C. */
const stopSignal = (): AbortSignal => new AbortController().signal
let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-membership-'))
})
afterAll(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

async function cipherlog(...args: string[]): Promise<{ code: number; out: string; err: string }> {
  const [stdout, out] = collector()
  const [stderr, err] = collector()
  const io = { stdin: Readable.from([]), stdout, stderr, env, stopSignal }
  const code = await run(['--dir', join(folder, 'cluster'), '--json', ...args], io)
  return { code, out: out(), err: err() }
}

function collector(): [Writable, () => string] {
  const chunks: Buffer[] = []
  const write = (chunk: Buffer, _encoding: unknown, done: () => void): void => {
    chunks.push(chunk)
    done()
  }
  return [new Writable({ write }), () => Buffer.concat(chunks).toString()]
}

async function json<T>(...args: string[]): Promise<T> {
  const { code, out, err } = await cipherlog(...args)
  expect([code, err]).toEqual([0, ''])
  return JSON.parse(out) as T
}

interface Status {
  readonly leader: { readonly peerId: string; readonly configuration: { readonly voters: string[] } }
  readonly replicas: readonly { readonly peerId: string; readonly own: { readonly trailFrom: number } | undefined }[]
}

const isMark = (path: string): boolean => path.endsWith('.used')
const nodeDirectory = (number: number): string => join(folder, 'cluster', 'nodes', String(number))

test('replicas join, are replaced after losing their disk, and leave, while the log keeps serving', async () => {
  await json('up', '-n', '3', '--base-port', '0', '--detach')
  await json('namespaces', 'create', 'orders', '--machine', 'kv')
  await json('put', 'orders', 'before', '1')

  // Interrupted, and the disk is lost before the command is repeated: those keys never run again.
  const bin = fileURLToPath(import.meta.resolve('@cipherlog/cli/bin'))
  const arguments_ = [bin, '--dir', join(folder, 'cluster'), 'cluster', 'add']
  const interrupted = spawn(process.execPath, arguments_, { env: { ...process.env, ...env }, stdio: 'ignore' })
  const marks = async () => (await readdir(join(folder, 'cluster', 'nodes'), { recursive: true })).filter(isMark)
  await expect.poll(marks, { timeout: 60_000 }).toHaveLength(4)
  interrupted.kill('SIGKILL')
  await json('down', '--node', '4')
  await rm(join(nodeDirectory(4), 'data'), { recursive: true })
  const added = await json<{ peerId: string }>('cluster', 'add')
  expect(added.peerId.slice(24)).toBe('00000001')
  expect((await json<Status>('cluster', 'status')).leader.configuration.voters).toContain(added.peerId)
  const { leaderId } = await json<{ leaderId: string }>('cluster', 'transfer', '4')
  expect(leaderId).toBe(added.peerId)
  await json('put', 'orders', 'with four', '2')

  // The disk of node 2 is gone, and with it what it has promised: the others start without it.
  await json('down')
  await rm(join(nodeDirectory(2), 'data'), { recursive: true })
  const without = await cipherlog('up', '--detach')
  expect([without.code, JSON.parse(without.out)]).toMatchObject([
    69,
    { nodes: [{ node: 1 }, { node: 3 }, { node: 4 }] },
  ])
  expect(without.err).toContain('`cipherlog cluster replace 2`')
  expect((await cipherlog('cluster', 'replace', added.peerId)).err).toContain('Name a local node by its number')
  const replaced = await json<{ peerId: string }>('cluster', 'replace', '2')
  expect(replaced.peerId.slice(24)).toBe('00000001')

  await json('cluster', 'remove', '4')
  // It is no node of this folder any more, or this would start it again.
  expect((await cipherlog('up', '--detach')).err).toContain('ERR_ALREADY_RUNNING')
  await json('put', 'orders', 'after', '3')
  const { leader, replicas } = await json<Status>('cluster', 'status')
  expect(leader.configuration.voters).toHaveLength(3)
  expect(leader.configuration.voters).toContain(replaced.peerId)
  expect(leader.configuration.voters).not.toContain(added.peerId)
  expect(replicas.map(({ own }) => own?.trailFrom)).toEqual([0, 0, 0])

  for (const [name, value] of [
    ['before', 1],
    ['with four', 2],
    ['after', 3],
  ] as const) {
    expect(await json('get', 'orders', name)).toMatchObject({ value })
  }
  for (const number of [1, 2, 3]) {
    expect(await json('audit', 'verify', join(nodeDirectory(number), 'data', 'trail'))).toMatchObject({ valid: true })
  }

  // A damaged disk, and what its check advises.
  await json('down', '--node', '1')
  // Meanwhile no other replica can leave, and the attempt must not stop the checkpoints that a key event needs.
  for (const force of [[], ['--force']])
    expect((await cipherlog('cluster', 'remove', '3', ...force)).err).toContain('ERR_MEMBERSHIP_QUORUM')
  await json('namespaces', 'create', 'invoices', '--machine', 'kv')
  const state = join(nodeDirectory(1), 'data', 'state')
  for (const path of await readdir(state, { recursive: true })) {
    if (basename(path).startsWith('MANIFEST')) await writeFile(join(state, path), 'nothing')
  }
  const check = await cipherlog('node', 'fsck', '1')
  expect([check.code, check.err]).toEqual([1, expect.stringContaining('Start the node')])
  await json('up', '--detach')
  const audited = () => json('audit', 'verify', join(nodeDirectory(1), 'data', 'trail'))
  await expect.poll(audited).toMatchObject({ valid: true })

  const gone = await cipherlog('cluster', 'transfer', added.peerId)
  expect(JSON.parse(gone.err)).toMatchObject({ error: { code: expect.stringMatching(/^ERR_TRANSFER_/) as string } })
})

test('a backup without keys restores the log as the next generation, without later writes', async () => {
  const backup = join(folder, 'backup')
  // Of a backup that was interrupted.
  await mkdir(`${backup}.unfinished`)
  const pidFile = join(nodeDirectory(3), 'node.pid')
  const pid = await readFile(pidFile, 'utf8')
  const { treeSize } = await json<{ treeSize: number }>('backup', backup, '--node', '3')
  expect(await readdir(folder)).toEqual(['backup', 'cluster'])
  expect(JSON.parse((await cipherlog('backup', backup, '--node', '3')).err)).toMatchObject({
    error: { code: 'ERR_FILE' },
  })
  // The node has served all the time.
  expect(await readFile(pidFile, 'utf8')).toBe(pid)
  // The receipt has this client see more of the log than the backup holds.
  await json('put', 'orders', 'too late', '4', '--receipt', join(folder, 'too-late.receipt'))
  const running = await cipherlog('restore', backup)
  expect(JSON.parse(running.err)).toMatchObject({ error: { code: 'ERR_ALREADY_RUNNING' } })
  await json('down')
  for (const number of ['1', '2', '3']) expect(await json('node', 'fsck', number)).toMatchObject({ good: true })

  const { endpoints } = await readProfile(join(folder, 'cluster'))
  const restored = await json<{ endpoints: string[] }>('restore', backup, '--nodes', '2', '--generation', '1')
  // Other clients find it where it was.
  expect(restored).toMatchObject({ generation: 1, treeSize, endpoints: endpoints.slice(0, 2) })
  await json('up', '--detach')
  expect(await json('get', 'orders', 'after')).toMatchObject({ value: 3 })
  expect(JSON.parse((await cipherlog('get', 'orders', 'too late')).err)).toMatchObject({
    error: { code: 'ERR_NOT_FOUND' },
  })
  await json('put', 'orders', 'new', '5')
  expect(await json('get', 'orders', 'new')).toMatchObject({ value: 5 })

  // The new replica gets the restored state from the others, and needs no backup.
  const added = await json<{ peerId: string }>('cluster', 'add')
  expect(await json('cluster', 'transfer', added.peerId)).toEqual({ leaderId: added.peerId })
  expect(await json('get', 'orders', 'after')).toMatchObject({ value: 3 })
  const trails = [join(nodeDirectory(1), 'data', 'trail'), '--older', join(nodeDirectory(1), 'data', 'trail-0')]
  expect(await json('audit', 'verify', ...trails)).toMatchObject({ valid: true, complete: true })

  // The same backup again begins another log, which must not go by the same origin.
  await json('down')
  const again = await json<{ generation: number; endpoints: string[] }>('restore', backup)
  // The cluster keeps its size: the two restored nodes and the added one.
  expect([again.generation > 1, again.endpoints.length]).toEqual([true, 3])
})
