/** The size of a self-contained export and the CPU of its offline check, after few and after many events of other tenants. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { TrustPolicy } from '@cipherlog/format'
import { matchExportedEvents } from '@cipherlog/verify'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { measured, ratio, short } from '../report.ts'
import { repeat } from './records.ts'
import { checkout, Deployment } from './software.ts'

const tenantCount = 200

interface Exported {
  readonly events: number
  readonly file: Uint8Array
  readonly trustPolicy: TrustPolicy
  readonly cpuMs: number[]
}

export const selfContainedExports: Bench = {
  name: 'exports',
  about: 'a self-contained export and its offline check, with a hundred times as many earlier events of other tenants',
  rounds: 5,
  async run(context) {
    const earlier = [1, 100].map((factor) => factor * (context.quick ? 20 : 500))
    const sides: Exported[][] = []
    for (const others of earlier) sides.push(await alone(context, (own) => exportAfter(own, others)))
    // The nodes have stopped. Round 0 is the warm-up.
    for (let round = 0; round <= context.rounds; round++) {
      const turns = sides.flat().map((each) => async () => {
        const cpuMs = await cpuOfCheck(each, Math.ceil((context.quick ? 5 : 200) / each.events))
        if (round > 0) each.cpuMs.push(cpuMs)
      })
      await inTurns(round, turns)
    }
    const row = (name: string, i: number, figures: (exported: Exported) => number[]) => {
      const [small, large] = sides.map((side) => measured(figures(side[i]!)))
      return [`${sides[0]![i]!.events} events: ${name}`, small, large, ratio(large!, small!)]
    }
    return [
      {
        title: 'A self-contained export, after earlier events of other tenants',
        columns: ['cost', ...earlier.map((others) => `after ${short(others)}`), 'growth'],
        rows: [0, 1].flatMap((i) => [
          row('file, KB', i, ({ file }) => [file.length / 1000]),
          row('CPU of the offline check, ms', i, ({ cpuMs }) => cpuMs),
        ]),
        notes: [
          'The target is a growth of at most 1.5. Each event has a bundle of its own, and so a proof of its own.',
        ],
      },
    ]
  },
}

async function exportAfter({ folder, quick, scope, say }: BenchContext, others: number): Promise<Exported[]> {
  say(`${short(others)} earlier events`)
  const { owner, operator } = await Deployment.create(checkout, join(folder, `after-${others}`), 1, scope)
  await operator.ensureNamespace({ name: 'audit', machine: 'log' })
  const append = (partition: string, i: number) =>
    owner.log('audit', { partition }).append({ i, action: 'login' }, { tags: { actor: `user-${i % 7}` } })
  // Proofs grow with the number of leaves, so the bundles stay small.
  await repeat(others, 32, (i) => append(`tenant-${i % tenantCount}`, i))
  const exports: Exported[] = []
  for (const events of [5, quick ? 20 : 500]) {
    const partition = `customer-${events}`
    for (let i = 0; i < events; i++) await append(partition, i)
    const lines: string[] = []
    for await (const line of owner.log('audit', { partition }).exportWithProof({ selfContained: true }))
      lines.push(line)
    exports.push({ events, file: Buffer.from(lines.join('')), trustPolicy: owner.trustPolicy, cpuMs: [] })
  }
  return exports
}

async function cpuOfCheck({ events, file, trustPolicy }: Exported, times: number): Promise<number> {
  const start = process.cpuUsage()
  for (let i = 0; i < times; i++) assert.equal((await matchExportedEvents(file, { trustPolicy })).records, events)
  const { user, system } = process.cpuUsage(start)
  return (user + system) / 1000 / times
}
