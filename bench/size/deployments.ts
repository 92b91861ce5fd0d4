/** The check of stored data beside a confirmed list, and a backfill beside an import of the same records. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { Cipherlog } from '@cipherlog/client'
import { z } from 'zod'
import { backfill, checkData, defineSchema } from '../../packages/app/src/index.ts'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { measured, pairedRatio, type Table } from '../report.ts'
import { createKv, SealedCluster } from '../sealed.ts'
import { nameOf } from './records.ts'

const kinds = { plain: 'without subjects', subjects: 'with a subject each' }

const User = z.object({ mail: z.string(), city: z.string(), visits: z.number(), plan: z.string().optional() })

export const deployments: Bench = {
  name: 'deployments',
  about: 'the check of stored data beside a confirmed list, and a backfill beside an import',
  takes: ['entries', 'only'],
  rows: Object.keys(kinds),
  rounds: 3,
  async run(context) {
    const tables: Table[] = []
    for (const kind of context.choices.only ?? Object.keys(kinds))
      tables.push(await alone(context, (own) => measure(own, kind as keyof typeof kinds)))
    return tables
  },
}

async function measure(context: BenchContext, kind: keyof typeof kinds): Promise<Table> {
  const { folder, quick, rounds, choices, say } = context
  const count = choices.entries ?? (quick ? 600 : 100_000)
  const cluster = await SealedCluster.create(join(folder, kind), context)
  const file = join(folder, 'users.csv')
  const lines = Array.from(
    { length: count },
    (_, i) => `${nameOf(i)},${nameOf(i)}@example.org,city-${i % 500},${i % 90}`,
  )
  await writeFile(file, ['id,mail,city,visits', ...lines].join('\n'))
  const env = { ...process.env, CIPHERLOG_DIR: cluster.profile.directory, CIPHERLOG_PASSPHRASE: cluster.passphrase }
  const seconds = { import: [], list: [], check: [], backfill: [] } as Record<
    'import' | 'list' | 'check' | 'backfill',
    number[]
  >
  const timed = async (what: keyof typeof seconds, work: () => Promise<unknown>): Promise<void> => {
    say(`${what} of ${count} records ${kinds[kind]}`)
    const began = performance.now()
    await work()
    seconds[what].push((performance.now() - began) / 1000)
  }
  // A new connection has empty caches, as the command has.
  const connected = async <T>(work: (log: Cipherlog) => Promise<T>): Promise<T> => {
    await using log = await cluster.connect()
    return await work(log)
  }
  const schemaOf = (namespace: string, unique: boolean) =>
    defineSchema({
      namespaces: {
        [namespace]: {
          machine: 'kv',
          value: User,
          indexes: { mail: { fields: ['mail'], unique } },
          subject: kind === 'subjects' ? ({ name }) => name : undefined,
          backfill: (user: z.input<typeof User>) => ({ plan: 'free', ...user }),
        },
      },
    })

  for (let round = 0; round < rounds; round++) {
    const namespace = `users-${round}`
    await createKv(cluster.log, namespace)
    const words = ['import', namespace, file, '--name-field', 'id', '--number-field', 'visits']
    if (kind === 'subjects') words.push('--subject-field', 'id')
    await timed('import', () => promisify(execFile)(process.execPath, [cluster.software.command, ...words], { env }))
    const list = async (log: Cipherlog): Promise<void> => {
      let listed = 0
      for await (const _ of log.kv(namespace).list({ allPartitions: true, confirmed: true })) listed++
      assert.equal(listed, count)
    }
    const check = async (log: Cipherlog): Promise<void> => {
      const { problems, namespaces } = await checkData(log, schemaOf(namespace, true))
      assert.deepEqual([problems, namespaces[0]!.pending], [[], count])
    }
    await inTurns(round, [
      () => connected((log) => timed('list', () => list(log))),
      () => connected((log) => timed('check', () => check(log))),
    ])
    await connected((log) =>
      timed('backfill', async () =>
        assert.equal((await backfill(log, schemaOf(namespace, true), namespace)).rewritten, count),
      ),
    )
  }

  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  /** The growth of the heap over the last two thirds of a check. */
  const bytesPerRecord = (unique: boolean) =>
    connected(async (log) => {
      const samples: { records: number; bytes: number }[] = []
      const onProgress = ({ records }: { readonly records: number }): void => {
        if (samples.length === 2 || records < (samples.length === 0 ? count / 3 : count - 256)) return
        collect()
        samples.push({ records, bytes: process.memoryUsage().heapUsed })
      }
      await checkData(log, schemaOf('users-0', unique), { onProgress })
      return (samples[1]!.bytes - samples[0]!.bytes) / (samples[1]!.records - samples[0]!.records)
    })
  say('memory of the check')
  return {
    title: `A deployment over ${count.toLocaleString('en-US')} records ${kinds[kind]}`,
    columns: [`${cluster.nodes.length} nodes on the same machine`, 'result'],
    rows: [
      ['confirmed list, s', measured(seconds.list)],
      ['check, s', measured(seconds.check)],
      ['check ÷ list', pairedRatio(seconds.check, seconds.list)],
      ['import, s', measured(seconds.import)],
      ['backfill, s', measured(seconds.backfill)],
      ['backfill ÷ import', pairedRatio(seconds.backfill, seconds.import)],
      ['bytes of heap that a check keeps for a record', measured([await bytesPerRecord(false)])],
      ['the same with a unique index', measured([await bytesPerRecord(true)])],
    ],
    notes: [
      'The check runs a validator of zod and the backfill, and looks for duplicates. The backfill rewrites every record.',
    ],
  }
}
