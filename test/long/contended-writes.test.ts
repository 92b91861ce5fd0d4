/** Writers that want the same names at the same time, on real processes: nobody overwrites what they have not read. */
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { auditTrail } from '@cipherlog/audit'
import { createWorkerVerifier, trailDirectory } from '@cipherlog/audit/node'
import { connectAs, readTrustPolicy } from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

const program = fileURLToPath(new URL('../support/take-numbers.ts', import.meta.url))
let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'tickets')
})
afterAll(() => cluster.close())

test('each number that processes draw from a shared name goes to exactly one of them, although a node is killed', async () => {
  const count = 15
  const draw = async () => {
    const env = { ...process.env, CIPHERLOG_PASSPHRASE: passphrase }
    const args = [program, cluster.directory, String(count)]
    const { stdout } = await promisify(execFile)(process.execPath, args, { env })
    return JSON.parse(stdout) as { readonly won: number[]; readonly lost: number }
  }
  const drawn = Promise.all([draw(), draw(), draw()])
  await cluster.kill(1)
  await cluster.start(1)
  const results = await drawn
  const won = results.flatMap((result) => result.won).toSorted((a, b) => a - b)
  expect(won).toEqual(Array.from({ length: 3 * count }, (_, i) => i))
  expect(results.reduce((sum, { lost }) => sum + lost, 0)).toBeGreaterThan(0)
})

test('concurrent transfers by several clients preserve the total balance', async () => {
  const people = ['ada', 'bob', 'eve']
  const log = await connectAs(cluster.profile, passphrase, { memory: inMemory() })
  const logs = [cluster.log, log]
  const accountsOf = (each: Cipherlog) => each.kv<number>('tickets', { partition: 'bank-1' })
  await log.atomic(people.map((name) => accountsOf(log).toPut(name, 100, { ifAbsent: true })))
  const results = await Promise.allSettled(
    Array.from({ length: 40 }, async (_, i) => {
      const each = logs[i % 2]!
      const accounts = accountsOf(each)
      const [from, to] = [people[i % 3]!, people[(i + 1) % 3]!]
      const [a, b] = await Promise.all([accounts.get(from), accounts.get(to)])
      await each.atomic([
        accounts.toPut(from, a!.value - i, { ifPosition: a!.position }),
        accounts.toPut(to, b!.value + i, { ifPosition: b!.position }),
      ])
    }),
  )
  const rejected = results.filter((result) => result.status === 'rejected').map(({ reason }) => errorCode(reason))
  expect(new Set(rejected)).toEqual(new Set(['ERR_REJECTED_CHANGED']))
  expect(rejected.length).toBeLessThan(40)
  const balances = await Promise.all(people.map(async (name) => (await accountsOf(log).get(name))!.value))
  expect(balances.reduce((sum, balance) => sum + balance, 0)).toBe(300)
  await log.close()
})

test('an audit computes the same verdicts, and a restarted cluster keeps the conditions', async () => {
  const tickets = cluster.log.kv<{ next: number }>('tickets')
  const { position, value } = (await tickets.get('next'))!
  // An audit ends at the trail's checkpoint, which may not cover the newest commands yet.
  const { leaf } = await tickets.put('last', { next: 0 })
  const checkpoint = join(cluster.nodes[0]!.trailDirectory, 'checkpoint')
  await expect.poll(async () => Number((await readFile(checkpoint, 'utf8')).split('\n')[1])).toBeGreaterThan(leaf)
  await cluster.stopNodes()
  const trustPolicy = await readTrustPolicy(cluster.profile.trustPolicyFile)
  const verifier = await createWorkerVerifier({ threads: 1 })
  try {
    const report = await auditTrail(trailDirectory(cluster.nodes[0]!.trailDirectory), { trustPolicy, verifier })
    expect(report).toMatchObject({ valid: true, complete: true, problems: [] })
    expect(report.verdicts['changed']).toBeGreaterThan(0)
    expect(report.verdicts['atomic']).toBeGreaterThan(0)
  } finally {
    await verifier.close()
  }
  await Promise.all(cluster.nodes.map(({ number }) => cluster.start(number)))
  await tickets.put('next', { next: value.next + 1 }, { ifPosition: position })
  await expect(tickets.put('next', { next: 0 }, { ifPosition: position })).rejects.toMatchObject({
    code: 'ERR_REJECTED_CHANGED',
  })
})
