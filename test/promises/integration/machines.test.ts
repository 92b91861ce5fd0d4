/** An application's own state machine on real nodes: examples/jobs.ts, then a split, an audit, a backup and a restore. */
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Cipherlog, inMemory, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { loadMachine, type AppliedNotice, type LeadershipNotice } from '@cipherlog/server'
import { afterAll, expect, onTestFinished, test, vi } from 'vitest'
import type Queue from '../../../examples/machines/queue.ts'
import { Writer } from '../../../packages/client/src/write/writer.ts'
import { findNondeterminism, startTestCluster } from '../../../packages/testkit/src/cluster.ts'
import { root } from '../../../scripts/pack/entries.ts'
import { passphrase } from '../../integration/processes.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-machines-'))
afterAll(() => rm(folder, { recursive: true, force: true }))
const directory = join(folder, 'cluster')
const machines = join(root, 'examples/machines')
const queue = await loadMachine<typeof Queue>(join(machines, 'queue.ts'))
const names = Array.from({ length: 12 }, (_, i) => `job-${i}`)

/** The same name and version with another hash. */
const edited = join(folder, 'edited')
await mkdir(edited)
await writeFile(join(edited, 'queue.mts'), `${await readFile(join(machines, 'queue.ts'), 'utf8')}\n`)

async function node(machinesDir: string | undefined, ...args: string[]): Promise<string> {
  const env = {
    ...process.env,
    CIPHERLOG_DIR: directory,
    CIPHERLOG_PASSPHRASE: passphrase,
    CIPHERLOG_MACHINES_DIR: machinesDir,
  }
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd: root, env })
  expect(stderr).not.toContain('ExperimentalWarning')
  return stdout
}
const withMachines = (dir: string | undefined, ...args: string[]) =>
  node(dir, 'packages/cli/bin/cipherlog.js', '--json', ...args)
const cipherlog = async <T>(...args: string[]) => JSON.parse(await withMachines(machines, ...args)) as T

async function withJobs(use: (jobs: ReturnType<typeof jobsOf>, log: Cipherlog) => Promise<void>): Promise<void> {
  const log = await Cipherlog.open(directory, { passphrase, memory: inMemory() })
  await use(jobsOf(log), log).finally(() => log.close())
}
const jobsOf = (log: Cipherlog) => log.machine<typeof Queue, string>('jobs', queue)

/** Every job has its value, and only the first is leased. */
async function expectJobs(jobs: ReturnType<typeof jobsOf>): Promise<void> {
  const listed: string[] = []
  for await (const { name, value, state } of jobs.list()) listed.push(`${name} ${value} ${state.attempts}`)
  expect(listed.sort()).toEqual(names.map((name, i) => `${name} secret ${name} ${Number(i === 0)}`).sort())
  expect(await jobs.call('lease', names[0]!, { args: 1 })).toEqual({ refused: 'leased' })
}

test('the example runs, and its machine keeps its state through a split, a backup and a restore', async () => {
  await cipherlog('up', '--detach', '--nodes', '1', '--base-port', '0')
  onTestFinished(async () => void (await cipherlog('down')))
  expect(await node(machines, 'examples/jobs.ts')).toBe(
    'add it again: exists\nmail-1: attempt 2, to ada@example.org\nleft: undefined\n',
  )

  await cipherlog('cluster', 'groups', 'on', '--yes')
  await cipherlog('cluster', 'groups', 'pause')
  await withJobs(async (jobs, log) => {
    await Promise.all(names.map((name) => jobs.call('add', name, { value: `secret ${name}` })))
    await jobs.call('lease', names[0]!, { args: 3_600_000 })
    const [, { group }] = await cipherlog<[unknown, { group: string }]>('cluster', 'groups')
    await cipherlog('cluster', 'groups', 'split', group)
    await new Operator(log).replaceNameKey()
    await expectJobs(jobs)
  })

  const backup = join(folder, 'backup')
  await cipherlog('backup', backup)
  // The module comes from the node, and not from this host's folder.
  expect(JSON.parse(await withMachines(edited, 'backup', join(folder, 'second')))).toMatchObject({ checked: 'restore' })
  await withMachines(edited, 'backup', join(folder, 'followed'), '--follow', '--once')
  expect(await readdir(join(folder, 'followed/machines'))).toEqual(await readdir(join(backup, 'machines')))
  await cipherlog('down')
  const audit = ['audit', 'verify', join(directory, 'nodes/1/data/trail')]
  expect(JSON.parse(await withMachines(edited, ...audit, '--machines-dir', machines))).toMatchObject({ valid: true })
  await expect(withMachines(edited, ...audit)).rejects.toMatchObject({
    stdout: expect.stringMatching(/ERR_MACHINE_UNKNOWN.*cannot be checked.*if the file was changed/) as string,
  })
  // A module that the log does not name is never run, whatever its file is called.
  const [name] = await readdir(join(backup, 'machines'))
  const ran = join(folder, 'ran')
  const planted = `process.getBuiltinModule('fs').writeFileSync(${JSON.stringify(ran)}, '')`
  for (const each of [name!, `${hash('sha256', planted)}.mjs`])
    await writeFile(join(folder, 'second', 'machines', each), planted)
  await expect(withMachines(edited, 'restore', join(folder, 'second'))).rejects.toThrow(
    'runs the state machine queue version 1',
  )
  expect(existsSync(ran)).toBe(false)
  await expect(withMachines(edited, 'up', '--detach')).rejects.toThrow('runs the state machine queue version 1')

  // The backup is all that the restore and its nodes need.
  await withMachines(undefined, 'restore', backup, '--nodes', '1')
  await withMachines(undefined, 'up', '--detach')
  await withMachines(undefined, 'cluster', 'add', '--backup', backup)
  await withJobs(async (jobs) => {
    await expectJobs(jobs)
    expect((await jobs.call('finish', names[0]!)).refused).toBeUndefined()
    expect(await jobs.get(names[0]!)).toBeUndefined()
  })
})

test('one of several workers gets a job, and the host is notified of leaders and entries', async () => {
  const faulty = join(folder, 'faulty.mjs')
  const operations = "{ add: { apply() { throw new Error('no seats') } } }"
  await writeFile(faulty, `export default { name: 'faulty', version: 1, refusals: [], operations: ${operations} }`)
  const throwing = await loadMachine(faulty)
  const [leaders, applied]: [LeadershipNotice[], AppliedNotice[]] = [[], []]
  const cluster = await startTestCluster({
    nodeOptions: {
      machines: [queue, throwing],
      onLeadership: (notice) => void leaders.push(notice),
      onApplied: (notice) => void applied.push(notice),
    },
  })
  onTestFinished(() => cluster.stop())
  const { endpoints, trustPolicy } = cluster
  const keyring = new Keyring()
  keyring.addNameKey(trustPolicy.cluster)
  const connect = async () => {
    const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
    onTestFinished(() => log.close())
    return log
  }
  const operator = new Operator(await connect(), { signers: [cluster.operator] })
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  const application = { version: 1, code: queue.code }
  await operator.createNamespace({ name: 'jobs', machine: 'queue', application, suite: 1, keyset })
  await operator.createNamespace({
    name: 'seats',
    machine: 'faulty',
    application: { version: 1, code: throwing.code },
    suite: 1,
    keyset,
  })
  await operator.addClient({ grants: [{ namespaces: '*', operations: ['envelope', 'add', 'lease'] }], keyring })
  const logs = [await connect(), await connect(), await connect()]
  const jobs = jobsOf(logs[0]!)

  await jobs.call('add', 'a', { value: 'secret' })
  const answers = await Promise.all(logs.map((log) => jobsOf(log).call('lease', 'a', { args: 3_600_000 })))
  expect(answers.map(({ refused }) => refused).sort()).toEqual(['leased', 'leased', undefined])
  expect(await jobs.get('a')).toMatchObject({ value: 'secret', state: { attempts: 1 } })
  await expect(jobs.call('finish', 'a')).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
  await expect(jobs.call('lease', 'a', { value: 'other' })).rejects.toThrow('lease does not seal a value')
  await expect(jobs.call('add', 'b')).rejects.toThrow('add needs a value')
  await expect(jobs.call('lease', 'a', { arg: 1 } as never)).rejects.toThrow('did you mean args?')
  const other = logs[0]!.machine('jobs', await loadMachine(join(edited, 'queue.mts')))
  await expect(other.get('a')).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })

  await expect(logs[0]!.machine('seats', throwing).call('add', 'a')).rejects.toMatchObject({
    code: 'ERR_REJECTED_COMMAND',
    message: expect.stringContaining('add fails with Error: no seats') as string,
    cause: { message: 'no seats' },
  })

  // A faulty worker replaces the value of the job that it leases.
  await jobs.call('add', 'b', { value: 'secret' })
  const write = vi.spyOn(Writer.prototype, 'write')
  onTestFinished(() => write.mockRestore())
  write.mockImplementationOnce(function (this: Writer, call, options) {
    return this.write(Object.assign(call, { content: this.encode('b', new Uint8Array(40)) }), options)
  })
  await jobs.call('lease', 'b', { args: 1 })
  await expect(jobs.get('b')).rejects.toMatchObject({ code: 'ERR_OPEN_FAILED' })
  const seen: string[] = []
  for await (const { name } of jobs.list({ onProblem: ({ error }) => void seen.push(error.code) })) seen.push(name)
  expect(seen.sort()).toEqual(['ERR_OPEN_FAILED', 'a'])

  const group = '00'.repeat(16)
  expect(leaders.at(-1)).toMatchObject({ group, role: 'leader', leaderId: cluster.replicas[0]!.node!.peerId })
  // The refusal `leased` is the third of the machine.
  expect(applied.filter((notice) => notice.group === group && notice.verdicts.includes(67))).toHaveLength(2)
  const calls = [{ op: 'add' }, { op: 'lease', args: 5 }, { op: 'finish' }]
  expect(findNondeterminism(queue.definition, calls)).toEqual([])
})

test.each([
  ["import 'node:fs'", 'it imports code'],
  ['export default {', 'No state machine can be loaded'],
  ['export const name = 1', 'needs a name'],
  ["export default { name: 'kv' }", 'is built in'],
  ["export default { name: 'm', version: 1, refusals: [], operations: { erase: {} } }", 'is reserved'],
  ["export default { name: 'm', version: 1, refusals: [], operations: { a: { async apply() {} } } }", 'not async'],
])('the module %s is refused', async (source, reason) => {
  const file = join(folder, 'refused.mjs')
  await writeFile(file, source)
  await expect(loadMachine(file)).rejects.toThrow(reason)
})
