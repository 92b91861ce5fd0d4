/** `cipherlog backup` as a timer runs it, encrypted, and the proof that a cluster can go on from it. */
import { execFile } from 'node:child_process'
import { chmod, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { generateX25519Identity, identityToRecipient } from 'age-encryption'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { cosignatureKeyType, formatVkey } from '@cipherlog/merkle/verify'
import { decodeTrustPolicy, encodeTrustPolicy } from '@cipherlog/registry'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

const root = join(import.meta.dirname, '../..')
let cluster: ProcessCluster
let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-backups-'))
  cluster = await startProcesses({ nodes: 3 })
})
afterAll(async () => {
  await cipherlog('down')
  await cluster?.close()
  await rm(folder, { recursive: true, force: true })
})

async function cipherlog(...args: string[]): Promise<{ code: number; out: string; err: string }> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', cluster.directory, ...args], io)
  return { code, out: io.out(), err: io.err() }
}

async function json<T>(...args: string[]): Promise<T> {
  const { code, out, err } = await cipherlog('--json', ...args)
  expect([code, err]).toEqual([0, expect.any(String)])
  return JSON.parse(out) as T
}

test('systemd finds nothing wrong with the units of the backups', async () => {
  const installed = join(folder, 'cipherlog')
  await writeFile(installed, '#!/bin/sh\n')
  await chmod(installed, 0o755)
  const files = ['cipherlog-backup.service', 'cipherlog-backup.timer', 'cipherlog-follow.service']
  for (const name of files) {
    const text = await readFile(join(root, 'deploy', name), 'utf8')
    await writeFile(join(folder, name), text.replace('ExecStart=cipherlog', `ExecStart=${installed}`))
  }
  const { stderr } = await promisify(execFile)('systemd-analyze', [
    'verify',
    ...files.map((name) => join(folder, name)),
  ])
  expect(stderr).toBe('')
})

test('encrypted backups of a running cluster are tested and rotated, and the newest can be restored', async () => {
  await createKv(cluster, 'customers')
  const customers = cluster.log.kv('customers')
  for (const name of ['ada', 'bob', 'eve']) await customers.put(name, `about ${name}`)
  await (await customers.put('ada', 'again')).receipt({ published: true })
  const identity = await generateX25519Identity()
  const keyFile = join(folder, 'key.txt')
  await writeFile(keyFile, `# created: today\n${identity}\n`)
  const to = join(folder, 'backups')
  const backUp = ['backup', to, '--keep', '2', '--encrypt-to', await identityToRecipient(identity)]

  // As the timer does it: with the key of the node's folder alone.
  const first = await json<{ folder: string }>(...backUp, '--node', join(cluster.directory, 'nodes', '2'))
  // The outside witness of the cluster never sees the log of a test.
  const { trustPolicyFile } = cluster.profile
  const policy = await readFile(trustPolicyFile)
  const witness = formatVkey({ name: 'w1', type: cosignatureKeyType, publicKey: new Uint8Array(32).fill(1) })
  const witnessed = { ...decodeTrustPolicy(policy), witnesses: [witness], witnessesRequired: 1 }
  await writeFile(trustPolicyFile, encodeTrustPolicy(witnessed))
  const { namespaces } = await json<{ namespaces: unknown }>('backup', 'test', to, '--identity', keyFile)
  await writeFile(trustPolicyFile, policy)
  expect(namespaces).toEqual([{ namespace: 'customers', machine: 'kv', read: 4, unreadable: 0 }])
  // As an administrator does it, from anywhere.
  const second = await json<{ folder: string; removed: string[] }>(...backUp)
  const metrics = await Promise.all(
    cluster.profile.endpoints.map(async (url) => {
      const { stdout } = await promisify(execFile)('curl', ['-sk', `${url}/metrics`])
      return Number(/^cipherlog_backup_timestamp_seconds (.*)$/m.exec(stdout)![1])
    }),
  )
  expect(metrics.every((time) => time > Date.now() / 1000 - 600)).toBe(true)
  await customers.erase('bob')
  await (await customers.put('eve', 'newest')).receipt({ published: true })
  const third = await json<{ folder: string; removed: string[] }>(...backUp)
  expect(third.removed).toEqual([first.folder])
  expect((await readdir(to)).sort()).toEqual(
    [second.folder, third.folder].map((path) => path.slice(to.length + 1)).concat('latest'),
  )

  // Nobody reads even the name of a namespace without the key.
  const files = await readdir(third.folder, { recursive: true, withFileTypes: true })
  for (const file of files.filter((each) => each.isFile())) {
    expect((await readFile(join(file.parentPath, file.name))).includes('customers')).toBe(false)
  }
  expect(await cipherlog('backup', 'test', to)).toMatchObject({
    code: 2,
    err: expect.stringContaining('--identity') as string,
  })
  const wrong = join(folder, 'wrong.txt')
  await writeFile(wrong, await generateX25519Identity())
  expect(await cipherlog('backup', 'test', to, '--identity', wrong)).toMatchObject({ code: 78 })

  // The nodes are lost. The newer backup knows what the older one must not bring back.
  await cluster.stopNodes()
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  const nowhere = join(folder, 'nowhere')
  expect(await cipherlog('restore', second.folder, '--erasures', nowhere, '--identity', keyFile)).toMatchObject({
    code: 78,
    err: expect.stringContaining(nowhere) as string,
  })
  const restored = await cipherlog('restore', second.folder, '--nodes', '1', '--yes', '--identity', keyFile)
  expect([restored.code, restored.err]).toEqual([0, expect.stringContaining('Later erasures were repeated')])
  expect((await cipherlog('up', '--detach')).code).toBe(0)
  const log = await connectAs(await readProfile(cluster.directory), passphrase)
  try {
    const values = ['ada', 'bob', 'eve'].map(async (name) => (await log.kv('customers').get(name))?.value)
    expect(await Promise.all(values)).toEqual(['again', undefined, 'about eve'])
  } finally {
    await log.close()
  }
})

test('the backup of a stopped node says that the node is stopped, and a new folder may be called `test`', async () => {
  expect((await cipherlog('down')).code).toBe(0)
  const to = join(folder, 'none')
  expect(await cipherlog('backup', to, '--keep', '2', '--node', '1')).toMatchObject({ code: 69 })
  expect(await cipherlog('backup', to, '--node', '1')).toMatchObject({ code: 0 })
  expect(await readdir(to)).toContain('genesis.cbor')
})
