/**
 * One large file, up and down: its rate, the memory of its program, and the delay of small puts beside it. The checkout, a
 * release and the object store of NATS take turns.
 */
import { execFile } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { inTurns, type Bench, type BenchContext } from '../bench.ts'
import { settled } from '../cpu.ts'
import { measured, ratio, type Table } from '../report.ts'
import type { Order, Transfer } from './file-transfer.ts'
import { checkout, Deployment, loadSoftware, passphrase } from './software.ts'

const namespace = 'files'
const directions = ['upload', 'download'] as const

const figures: Readonly<Record<keyof Transfer, string>> = {
  megabytesPerSecond: 'MB/s',
  cpuMsPerMegabyte: 'ms of CPU for each MB, client',
  serverCpuMsPerMegabyte: 'ms of CPU for each MB, servers',
  furtherMegabytes: 'further memory, MB',
  putAloneMs: 'small put alone, median, ms',
  putMs: 'small put beside it, median, ms',
  putMsMax: 'small put beside it, worst, ms',
}

interface Side {
  readonly name: string
  readonly pids: readonly number[]
  readonly store: Order['store']
  readonly results: Record<Order['direction'], Transfer[]>
}

export const files: Bench = {
  name: 'files',
  about: 'upload and download of a file of 2,000 MB, or of as many as --entries says, against NATS and a release',
  takes: ['entries', 'only', 'release'],
  rows: ['cipherlog', 'nats'],
  rounds: 1,
  async run(context) {
    const { choices, quick, rounds, say, scope } = context
    const { entries: megabytes = quick ? 6 : 2000 } = choices
    const { sides, notes } = await startSides(context)
    const { signal } = scope.adopt(new AbortController(), (stop) => stop.abort())
    const transfer = async ({ name, pids, store, results }: Side, direction: Order['direction'], round: number) => {
      say(`${direction}, ${name}`)
      await settled(sides.flatMap((side) => side.pids))
      const order: Order = { store, direction, namespace, name: `file-${round}`, megabytes, pids }
      const words = [join(import.meta.dirname, 'file-transfer.ts'), JSON.stringify(order)]
      const { stdout } = await promisify(execFile)(process.execPath, words, { signal })
      results[direction].push(JSON.parse(stdout) as Transfer)
    }
    for (let round = 0; round < rounds; round++) {
      for (const direction of directions) {
        await inTurns(
          round,
          sides.map((side) => () => transfer(side, direction, round)),
        )
      }
    }
    return [tableOf(`A file of ${megabytes} MB`, sides, notes)]
  },
}

async function startSides(context: BenchContext): Promise<{ readonly sides: Side[]; readonly notes: string[] }> {
  const { choices, folder, scope } = context
  const { only = files.rows! } = choices
  if (!only.includes('cipherlog')) throw new RangeError('NATS runs only beside Cipherlog; add cipherlog to --only')
  const sides: Side[] = []
  const add = (name: string, pids: readonly number[], store: Order['store']) =>
    sides.push({ name, pids, store, results: { upload: [], download: [] } })
  for (const software of await loadSoftware(context)) {
    const deployment = await Deployment.create(software, join(folder, `nodes-${software.name}`), 3, scope)
    await deployment.createKv(namespace)
    await deployment.owner.close()
    const sdk =
      software === checkout
        ? '@cipherlog/client'
        : pathToFileURL(createRequire(software.command).resolve('cipherlog')).href
    add(software.name, deployment.pids, { sdk, folder: deployment.directory, passphrase })
  }
  if (!only.includes('nats')) return { sides, notes: [] }
  // The other benches do not load the client of NATS.
  const { startNats } = await import('./nats-servers.ts')
  const nats = await startNats(join(folder, 'nats'), namespace, scope)
  if (nats === undefined) return { sides, notes: ['NATS has not run, because `nats-server` is not in PATH.'] }
  add(`NATS ${nats.version} (${nats.syncs ? 'syncs every write' : 'does not sync'})`, nats.pids, { nats: nats.leader })
  const syncing = nats.syncs
    ? 'It runs with `sync_interval: always`.'
    : 'This version acknowledges writes that it has not synced; `sync_interval: always` needs 2.10.'
  return { sides, notes: [`NATS has three replicas, chunks of 500 kB, its JavaScript client and no TLS. ${syncing}`] }
}

function tableOf(title: string, sides: readonly Side[], notes: readonly string[]): Table {
  const [own, ...others] = sides as [Side, ...Side[]]
  const rows = directions.flatMap((direction) =>
    Object.entries(figures).map(([figure, label]) => {
      const of = ({ results }: Side) => measured(results[direction].map((each) => each[figure as keyof Transfer]))
      const ratios = others.map((other) => (of(other).values.includes(0) ? '–' : ratio(of(own), of(other))))
      return [`${direction}: ${label}`, ...sides.map(of), ...ratios]
    }),
  )
  return {
    title,
    columns: ['', ...sides.map(({ name }) => name), ...others.map(({ name }) => `${own.name} ÷ ${name}`)],
    rows,
    notes: [
      'Further memory is the peak resident size above that of the connected program. The target is at most 100 MB.',
      'The small puts use the connection of the transfer.',
      ...notes,
    ],
  }
}
