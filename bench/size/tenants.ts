/** The cost of one tenant's newest events, in a log, in one ten times as long and on a warm client, and of an export with proofs. Every result is checked. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Cipherlog } from '@cipherlog/client'
import { suites } from '@cipherlog/format'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { measured, ratio, short, type Table } from '../report.ts'
import { Meter, type Costs } from './meter.ts'
import { repeat } from './records.ts'
import { Deployment, loadSoftware, passphrase, type Software } from './software.ts'

const tenantCount = 200
const heapMegabytes = 256
const rows = [
  'values that the client decrypts',
  'KB that the node reads',
  'read calls of the node',
  'KB received',
] as const

const sections = { cold: coldPages, warm: warmPages, export: provenExport }

export const tenants: Bench = {
  name: 'tenants',
  about:
    "a tenant's newest events among 200 tenants, at two lengths of the log and on a warm client; an export with proofs and its audit",
  takes: ['only', 'release'],
  rows: Object.keys(sections),
  rounds: 1,
  async run(context) {
    const { only = Object.keys(sections), release } = context.choices
    if (release !== undefined && !only.includes('warm')) throw new RangeError('--release applies only to warm')
    const versions = await loadSoftware(context)
    const tables: Table[] = []
    for (const name of only)
      tables.push(await alone(context, (own) => sections[name as keyof typeof sections](own, versions)))
    return tables
  },
}

const limitOf = ({ quick }: BenchContext): number => (quick ? 5 : 50)
/** Even in the shorter log, each tenant has more than a page. */
const sizeFor = (limit: number): number => tenantCount * Math.ceil(1.2 * limit)

async function coldPages(context: BenchContext, [software]: readonly Software[]): Promise<Table> {
  const limit = limitOf(context)
  const sizes = [1, 10].map((factor) => factor * sizeFor(limit))
  const costs = sizes.map(() => new Array<Awaited<ReturnType<typeof measurePage>>>())
  for (let round = 0; round < context.rounds; round++) {
    for (const [step, size] of sizes.entries()) costs[step]!.push(await measurePage(context, software!, size, limit))
  }
  return {
    title: `A tenant's newest ${limit} events, among ${tenantCount} tenants`,
    columns: ['cost', ...sizes.map((size) => `${short(size)} events`), 'growth'],
    rows: rows.map((row) => {
      const [small, large] = costs.map((ofRounds) => measured(ofRounds.map((each) => each[row])))
      return [row, small, large, ratio(large!, small!)]
    }),
    notes: ['The node has just been restarted. The client has opened keys, and keeps no bundles.'],
  }
}

async function warmPages(context: BenchContext, versions: readonly Software[]): Promise<Table> {
  const { folder, quick, scope, say } = context
  const meter = scope.use(new Meter())
  const limit = limitOf(context)
  const size = sizeFor(limit)
  const sides: { readonly deployment: Deployment; readonly log: Cipherlog; readonly costs: Costs[] }[] = []
  for (const software of versions) {
    say(`${short(size)} events with ${software.name}`)
    const deployment = await withAuditLog(software, join(folder, `warm-${software.name}`), scope)
    if (!('partitionId' in deployment.owner.log('audit')))
      throw new RangeError(`${software.name} has no partitions of appends; name a later release`)
    await appendEvents(deployment, size)
    sides.push({ deployment, log: await deployment.connect(), costs: [] })
  }
  const pages = quick ? 2 : 20
  // Round 0 is the warm-up. Each page is that of a tenant that the client has not read lately.
  for (let round = 0; round <= (quick ? 1 : 5) * context.rounds; round++) {
    const turns = sides.map(({ deployment, log, costs }) => async () => {
      const figures = await meter.measure(deployment.pids[0]!, pages, async () => {
        for (let i = 0; i < pages; i++) await readPage(log, (37 * (round * pages + i)) % tenantCount, size, limit)
      })
      if (round > 0) costs.push(figures)
    })
    await inTurns(round, turns)
  }
  return {
    title: `A tenant's newest ${limit} events, on a client that has read those of other tenants`,
    columns: ['cost of a page', 'checkout', ...versions.slice(1).flatMap(({ name }) => [name, 'ratio'])],
    rows: (['KB received', 'KB that the node reads', 'client CPU, ms', 'node CPU, ms'] as const).map((row) => {
      const [own, ...released] = sides.map(({ costs }) => measured(costs.map((each) => each[row])))
      return [row, own, ...released.flatMap((other) => [other, ratio(own!, other)])]
    }),
    notes: ['The target is at most 100 KB received.'],
  }
}

async function provenExport(context: BenchContext, [software]: readonly Software[]): Promise<Table> {
  const exported = context.quick ? 1000 : 200_000
  const commands = await measureExport(context, software!, exported)
  return {
    title: `An export of ${short(exported)} events with proofs, in a heap of ${heapMegabytes} MB`,
    columns: ['command', 'seconds', 'peak memory, MB'],
    rows: commands.map(({ name, seconds, peak }) => [name, measured([seconds]), measured([peak])]),
    notes: ["Memory is that of the whole process. The audit reads the trail from the node's address."],
  }
}

async function measureExport(context: BenchContext, software: Software, size: number) {
  context.say(`an export of ${short(size)} events`)
  const [directory, file] = [join(context.folder, 'cluster'), join(context.folder, 'export.jsonl')]
  const whole = join(context.folder, 'self-contained.jsonl')
  const figures = await alone(context, async ({ scope }) => {
    const { owner } = await withAuditLog(software, directory, scope)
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
      await run(
        'export --self-contained',
        'export',
        'audit',
        '--partition',
        'tenant',
        '--self-contained',
        '--out',
        whole,
      ),
      await run(
        'audit export of that, offline',
        'audit',
        'export',
        whole,
        '--namespace',
        'audit',
        '--partition-id',
        id,
      ),
      await run('audit export of that', 'audit', 'export', whole, owner.replicas.preferred, '--partition-id', id),
    ]
  })
  for (const path of [directory, file, whole]) await rm(path, { recursive: true })
  return figures
}

async function withAuditLog(software: Software, directory: string, scope: AsyncDisposableStack) {
  const deployment = await Deployment.create(software, directory, 1, scope)
  const { owner, operator } = deployment
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [owner.keyring] })
  await operator.createNamespace({ name: 'audit', machine: 'log', suite: suites.hpkeXwing, keyset })
  return deployment
}

async function measurePage(context: BenchContext, software: Software, size: number, limit: number) {
  context.say(`${short(size)} events`)
  const directory = join(context.folder, 'cluster')
  const costs = await alone(context, async ({ scope }) => {
    const meter = scope.use(new Meter())
    const deployment = await withAuditLog(software, directory, scope)
    await appendEvents(deployment, size)
    await deployment.restart()
    let decrypted = 0
    const log = await deployment.connect(undefined, { admitValue: () => void decrypted++, bundleCacheBytesMax: 0 })
    // The first read also loads modules and keys.
    await readPage(log, 1, size, limit)
    decrypted = 0
    const measuredCosts = await meter.measure(deployment.pids[0]!, 1, () => readPage(log, 2, size, limit))
    return { ...measuredCosts, 'values that the client decrypts': decrypted }
  })
  await rm(directory, { recursive: true })
  return costs
}

async function appendEvents({ owner }: Deployment, size: number): Promise<void> {
  await repeat(size, 512, (i) =>
    owner
      .log('audit', { partition: `tenant-${i % tenantCount}` })
      .append({ i, action: 'login' }, { tags: { actor: `user-${i % 7}` } }),
  )
}

async function readPage(log: Cipherlog, tenant: number, size: number, limit: number): Promise<void> {
  const events = log.log<{ i: number }>('audit', { partition: `tenant-${tenant}` })
  const { entries } = await events.read({ backwards: true, limit })
  assert.deepEqual(
    entries.map(({ value }) => value?.i),
    Array.from({ length: limit }, (_, k) => size - (k + 1) * tenantCount + tenant),
  )
}
