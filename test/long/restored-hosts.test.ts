/** Restores that are made away from the nodes' cluster directory: from a kit, and on the host of a node. */
import { appendFile, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { Operator, type GroupInfo } from '@cipherlog/operator'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { run } from '../../packages/cli/src/program.ts'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { passphrase } from '../integration/processes.ts'

let folder: string
const file = (name: string): string => join(folder, name)
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-restored-'))))
afterEach(async () => {
  for (const directory of ['admin', 'spare']) await attempt(directory, 'down')
  await rm(folder, { recursive: true, force: true })
})

async function attempt(directory: string, ...args: string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_KIT_PASSPHRASE: 'of the kit' })
  const code = await run(['--dir', file(directory), '--json', ...args], io)
  return { code, out: io.out(), err: io.err() }
}

async function cipherlog<T>(directory: string, ...args: string[]): Promise<T> {
  const { code, out, err } = await attempt(directory, ...args)
  expect(code, err).toBe(0)
  return JSON.parse(out) as T
}

const open = (directory: string) => Cipherlog.open(file(directory), { passphrase, memory: inMemory() })

test('a rehearsal needs an option while the cluster runs, and a restore keeps settings and the records of a longer retention', async () => {
  await cipherlog('admin', 'up', '--detach', '--nodes', '1', '--base-port', '0')
  await cipherlog('admin', 'namespaces', 'create', 'trail', '--machine', 'log')
  await cipherlog('admin', 'kit', 'create', file('kit'))
  {
    await using log = await open('admin')
    await log.log('trail').append('evidence')
    // A log as short as this one drops nothing until it has ended.
    await new Operator(log).setRetention('trail', 1)
    await cipherlog('admin', 'backup', file('backup'))
  }
  await cipherlog('admin', 'namespaces', 'keep', 'trail', 'all')
  await cipherlog('spare', 'kit', 'recover', file('kit'))
  const restore = ['restore', file('backup'), '--nodes', '1']
  expect((await attempt('spare', ...restore)).err).toContain('ERR_ALREADY_RUNNING')
  expect((await attempt('spare', ...restore, '--allow-running', '--yes')).out).toContain('still run at')

  await cipherlog('admin', 'down')
  await appendFile(file('admin/nodes/1/node.toml'), '\n[tuning]\npriority = 3\n')
  await writeFile(file('foreign'), `end example.test/other/${'0'.repeat(32)}/0#9 1\n`)
  expect((await attempt('admin', ...restore, '--erasures', file('foreign'))).err).toContain('of another cluster')
  expect(
    await cipherlog('admin', ...restore, '--generation', '70', '--skip-revocations', '--identity', 'unused'),
  ).toMatchObject({
    generation: 70,
    settings: { repeated: [{ kind: 'setRetention', namespace: 'trail' }], notRepeated: [] },
    warnings: [expect.stringContaining('have later leaves'), expect.stringContaining('--identity has no effect')],
  })
  const settings = await readFile(file('admin/nodes/1/node.toml'), 'utf8')
  expect([settings.includes('priority = 3'), settings.includes('pause_retention')]).toEqual([true, false])
  await cipherlog('admin', 'up', '--detach')
  await using restored = await open('admin')
  expect((await restored.read({ namespace: 'trail' })).entries.map(({ value }) => value)).toContain('evidence')

  // Only the new generation has this write.
  await (await restored.log('trail').append('later')).receipt()
  await cipherlog('admin', 'down')
  await rm(file('admin/nodes.0'), { recursive: true })
  expect((await attempt('admin', ...restore, '--dry-run')).out).toContain('have later leaves')
}, 600_000)

test('a group is restored in the folder of a node, without a cluster directory, and begins when operators have signed', async () => {
  const groups = (...args: string[]) => cipherlog<GroupInfo[]>('admin', 'cluster', 'groups', ...args)
  await cipherlog('admin', 'up', '--detach', '--nodes', '3', '--base-port', '0')
  await cipherlog('admin', 'namespaces', 'create', 'orders', '--machine', 'kv')
  await groups('on', '--members-min', '2', '--yes')
  const { group } = (await groups()).at(-1)!
  await groups('move', group, '--from', '3')
  await cipherlog('admin', 'put', 'orders', 'kept', '1', '--receipt', file('receipt'))
  const onHost = ['cluster', 'groups', 'restore', group, '--from', file('admin/nodes/1'), '--yes']
  expect((await attempt('nowhere', ...onHost)).err).toContain('add --request')
  onHost.push('--request', file('request'))
  expect((await attempt('nowhere', ...onHost)).err).toContain('ERR_ALREADY_RUNNING')
  await cipherlog('admin', 'down', '--node', '1')
  await expect.poll(async () => (await attempt('nowhere', ...onHost)).err).toContain('has a majority')

  await cipherlog('admin', 'down', '--node', '2')
  await rm(file('admin/nodes/2'), { recursive: true })
  // The first request is given up.
  await cipherlog('nowhere', ...onHost)
  await cipherlog('admin', 'up', '--detach')
  await cipherlog('admin', 'down', '--node', '1')
  await rm(file('request'))
  const { group: next } = await cipherlog<{ group: string }>('nowhere', ...onHost)
  await cipherlog('admin', 'up', '--detach')
  await cipherlog('admin', 'operators', 'sign', file('request'), '--yes')
  await cipherlog('admin', 'operators', 'submit', file('request'))
  expect(await cipherlog('admin', 'get', 'orders', 'kept')).toMatchObject({ value: 1 })
  await groups('move', next, '--to', '3')
  await cipherlog('admin', 'put', 'orders', 'new', '2')
  await cipherlog('admin', 'backup', file('backup'), '--node', '1')
}, 600_000)

test.each([
  ['its last member, whose trail is longer', '1'],
  ['a node that is newer than it', '4'],
])(
  'a backup of a group goes to %s, and the group gets members',
  async (_, node) => {
    const cluster = <T>(...args: string[]) => cipherlog<T>('admin', 'cluster', ...args)
    await cipherlog('admin', 'up', '--detach', '--nodes', '3', '--base-port', '0')
    await cipherlog('admin', 'namespaces', 'create', 'people', '--machine', 'kv')
    await cluster('groups', 'on', '--yes')
    await cluster('groups', 'pause')
    await cipherlog('admin', 'put', 'people', 'ada', '1')
    await cipherlog('admin', 'backup', file('backup'))
    {
      await using log = await open('admin')
      await (await log.kv('people').put('ada', 2)).receipt()
    }
    for (let added = 0; added < 2; added++) await cluster('add')
    const serving = async () =>
      (await cluster<GroupInfo[]>('groups')).find(({ successors }) => successors.length === 0)!
    const { group } = await serving()
    for (const lost of ['2', '3']) await cipherlog('admin', 'down', '--node', lost)
    await expect.poll(async () => (await serving()).leaderId, { timeout: 60_000 }).toBeUndefined()
    await cluster('groups', 'restore', group, '--backup', file('backup'), '--to', node, '--yes')
    expect((await serving()).members).toHaveLength(3)
    await using restored = await open('admin')
    expect(await restored.kv('people').get('ada')).toMatchObject({ value: 1 })
  },
  600_000,
)
