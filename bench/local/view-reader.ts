/** One pass of the bench `views`. It has a process of its own, so that it begins without caches and can have a small heap. */
import assert from 'node:assert/strict'
import type * as client from '@cipherlog/client'
import { closedLoop } from '../closed-loop.ts'
import { residentMegabytes } from '../cpu.ts'
import { Meter } from '../size/meter.ts'
import { nameOf } from '../size/records.ts'

export interface Pass {
  /** The module of the SDK. */
  readonly sdk: string
  readonly directory: string
  readonly passphrase: string
  readonly nodePid: number
  readonly reads: 'list' | 'view'
  readonly file?: string
  readonly expected: { readonly records: number; readonly total: number }
  /** The number of queries and of gets that are timed afterwards. */
  readonly calls?: number
}

export type PassFigures = Record<'cpuMs' | 'seconds' | 'receivedKb' | 'residentMb' | 'queryMs' | 'getMs', number>

const { sdk, directory, passphrase, nodePid, reads, file, expected, calls = 0 } = JSON.parse(process.argv[2]!) as Pass
const { Cipherlog, inMemory } = (await import(sdk)) as typeof client
const meter = new Meter()
const log = await Cipherlog.open(directory, { passphrase, memory: inMemory() })
const invoices = log.kv<{ total: number }>('invoices')
const found = { records: 0, total: 0 }
let view: client.SqlView | undefined
let seconds = 0
const costs = await meter.measure(nodePid, 1, async () => {
  const start = performance.now()
  if (reads === 'view') {
    view = await log.sql(['invoices'], { file })
    await view.query('select 1')
  } else {
    for await (const { value } of invoices.list()) {
      found.records++
      found.total += value.total
    }
  }
  seconds = (performance.now() - start) / 1000
})
const residentMb = await residentMegabytes(process.pid)
const rows = await view?.query(`select count(*) records, sum(value ->> 'total') total from invoices`)
assert.deepEqual(Object.assign(found, rows?.[0]), expected)

async function medianMs(call: () => Promise<unknown>): Promise<number> {
  const load = { callers: 1, ms: Infinity, callsMax: calls }
  // The first loop warms up.
  await closedLoop(load, call)
  return (await closedLoop(load, call)).p50Ms
}

const figures: PassFigures = {
  cpuMs: costs['client CPU, ms'],
  receivedKb: costs['KB received'],
  seconds,
  residentMb,
  getMs: await medianMs(() => invoices.get(nameOf(0))),
  queryMs: await medianMs(() => view!.query('select 1')),
}
await view?.close()
await log.close()
console.log(JSON.stringify(figures))
