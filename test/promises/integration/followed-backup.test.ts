/** All nodes of three groups, and their follower, are killed under load. The kit and the followed folder alone bring the data back. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { openAdmin } from '@cipherlog/cluster'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { fromHex } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { expect, onTestFinished, test } from 'vitest'
import { readManifest } from '@cipherlog/storage/backup-folder'
import { replicaOf } from '../../../packages/recovery/src/backup/replicas.ts'
import { followCluster } from '../../../packages/recovery/src/follow/follow-cluster.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { root } from '../../../scripts/pack/entries.ts'
import { createKv, passphrase, startProcesses } from '../../integration/processes.ts'

const banks = ['east', 'north', 'west']
const env = { CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_KIT_PASSPHRASE: 'in the safe' }
const patiently = { timeout: 240_000 }

async function cipherlog(directory: string, ...args: string[]): Promise<void> {
  const io = testIo(env)
  expect(await run(['--dir', directory, ...args], io), io.err()).toBe(0)
}

test('every write older than ten seconds returns, and the total of the accounts holds', async () => {
  const safe = await mkdtemp(join(tmpdir(), 'cipherlog-followed-'))
  onTestFinished(() => rm(safe, { recursive: true, force: true }))
  const [kit, followed, recovered] = [join(safe, 'kit'), join(safe, 'followed'), join(safe, 'recovered')]
  const cluster = await startProcesses()
  onTestFinished(() => cluster.close())
  const { log, directory } = cluster
  const startFollower = () => {
    const args = ['--dir', directory, 'backup', followed, '--follow', '--node', '1']
    const child = spawn(process.execPath, [join(root, 'packages/cli/bin/cipherlog.js'), ...args], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
    const exited = once(child, 'exit')
    const kill = async () => (child.kill('SIGKILL'), expect(await exited).toEqual([null, 'SIGKILL']))
    onTestFinished(kill)
    return kill
  }
  const completeUntil = async () => (await readManifest(followed))?.time ?? 0
  const caughtUp = () => expect.poll(completeUntil, patiently).toBeGreaterThan(Date.now())
  let killFollower = startFollower()
  for (const bank of banks) await createKv(cluster, bank)
  for (const bank of banks) await log.kv(bank).put('account', 1000)
  await cipherlog(directory, 'kit', 'create', kit)
  await caughtUp()

  await cluster.operator.enableGroups({})
  const admin = await openAdmin(directory, log)
  onTestFinished(() => admin.close())
  const serving = async () => (await listGroups(log)).filter(({ successors }) => successors.length === 0)
  for (const count of [1, 2]) {
    await log.kv('west').get('account')
    await admin.splitGroup(fromHex((await serving()).at(-1)!.group), routingKeyOf(banks[count]!))
    await expect.poll(serving, patiently).toHaveLength(count + 1)
  }

  const disaster = new AbortController()
  const calls = { signal: disaster.signal, timeoutMs: patiently.timeout }
  const puts: { bank: string; name: string; at: number }[] = []
  const transfers: number[] = []
  const repeat = async (call: (n: number) => Promise<unknown>) => {
    for (let n = 0; !disaster.signal.aborted; n++)
      await call(n).catch((error: unknown) => expect.soft(disaster.signal.aborted, String(error)).toBe(true))
  }
  const load = Promise.all([
    ...banks.map((bank) =>
      repeat(async (n) => {
        const done = await log.kv(bank).put(`put-${n}`, `put-${n}`, { ...calls, subject: `person-${n >> 3}` })
        puts.push({ bank, name: `put-${n}`, at: Date.now() })
        await Promise.all([done.receipt(calls), sleep(50)])
      }),
    ),
    repeat(async () => {
      await log.transaction(async (tx) => {
        for (const bank of banks) {
          const accounts = log.kv<number>(bank)
          tx.put(accounts, 'account', (await tx.get(accounts, 'account'))!.value + (bank === 'east' ? -2 : 1))
        }
      }, calls)
      transfers.push(Date.now())
    }),
  ])
  onTestFinished(() => disaster.abort())
  await expect.poll(() => transfers.length, patiently).toBeGreaterThan(2)
  await killFollower()
  killFollower = startFollower()
  await caughtUp()
  // A busy machine may stall the follower, so the disaster waits until it reports less than ten seconds. That report is then checked.
  await expect.poll(async () => Date.now() - (await completeUntil()), patiently).toBeLessThan(10_000)
  const killed = Promise.all([killFollower(), ...cluster.nodes.map(({ number }) => cluster.kill(number))])
  disaster.abort()
  await Promise.all([killed, load])
  await cluster.close()

  const promised = await completeUntil()
  await cipherlog(recovered, 'kit', 'recover', kit)
  await cipherlog(recovered, 'restore', followed, '--nodes', '1', '--yes')
  onTestFinished(() => cipherlog(recovered, 'down'))
  await cipherlog(recovered, 'up', '--detach')
  const after = await Cipherlog.open(recovered, { passphrase })
  onTestFinished(() => after.close())
  const read = async (bank: string, name: string) =>
    (await after.kv(bank).get(name, { timeoutMs: patiently.timeout }))?.value
  const due = puts.filter(({ at }) => at < promised)
  expect(new Set(due.map(({ bank }) => bank)).size).toBe(3)
  for (const { bank, name } of due) expect(await read(bank, name)).toBe(name)
  const [east, north, west] = (await Promise.all(banks.map((bank) => read(bank, 'account')))) as number[]
  expect([east! + north! + west!, north]).toEqual([3000, west])
  expect(west! - 1000).toBeGreaterThanOrEqual(transfers.filter((at) => at < promised).length)
}, 900_000)

test('the folder advances although every round finds erased content, and its restore repeats those erasures', async () => {
  const cluster = await startProcesses({ nodes: 1 })
  const { log, directory } = cluster
  onTestFinished(() => cipherlog(directory, 'down').then(() => cluster.close()))
  await createKv(cluster, 'jobs')
  const followed = join(directory, '..', 'followed')
  const client = (await replicaOf(cluster.nodes[0]!.configFile))!
  const stop = new AbortController()
  let round = 0
  // Each job is erased after the follower has chosen a checkpoint that covers it, and before it is copied.
  const backup: typeof client.backup = async (path, options) => {
    if (path.endsWith('heads')) {
      if (++round > 6) stop.abort()
      await log.kv('jobs').put(`kept ${round}`, round)
      await (
        await log.kv('jobs').put(`job ${round}`, round, { subject: `person ${round}` })
      ).receipt({ published: true })
    } else if (path.includes('/leaves/')) await log.eraseSubject(`person ${round}`)
    return client.backup(path, options)
  }
  const connect = async () => [{ ...client, backup }]
  const warnings: string[] = []
  await followCluster(followed, {
    cluster: log.cluster,
    connect,
    once: false,
    signal: stop.signal,
    onCurrent() {},
    warn: (text) => warnings.push(text),
  })
  expect(warnings.join()).not.toContain('not whole')
  await cluster.stop(1)

  await cipherlog(directory, 'restore', followed, '--nodes', '1')
  await cipherlog(directory, 'up', '--detach')
  const after = await Cipherlog.open(directory, { passphrase, memory: inMemory() })
  onTestFinished(() => after.close())
  expect((await after.kv('jobs').get('kept 5'))?.value).toBe(5)
  for (const n of [1, 5, 6]) expect(await after.kv('jobs').get(`job ${n}`)).toBeUndefined()
})
