/** A cluster with many logs is backed up, lost, and goes on from the backup: by the commands of the docs, on real nodes. */
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { Cipherlog, inMemory, type ClientMemory, type WatchEntry } from '@cipherlog/client'
import type { CopiedGroups } from '@cipherlog/server'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'

const passphrase = 'of the tests'
let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-groups-'))))
afterEach(async () => {
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

async function cipherlog(...args: string[]): Promise<{ code: number; out: string; err: string }> {
  const texts: [string, string] = ['', '']
  const [stdout, stderr] = [0, 1].map(
    (which) =>
      new Writable({
        write(chunk: Buffer, _encoding, done) {
          texts[which] += chunk.toString()
          done()
        },
      }),
  ) as [Writable, Writable]
  const stopSignal = (): AbortSignal => new AbortController().signal
  const env = { CIPHERLOG_PASSPHRASE: passphrase }
  const all = ['--dir', join(folder, 'cluster'), '--json', ...args]
  const code = await run(all, { stdin: Readable.from([]), stdout, stderr, env, stopSignal })
  return { code, out: texts[0], err: texts[1] }
}

async function json<T>(...args: string[]): Promise<T> {
  const { code, out, err } = await cipherlog(...args)
  expect([code, err]).toEqual([0, expect.any(String)])
  return JSON.parse(out) as T
}

async function withLog<T>(use: (log: Cipherlog) => Promise<T>): Promise<T> {
  const log = await connectAs(await readProfile(join(folder, 'cluster')), passphrase)
  try {
    return await use(log)
  } finally {
    await log.close()
  }
}

/** The next entries of a namespace. */
async function read(log: Cipherlog, after: string | undefined, count: number): Promise<WatchEntry[]> {
  const entries: WatchEntry[] = []
  const signal = AbortSignal.timeout(20_000)
  for await (const entry of log.watch({ namespace: 'orders', signal, ...(after === undefined ? {} : { after }) })) {
    entries.push(entry)
    if (entries.length === count) break
  }
  return entries
}

test('a cluster with groups is restored from a backup, with all its data', async () => {
  await json('up', '--detach', '--nodes', '1', '--base-port', '0')
  await json('namespaces', 'create', 'orders', '--machine', 'kv')
  await json('put', 'orders', 'before groups', '1')
  await json('cluster', 'groups', 'on', '--yes')
  await json('put', 'orders', 'in one group', '2')
  const [, { group }] = (await json<{ group: string }[]>('cluster', 'groups')) as [unknown, { group: string }]
  await json('cluster', 'groups', 'split', group)
  const receipt = join(folder, 'split.receipt')
  await json('put', 'orders', 'after the split', '3', '--receipt', receipt)
  const before = await withLog((log) => read(log, undefined, 2))

  const forgotten = ['mail to ada', 'call from ada']
  await json('put', 'orders', 'erased later', '8')
  for (const name of forgotten) await json('put', 'orders', name, '9', '--subject', 'ada')
  const backup = join(folder, 'backup')
  // As a timer does it on a host that has the folder of a node, and no key of a client or operator.
  const node = join(folder, 'cluster', 'nodes', '1')
  const byTimer = ['--dir', join(folder, 'nowhere'), 'backup', '--node', node]
  const first = await json<{ groups: CopiedGroups }>(...byTimer, join(folder, 'first'))
  // One on another host, soon after, may not set a backup point, and waits for that of an operator.
  const io = testIo()
  const waiting = run([...byTimer, '--keep', '2', join(folder, 'backups')], io)
  await expect.poll(io.err, { timeout: 60_000 }).toContain('Waiting for the next one')
  const { groups } = await json<{ groups: CopiedGroups }>('backup', backup)
  expect([await waiting, groups.event > first.groups.event]).toEqual([0, true])
  expect(await readdir(join(folder, 'backups', 'latest', 'groups'))).toHaveLength(3)
  expect([groups.copied.length, groups.missing]).toEqual([3, []])
  expect((await readdir(join(backup, 'groups'))).sort()).toEqual([...groups.copied].sort())
  const afterBackup = Date.now()
  await json('put', 'orders', 'too late', '4')
  await json('down')
  const ofDisk = await cipherlog('backup', join(folder, 'of the disk'), '--node', '1', '--published')
  expect(ofDisk.out).toContain('lacks everything that was written after')
  expect((JSON.parse(ofDisk.out) as { asOf: number }).asOf).toBeLessThan(afterBackup)
  await json('up', '--detach')
  // The replica may not be done so soon, but its trail has them once their batches have closed.
  for (const what of [
    ['orders', 'erased later'],
    ['--subject', 'ada'],
  ]) {
    expect((await cipherlog('erase', ...what, '--yes', '--timeout', '2s')).code).toBeOneOf([0, 69])
  }
  await json('down')

  expect(await json('restore', backup, '--nodes', '2')).toMatchObject({ erased: 2 })
  await json('up', '--detach')
  const late = await cipherlog('get', 'orders', 'too late')
  expect(JSON.parse(late.err)).toMatchObject({ error: { code: 'ERR_NOT_FOUND' } })
  expect(await json('receipt', 'verify', receipt)).toMatchObject({ verdicts: ['applied'] })
  await withLog(async (log) => {
    const orders = log.kv('orders')
    expect(await orders.get('before groups')).toMatchObject({ value: 1 })
    for (const name of ['erased later', ...forgotten]) expect(await orders.get(name)).toBeUndefined()
    await orders.put('in one group', 5)
    // A reader goes on where it was: in the group before the split.
    const rest = await read(log, before.at(-1)!.resume, 5)
    // The name of a record is sealed in its body.
    const erased = [undefined, undefined]
    expect(rest.map(({ name, value }) => [name, value]).sort()).toEqual([
      erased,
      erased,
      erased,
      ['after the split', 3],
      ['in one group', 5],
    ])
    expect((await rest[0]!.receipt()).position).toBe(rest[0]!.position)
  })
  const data = join(folder, 'cluster', 'nodes', '1', 'data')
  const audit = (): Promise<unknown> => json('audit', 'verify', join(data, 'trail'))
  await expect.poll(audit).toMatchObject({ valid: true, complete: true })
})

test('a program whose write was lost in a restore is told so, until it writes again or its policy accepts the loss', async () => {
  await json('up', '--detach', '--nodes', '1', '--base-port', '0')
  await json('namespaces', 'create', 'orders', '--machine', 'kv')
  await json('cluster', 'groups', 'on', '--yes')
  const { keyring, trustPolicy } = await withLog((log) => Promise.resolve(log))
  const saved = inMemory()
  const connect = async (memory = saved, generation = 0) => {
    const { endpoints } = await readProfile(join(folder, 'cluster'))
    return Cipherlog.connect({ endpoints, keyring, memory, trustPolicy: { ...trustPolicy, generation } })
  }
  // The root log may grow after the backup, and a program that has verified that stops before its first read.
  const groupsIn = (memory: ClientMemory): ClientMemory => ({
    load: async (origin) => (origin.includes('0'.repeat(32)) ? undefined : memory.load(origin)),
    save: () => Promise.resolve(),
  })
  const before = await connect()
  for (const name of ['kept', 'lost']) await (await before.kv('orders').put(name, 'old')).receipt()
  await json('backup', join(folder, 'backup'))
  const { position } = await before.kv('orders').put('lost', 'new')
  const first = await before.kv('orders').put('first', 1)
  await before.close()
  const ofReader = inMemory()
  const reader = await connect(ofReader)
  await reader.kv('orders').get('lost')
  await reader.close()
  await json('down')
  await json('restore', join(folder, 'backup'), '--nodes', '1')
  await json('up', '--detach')

  const generation = await withLog((log) => Promise.resolve(log.view.generation))
  for (const memory of [saved, ofReader]) {
    await using accepting = await connect(groupsIn(memory), generation)
    expect(await accepting.kv('orders').get('lost')).toMatchObject({ value: 'old' })
    expect(await accepting.kv('orders').get('first')).toBeUndefined()
  }
  await using stopped = await connect(groupsIn(ofReader))
  const evidence = { code: 'ERR_POLICY_RESTORED', details: { origin: position.split('#')[0], generation } }
  await expect(stopped.ready()).rejects.toMatchObject(evidence)
  await expect(stopped.kv('orders').get('kept')).rejects.toMatchObject(evidence)
  await expect(stopped.kv('orders').put('other', 1)).rejects.toMatchObject(evidence)

  // The writer has verified no checkpoint with its lost writes.
  await using after = await connect(groupsIn(saved))
  await after.ready()
  const orders = after.kv('orders')
  expect(await orders.get('kept')).toMatchObject({ value: 'old' })
  await expect(orders.get('lost')).rejects.toMatchObject({ code: 'ERR_POLICY_RESTORED', details: { position } })
  for (const options of [{}, { confirmed: true }, { replicas: 'quorum' }] as const) {
    await expect(orders.get('first', options)).rejects.toMatchObject({
      code: 'ERR_POLICY_RESTORED',
      details: { position: first.position },
    })
  }
  expect(await orders.get('never written')).toBeUndefined()
  await orders.delete('first')
  expect(await orders.get('first')).toBeUndefined()
  await orders.put('lost', 'new')
  expect(await orders.get('lost')).toMatchObject({ value: 'new' })
})
