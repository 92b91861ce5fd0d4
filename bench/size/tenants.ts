/** The cost of one tenant's newest events, in a log and in one ten times as long, and of an export with proofs. Every result is checked. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { suites } from '@cipherlog/format'
import { alone, type Bench, type BenchContext } from '../bench.ts'
import { measured, ratio, short } from '../report.ts'
import { Meter } from './meter.ts'
import { repeat } from './records.ts'
import { Deployment, loadSoftware, passphrase } from './software.ts'

const tenantCount = 200
const heapMegabytes = 256
const rows = [
  'values that the client decrypts',
  'KB that the node reads',
  'read calls of the node',
  'KB received',
] as const

export const tenants: Bench = {
  name: 'tenants',
  about: "a tenant's newest events among 200 tenants, at two lengths of the log; an export with proofs and its audit",
  takes: [],
  rounds: 1,
  async run(context) {
    const limit = context.quick ? 5 : 50
    // Even in the shorter log, each tenant has more than a page.
    const sizes = [1, 10].map((factor) => factor * tenantCount * Math.ceil(1.2 * limit))
    const costs = sizes.map(() => new Array<Awaited<ReturnType<typeof measurePage>>>())
    for (let round = 0; round < context.rounds; round++) {
      for (const [step, size] of sizes.entries()) costs[step]!.push(await measurePage(context, size, limit))
    }
    const exported = context.quick ? 1000 : 100_000
    const commands = await measureExport(context, exported)
    return [
      {
        title: `A tenant's newest ${limit} events, among ${tenantCount} tenants`,
        columns: ['cost', ...sizes.map((size) => `${short(size)} events`), 'growth'],
        rows: rows.map((row) => {
          const [small, large] = costs.map((ofRounds) => measured(ofRounds.map((each) => each[row])))
          return [row, small, large, ratio(large!, small!)]
        }),
        notes: ['The node has just been restarted. The client has read a page of another tenant before.'],
      },
      {
        title: `An export of ${short(exported)} events with proofs, in a heap of ${heapMegabytes} MB`,
        columns: ['command', 'seconds', 'peak memory, MB'],
        rows: commands.map(({ name, seconds, peak }) => [name, measured([seconds]), measured([peak])]),
        notes: ["Memory is that of the whole process. The audit reads the trail from the node's address."],
      },
    ]
  },
}

async function measureExport(context: BenchContext, size: number) {
  context.say(`an export of ${short(size)} events`)
  const [directory, file] = [join(context.folder, 'cluster'), join(context.folder, 'export.jsonl')]
  const figures = await alone(context, async ({ scope }) => {
    const { owner, software } = await withAuditLog(context, directory, scope)
    const events = owner.log('audit', { partition: 'tenant' })
    await repeat(size, 512, (i) => events.append({ i, action: 'login' }, { tags: { actor: `user-${i % 7}` } }))
    const run = async (name: string, ...words: string[]) => {
      const limited = [`--max-old-space-size=${heapMegabytes}`, '--import', import.meta.resolve('./report-usage.ts')]
      const args = [...limited, software.command, '--dir', directory, '--json', ...words]
      const [start, env] = [performance.now(), { ...process.env, CIPHERLOG_PASSPHRASE: passphrase }]
      const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { env })
      const seconds = (performance.now() - start) / 1000
      assert.equal((JSON.parse(stdout) as { records: number }).records, size)
      const { peakBytes } = JSON.parse(stderr.trimEnd().split('\n').at(-1)!) as { peakBytes: number }
      return { name, seconds, peak: peakBytes / 1e6 }
    }
    const id = await events.partitionId()
    return [
      await run('export --proof', 'export', 'audit', '--partition', 'tenant', '--proof', '--out', file),
      await run('audit export', 'audit', 'export', file, owner.replicas.preferred, '--partition-id', id),
    ]
  })
  for (const path of [directory, file]) await rm(path, { recursive: true })
  return figures
}

async function withAuditLog(context: BenchContext, directory: string, scope: AsyncDisposableStack) {
  const deployment = await Deployment.create((await loadSoftware(context))[0]!, directory, 1, scope)
  const { owner, operator } = deployment
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [owner.keyring] })
  await operator.createNamespace({ name: 'audit', machine: 'log', suite: suites.hpkeXwing, keyset })
  return deployment
}

async function measurePage(context: BenchContext, size: number, limit: number) {
  context.say(`${short(size)} events`)
  const directory = join(context.folder, 'cluster')
  const costs = await alone(context, async ({ scope }) => {
    const meter = scope.use(new Meter())
    const deployment = await withAuditLog(context, directory, scope)
    const { owner } = deployment
    await repeat(size, 512, (i) =>
      owner
        .log('audit', { partition: `tenant-${i % tenantCount}` })
        .append({ i, action: 'login' }, { tags: { actor: `user-${i % 7}` } }),
    )
    await deployment.restart()
    let decrypted = 0
    const log = await deployment.connect(undefined, { admitValue: () => void decrypted++ })
    const readPage = async (tenant: number): Promise<void> => {
      const { entries } = await log
        .log<{ i: number }>('audit', { partition: `tenant-${tenant}` })
        .read({ backwards: true, limit })
      const expected = Array.from({ length: limit }, (_, k) => size - (k + 1) * tenantCount + tenant)
      assert.deepEqual(
        entries.map(({ value }) => value?.i),
        expected,
      )
    }
    // The first read also loads modules and keys.
    await readPage(1)
    decrypted = 0
    const measuredCosts = await meter.measure(deployment.pids[0]!, 1, () => readPage(2))
    return { ...measuredCosts, 'values that the client decrypts': decrypted }
  })
  await rm(directory, { recursive: true })
  return costs
}
