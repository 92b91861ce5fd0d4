/** The cost of one tenant's newest events, in a log and in one ten times as long. Every page is checked. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { suites } from '@cipherlog/format'
import { alone, type Bench, type BenchContext } from '../bench.ts'
import { measured, ratio, short } from '../report.ts'
import { Meter } from './meter.ts'
import { repeat } from './records.ts'
import { Deployment, loadSoftware } from './software.ts'

const tenantCount = 200
const rows = [
  'values that the client decrypts',
  'KB that the node reads',
  'read calls of the node',
  'KB received',
] as const

export const tenants: Bench = {
  name: 'tenants',
  about: "a tenant's newest events among 200 tenants, at two lengths of the log",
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
    ]
  },
}

async function measurePage(context: BenchContext, size: number, limit: number) {
  context.say(`${short(size)} events`)
  const directory = join(context.folder, 'cluster')
  const costs = await alone(context, async ({ scope }) => {
    const meter = scope.use(new Meter())
    const deployment = await Deployment.create((await loadSoftware(context))[0]!, directory, 1, scope)
    const { owner, operator } = deployment
    const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [owner.keyring] })
    await operator.createNamespace({ name: 'audit', machine: 'log', suite: suites.hpkeXwing, keyset })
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
