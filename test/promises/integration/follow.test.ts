/** Reading the log and writing to it while one of three real nodes is frozen or killed. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory, type OpenOptions } from '@cipherlog/client'
import { suites } from '@cipherlog/format'
import { byForm } from '@cipherlog/testkit/long-form'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { newestRelease } from '../../released/releases.ts'
import { unpackSoftware } from '../../released/software.ts'
import { waitForLeader } from '../../support/observe.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

const everyone = [1, 2, 3]

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'orders')
  await createKv(cluster, 'places')
  const { keyset } = await cluster.operator.createKeyset({
    suite: suites.hpkeXwing,
    readers: [cluster.log.keyring],
  })
  await cluster.operator.createNamespace({ name: 'audit', machine: 'log', suite: suites.hpkeXwing, keyset })
})
afterAll(() => cluster.close())

const connect = (onConnection?: OpenOptions['onConnection']): Promise<Cipherlog> =>
  Cipherlog.open(cluster.directory, { passphrase, memory: inMemory(), onConnection })

describe.each(['SIGSTOP', 'SIGKILL'] as const)('while the leader is stopped by %s', (signal) => {
  test('reads continue with another node, and writes with the next leader', async () => {
    const events: string[] = []
    const log = await connect(({ kind }) => events.push(kind))
    await log.kv('orders').put('a', signal)
    for (let i = 0; i < 20; i++) await log.kv('orders').get('a')
    const leader = await waitForLeader(cluster, everyone)
    if (signal === 'SIGSTOP') cluster.signal(leader, signal)
    else await cluster.kill(leader)
    try {
      expect((await log.kv('orders').get('a', { linearizable: false }))?.value).toBe(signal)
      await log.log('audit').append(`after ${signal}`)
      for (let i = 0; i < 20; i++) expect((await log.kv('orders').get('a'))?.value).toBe(signal)
      await log.ready()
      expect(events).toContain('leaderChanged')
    } finally {
      if (signal === 'SIGSTOP') cluster.signal(leader, 'SIGCONT')
      else await cluster.start(leader)
      await log.close()
    }
    await waitForLeader(cluster, everyone)
  })
})

test('a program reads pages and times, and a consumer continues, although a node freezes', async () => {
  const log = await connect()
  const since = new Date()
  for (let i = 0; i < 12; i++) await log.log('audit').append({ step: i })
  const leader = await waitForLeader(cluster, everyone)
  const seen: unknown[] = []
  cluster.signal(leader, 'SIGSTOP')
  try {
    for await (const { value } of log.consume('billing', { offsets: 'places', namespace: 'audit', since })) {
      seen.push(value)
      if (seen.length === 12) break
    }
    const steps = Array.from({ length: 12 }, (_, step) => ({ step }))
    expect(seen).toEqual(steps)
    const first = await log.read({ namespace: 'audit', since, backwards: true, limit: 5 })
    const second = await log.read({ namespace: 'audit', since, backwards: true, limit: 10, cursor: first.cursor })
    expect([...first.entries, ...second.entries].map(({ value }) => value)).toEqual(steps.reverse())
    expect(second.cursor).toBeUndefined()
  } finally {
    cluster.signal(leader, 'SIGCONT')
    await log.close()
  }
})

test('cipherlog log prints what was written lately, newest first', async () => {
  const chunks: string[] = []
  const stdout = new Writable({
    write(chunk, _encoding, done) {
      chunks.push(String(chunk))
      done()
    },
  })
  const words = [
    '--dir',
    cluster.directory,
    'log',
    '--namespace',
    'audit',
    '--since',
    '1h',
    '--backwards',
    '--limit',
    '2',
    '--json',
  ]
  const io = { stdin: process.stdin, stdout, stderr: process.stderr, env: { CIPHERLOG_PASSPHRASE: passphrase } }
  expect(await run(words, { ...io, stopSignal: () => new AbortController().signal })).toBe(0)
  const values = chunks
    .join('')
    .trim()
    .split('\n')
    .map((line) => (JSON.parse(line) as { value: unknown }).value)
  expect(values).toEqual([{ step: 11 }, { step: 10 }])
})

for (const release of byForm([], [newestRelease]))
  test(`pages and watches are the same with a node of release ${release.name}`, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-follow-'))
    const software = await unpackSoftware(release, folder)
    const { startWith } = software
    const old = await startProcesses({ nodes: 1, create: software.cluster.createCluster, startWith: () => startWith })
    try {
      await createKv(old, 'orders')
      const orders = old.log.kv('orders')
      for (let i = 0; i < 5; i++) await orders.put(`order-${i}`, i)
      const read = async (options: Parameters<Cipherlog['read']>[0]): Promise<unknown[]> => {
        const { entries } = await old.log.read({ namespace: 'orders', ...options })
        return entries.map(({ value }) => value)
      }
      expect(await read({ limit: 3 })).toEqual([0, 1, 2])
      expect(await read({ limit: 3, backwards: true })).toEqual([4, 3, 2])
      let count = 0
      for await (const { caughtUp } of old.log.watch({ namespace: 'orders', caughtUp: true })) {
        if (caughtUp) break
        count++
      }
      expect(count).toBe(5)
    } finally {
      await old.close()
      await rm(folder, { recursive: true })
    }
  })
