/** The costs of `log.sql` at two sizes. One node is filled once, and the smaller size is measured on the way. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Bench } from '../bench.ts'
import { measured, ratio, short, type Cell, type Measured } from '../report.ts'
import { nameOf, repeat } from '../size/records.ts'
import { checkout, Deployment, passphrase } from '../size/software.ts'
import type { Pass, PassFigures } from './view-reader.ts'

const heapMbMax = 256
const reader = join(import.meta.dirname, 'view-reader.ts')

export const views: Bench = {
  name: 'views',
  about:
    'a SQL view of 100,000 and of a million records: its first load, opening its file again, and the wait of a query',
  takes: ['entries', 'only'],
  rows: ['memory', 'file'],
  rounds: 1,
  async run({ choices, folder, scope, quick, rounds, say }) {
    const { entries = quick ? 1000 : 1_000_000, only = ['memory', 'file'] } = choices
    const [further, calls] = quick ? [10, 5] : [1000, 300]
    if (entries < 10 * further) throw new RangeError(`--entries must be at least ${10 * further}`)
    const deployment = await Deployment.create(checkout, join(folder, 'cluster'), 1, scope)
    await deployment.createKv('invoices')
    const invoices = deployment.owner.kv('invoices')
    const totals = new Uint32Array(entries)
    const write = (i: number) =>
      invoices.put(nameOf(i), {
        customer: `customer-${i % 2000}`,
        total: ++totals[i]!,
        note: 'Paid by card, and delivered on time',
      })
    const { signal } = scope.adopt(new AbortController(), (ended) => ended.abort())
    const [loads, reopenings, waits]: [Cell[][], Cell[][], Cell[][]] = [[], [], []]
    let filled = 0
    for (const records of [Math.floor(entries / 10), entries]) {
      const size = records.toLocaleString('en-US')
      say(`filling to ${size}`)
      await repeat(records - filled, 256, (i) => write(filled + i))
      await (await write(0)).receipt({ published: true })
      filled = records
      const passes = new Map<string, PassFigures[]>()
      const pass = async (name: string, own: Pick<Pass, 'reads' | 'file' | 'calls'>): Promise<void> => {
        const expected = { records, total: totals.reduce((sum, each) => sum + each, 0) }
        const given: Pass = {
          directory: deployment.directory,
          passphrase,
          nodePid: deployment.pids[0]!,
          expected,
          ...own,
        }
        const flags = own.file === undefined ? [] : [`--max-old-space-size=${heapMbMax}`]
        const { stdout } = await promisify(execFile)(process.execPath, [...flags, reader, JSON.stringify(given)], {
          signal,
        })
        const figures = JSON.parse(stdout) as PassFigures
        say(`${name}: ${short(figures.cpuMs)} ms of CPU, ${short(figures.seconds)} s, ${short(figures.receivedKb)} KB`)
        passes.set(name, [...(passes.get(name) ?? []), figures])
      }
      for (let round = 0; round < (records === entries ? 1 : rounds); round++) {
        const file = join(folder, `${records}-${round}.db`)
        await pass('list', { reads: 'list' })
        if (only.includes('memory')) await pass('memory', { reads: 'view', calls })
        if (!only.includes('file')) continue
        await pass('file', { reads: 'view', file, calls })
        await repeat(further, 16, (i) => write(Math.floor((i * records) / further)))
        await pass('again', { reads: 'view', file })
      }
      const of = (name: string, figure: keyof PassFigures, factor = 1): Measured =>
        measured(passes.get(name)!.map((each) => each[figure] * factor))
      for (const name of ['list', ...only]) {
        const cpu = [of(name, 'cpuMs', 1000 / records), ratio(of(name, 'cpuMs'), of('list', 'cpuMs'))]
        loads.push([size, name, ...cpu, of(name, 'seconds'), of(name, 'residentMb')])
      }
      for (const name of only) {
        const [query, get] = [of(name, 'queryMs'), of(name, 'getMs')]
        waits.push([size, name, query, get, ratio(query, get)])
      }
      if (passes.has('again')) reopenings.push([size, of('again', 'receivedKb'), of('again', 'seconds')])
    }
    return [
      {
        title: 'The first load of a view',
        columns: ['records', 'reader', 'client CPU per record, µs', 'to list', 'seconds', 'resident MB at the end'],
        rows: loads,
        notes: [
          `Each pass is a new process. With a file, its heap is limited to ${heapMbMax} MB. The larger size has one round.`,
        ],
      },
      {
        title: `Opening the file again after ${further} further writes`,
        columns: ['records', 'KB that the node sends', 'seconds'],
        rows: reopenings,
        notes: [],
      },
      {
        title: "A query's wait for the newest state",
        columns: ['records', 'view', 'query, ms', 'get, ms', 'to get'],
        rows: waits,
        notes: [
          `These are medians of ${calls} calls while nobody writes. The get reads a name that it has read before.`,
        ],
      },
    ].filter(({ rows }) => rows.length > 0)
  },
}
