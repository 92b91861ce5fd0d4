/** Queries on times in a view, beside plain SQLite with the same rows and indexes. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { inTurns, type Bench } from '../bench.ts'
import { measured, ratio, type Cell } from '../report.ts'
import { nameOf, repeat } from '../size/records.ts'
import { checkout, Deployment } from '../size/software.ts'

const [start, days, dayMs, hourMs] = [Date.UTC(2025, 0, 1), 730, 86_400_000, 3_600_000]
const iso = (ms: number): string => new Date(ms).toISOString()
const dayOf = (i: number): string => iso(start + i * dayMs).slice(0, 10)
/** Successive calls ask for days that lie far apart. */
const scattered = (call: number): number => (call * 337) % days

const schema = "create index by_day on sales (value->>'day'); create index by_at on sales (value->>'at')"
const calendar = "with recursive days(day) as (select ? union all select date(day, '+1 day') from days where day < ?)"

const loads: Readonly<Record<string, { text: string; calls: number; parametersOf(call: number): string[] }>> = {
  'lookup of a day in an index': {
    text: "select name from sales where value->>'day' = ?",
    calls: 5 * days,
    parametersOf: (call) => [dayOf(scattered(call))],
  },
  'calendar join, 730 days': {
    text: `${calendar}, counts as (select strftime('%Y-%m-%d', sold) day, count(*) n from sales group by 1)
      select days.day, coalesce(n, 0) n from days left join counts on counts.day = days.day order by 1`,
    calls: 10,
    parametersOf: () => [dayOf(0), dayOf(days - 1)],
  },
  'page of 100 in an index, three zones': {
    text: "select name from sales where value->>'at' > ? order by value->>'at' limit 100",
    calls: 5 * days,
    parametersOf: (call) => [iso(start + scattered(call) * dayMs)],
  },
  'range join of 31 days without an index, three zones': {
    text: `${calendar} select day, count(id) n from days
      left join sales on value->>'paid' >= day and value->>'paid' < date(day, '+1 day') group by 1`,
    calls: 1,
    parametersOf: () => [dayOf(0), dayOf(30)],
  },
}

export const queries: Bench = {
  name: 'queries',
  about: 'lookups, pages and joins by time in a SQL view of 100,000 records, beside plain SQLite',
  takes: ['entries'],
  async run({ choices, folder, quick, rounds, say, scope }) {
    const { entries = quick ? days : 100_000 } = choices
    const deployment = await Deployment.create(checkout, join(folder, 'cluster'), 1, scope)
    await deployment.createKv('sales')
    const sales = deployment.owner.kv('sales')
    say(`filling to ${entries.toLocaleString('en-US')}`)
    await repeat(entries, 256, (i) => {
      const ms = start + Math.floor(((i + 0.5) * days * dayMs) / entries)
      const at = iso(ms + (i % 3) * 4 * hourMs).replace('Z', `+0${(i % 3) * 4}:00`)
      return sales.put(nameOf(i), { sold: new Date(ms), day: iso(ms).slice(0, 10), at, paid: at })
    })
    // The calendar's days are meant as days in UTC.
    const options = { columns: { sales: { sold: 'date' } }, schema, onWarning() {} } as const
    const view = scope.use(await deployment.owner.sql(['sales'], options))
    const plain = scope.use(new DatabaseSync(':memory:'))
    plain.exec(
      `pragma temp_store = memory; create table sales (id integer primary key, name text, value text, sold text); ${schema}`,
    )
    const insert = plain.prepare('insert into sales values (?, ?, ?, ?)')
    const inUtc = "json_set(value, '$.at', value->>'sold', '$.paid', value->>'sold')"
    await view.each(`select id, name, ${inUtc}, sold from sales`, [], (row) => insert.run(...row))

    const rows: Cell[][] = []
    for (const [name, load] of Object.entries(loads)) {
      say(name)
      const statement = plain.prepare(load.text)
      const parameters = Array.from({ length: quick ? 1 : load.calls }, (_, call) => load.parametersOf(call))
      const inView = (given: string[]) => view.query(load.text, given, { linearizable: false })
      const inPlain = (given: string[]) => statement.all(...given)
      const first = await cpuMsOf(parameters.slice(0, 1), inView)
      for (const given of parameters) assert.equal(JSON.stringify(await inView(given)), JSON.stringify(inPlain(given)))
      const [own, peer]: [number[], number[]] = [[], []]
      for (let round = 0; round < rounds; round++) {
        await inTurns(round, [
          async () => void own.push(await cpuMsOf(parameters, inView)),
          async () => void peer.push(await cpuMsOf(parameters, inPlain)),
        ])
      }
      rows.push([name, measured([first]), measured(own), measured(peer), ratio(measured(own), measured(peer))])
    }
    return [
      {
        title: `CPU for each query on ${entries.toLocaleString('en-US')} records`,
        columns: ['query', 'first use, ms', 'view, ms', 'plain SQLite, ms', 'to plain SQLite'],
        rows,
        notes: [
          'The view does not wait for the newest state. Plain SQLite runs a prepared statement, has all times in UTC, and gives the same rows.',
        ],
      },
    ]
  },
}

async function cpuMsOf(parameters: readonly string[][], query: (given: string[]) => unknown): Promise<number> {
  const before = process.cpuUsage()
  for (const given of parameters) await query(given)
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1000 / parameters.length
}
