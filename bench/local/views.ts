/** The costs of `log.sql` at two sizes. One node of each version is filled once, and the smaller size is measured on the way. */
import { execFile } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { inTurns, type Bench, type BenchContext } from '../bench.ts'
import { measured, ratio, short, type Cell, type Measured } from '../report.ts'
import { nameOf, repeat } from '../size/records.ts'
import { checkout, Deployment, loadSoftware, passphrase, type Software } from '../size/software.ts'
import type { Pass, PassFigures } from './view-reader.ts'

const heapMbMax = 256
const reader = join(import.meta.dirname, 'view-reader.ts')

export const views: Bench = {
  name: 'views',
  about:
    'a SQL view of 100,000 and of a million records: its first load, opening its file again, and the wait of a query',
  takes: ['entries', 'nodes', 'only', 'release'],
  rows: ['memory', 'file'],
  rounds: 1,
  async run(context) {
    const { choices, folder, quick, rounds, say } = context
    const { entries = quick ? 1000 : 1_000_000, only = ['memory', 'file'] } = choices
    const [further, calls] = quick ? [10, 5] : [1000, 300]
    if (entries < 10 * further) throw new RangeError(`--entries must be at least ${10 * further}`)
    const sides: Side[] = []
    for (const software of await loadSoftware(context)) sides.push(await startSide(context, software, entries))
    const [own, release] = sides as [Side, Side?]
    const [loads, reopenings, waits]: [Cell[][], Cell[][], Cell[][]] = [[], [], []]
    let filled = 0
    for (const records of [Math.floor(entries / 10), entries]) {
      const size = records.toLocaleString('en-US')
      say(`filling to ${size}`)
      for (const { write, passes } of sides) {
        await repeat(records - filled, 256, (i) => write(filled + i))
        await (await write(0)).receipt({ published: true })
        passes.clear()
      }
      filled = records
      for (let round = 0; round < (records === entries && release === undefined ? 1 : rounds); round++) {
        const onEach = (work: (side: Side) => Promise<void>) =>
          inTurns(
            round,
            sides.map((side) => () => work(side)),
          )
        const fileOf = ({ name }: Side): string => join(folder, `${name}-${records}-${round}.db`)
        await own.pass('list', records, { reads: 'list' })
        if (only.includes('memory')) await onEach((side) => side.pass('memory', records, { reads: 'view', calls }))
        if (!only.includes('file')) continue
        await onEach((side) => side.pass('file', records, { reads: 'view', file: fileOf(side), calls }))
        for (const { write } of sides) await repeat(further, 16, (i) => write(Math.floor((i * records) / further)))
        await own.pass('again', records, { reads: 'view', file: fileOf(own) })
      }
      const of = (name: string, figure: keyof PassFigures, factor = 1, { passes } = own): Measured =>
        measured(passes.get(name)!.map((each) => each[figure] * factor))
      for (const name of ['list', ...only]) {
        const cpu = [of(name, 'cpuMs', 1000 / records), ratio(of(name, 'cpuMs'), of('list', 'cpuMs'))]
        const before = release?.passes.has(name) === true ? of(name, 'seconds', 1, release) : undefined
        const beside = before ? [before, ratio(before, of(name, 'seconds'))] : release ? ['', ''] : []
        loads.push([size, name, ...cpu, of(name, 'seconds'), of(name, 'residentMb'), ...beside])
      }
      for (const name of only) {
        const [query, get] = [of(name, 'queryMs'), of(name, 'getMs')]
        waits.push([size, name, query, get, ratio(query, get)])
      }
      if (own.passes.has('again')) reopenings.push([size, of('again', 'receivedKb'), of('again', 'seconds')])
    }
    return [
      {
        title: 'The first load of a view',
        columns: [
          'records',
          'reader',
          'client CPU per record, µs',
          'to list',
          'seconds',
          'resident MB at the end',
          ...(release ? [`${release.name}, seconds`, `rate to ${release.name}`] : []),
        ],
        rows: loads,
        notes: [
          `Each pass is a new process. With a file, its heap is limited to ${heapMbMax} MB. Without a release, the larger size has one round.`,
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

type Side = Awaited<ReturnType<typeof startSide>>

async function startSide({ choices, folder, scope, say }: BenchContext, software: Software, entries: number) {
  const deployment = await Deployment.create(software, join(folder, software.name), choices.nodes ?? 1, scope)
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
  const sdk = software === checkout ? '@cipherlog/client' : createRequire(software.command).resolve('cipherlog')
  const passes = new Map<string, PassFigures[]>()
  const pass = async (name: string, records: number, own: Pick<Pass, 'reads' | 'file' | 'calls'>): Promise<void> => {
    const expected = { records, total: totals.reduce((sum, each) => sum + each, 0) }
    const { directory, pids } = deployment
    const given: Pass = { sdk, directory, passphrase, nodePid: pids[0]!, expected, ...own }
    const flags = own.file === undefined ? [] : [`--max-old-space-size=${heapMbMax}`]
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, reader, JSON.stringify(given)], {
      signal,
    })
    const figures = JSON.parse(stdout) as PassFigures
    const { cpuMs, seconds, receivedKb } = figures
    say(`${software.name}, ${name}: ${short(cpuMs)} ms of CPU, ${short(seconds)} s, ${short(receivedKb)} KB`)
    passes.set(name, [...(passes.get(name) ?? []), figures])
  }
  return { name: software.name, write, pass, passes }
}
