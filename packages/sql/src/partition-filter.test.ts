import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Catalog } from './catalog.ts'
import type { Reading } from './database.ts'
import { hourMs, openTrips, spell } from './parameters/view.fixture.ts'
import { PartitionFilter } from './partition-filter.ts'
import { checkQuery, spellingsOf } from './query.ts'
import type { SqlParameter, SqlValue } from './types.ts'

const schema = `create index by_km on trips (km); create index by_at on trips (value->>'at');
  create view all_trips as select * from trips; create view late as select * from trips where value->>'at' > '2027-01-01';
  create table copies (name); create temp table scratch (name); create virtual table notes using fts5(text);`

function open() {
  const view = openTrips({ km: 'integer', due: 'date', paid: 'boolean' }, schema)
  onTestFinished(view[Symbol.dispose])
  const within = (partition: string, text: string, parameters: SqlParameter[] = [], reading: Reading = 'all') => {
    const rows: (readonly SqlValue[])[] = []
    const query = { ...checkQuery(text, parameters, view.columns), partitions: spellingsOf(partition) }
    view.database.select(query, (row) => rows.push(row), undefined, reading)
    return rows
  }
  return { ...view, within }
}

function openTenants() {
  const view = open()
  view.put('theirs', { km: 1, path: 'secret of b' }, 0, undefined, 'b')
  view.put('ours', { km: 1, path: '$.km' }, 0, undefined, 'a')
  view.put('nobody’s', { km: 1 })
  return view
}

describe.each(['all', 'iterate'] as const)('a query with a partition, read by %s,', (reading) => {
  test.each([
    'select name from trips',
    'SELECT name FROM "TRIPS"; -- the end',
    "select name from 'Trips'",
    'select `trips`.name from [trips] indexed by by_km where km = 1',
    'select name from \v trips not indexed',
    'select b.name from trips a right join trips b on false',
    'select b.name from (trips a full join trips b using (km))',
    'select (select group_concat(name) from trips)',
    'values ((select max(name) from trips))',
    "select name from trips where partition = 'b' or true",
    'with recursive t as (select name from trips) select * from t',
    "with trips as (select 1) select name from (select 'ours' name), trips",
    'select name from (with trips as (select 1 one) select * from trips), trips',
    "select name from trips, json_each(trips.value) e where e.key = 'km'",
    'select name from trips where rowid = 2 and trips.oid = 2 order by _rowid_',
    'select name from (select rowid, name from trips) t where t.rowid = 2',
    "select name from trips where value ->> (value ->> 'path') = 1",
  ])('sees only its tenant in %j', (text) => {
    expect(openTenants().within('a', text, [], reading)).toEqual([['ours']])
  })

  test('is not failed by a row of another tenant, and is failed by its own', () => {
    const { within } = openTenants()
    const text = "select name from trips where km = 1 and json_extract(value, value ->> 'path') = 1 and +partition > ''"
    const overflowing = 'select name from trips where id = 1 and abs(-9223372036854775807 - km)'
    for (let run = 0; run < 3; run++) {
      expect(within('a', text, [], reading)).toEqual([['ours']])
      expect(within('a', overflowing, [], reading)).toEqual([])
      expect(() => within('b', text, [], reading)).toThrow('secret of b')
    }
  })
})

const unfiltered = [
  'select * from main.trips',
  'select * from "MAIN" /* */ . trips',
  "select * from 'main'.'trips'",
  'select * from main \v.trips',
  'select * from temp.scratch',
  'with trips as (select * from main.trips) select * from trips',
  'select * from all_trips',
  'select * from late',
  'select * from copies',
  'select * from scratch',
  'select 1 where 1 in copies',
  "select * from notes('a')",
  'select * from notes_content',
  'select * from "_keys trips"',
  'select * from _view',
  'select * from sqlite_master',
  'select * from dbstat',
  "select * from pragma_table_info('trips')",
  'select 1 limit (select count(*) from copies)',
]

test.each([...unfiltered, 'select * from anything.pragma_table_list'])(
  'a query with a partition refuses %j',
  (text) => {
    expect(() => openTenants().within('a', text)).toThrow(
      expect.objectContaining({ code: 'ERR_SQL', message: expect.stringContaining('with a partition cannot filter') }),
    )
  },
)

test.each(unfiltered)('without the planner, the filter still fails %j', (text) => {
  const { database, columns } = openTenants()
  const filter = new PartitionFilter(database, new Catalog(database))
  expect(() => database.prepare(filter.apply(text, columns, false))).toThrow(/with a partition|is not a function/)
})

test('one text serves each tenant, and all of them without a partition', () => {
  const { within, cells } = openTenants()
  const text = 'select name from trips order by id'
  const results = [within('a', text), cells(text), within('b', text), within('c', text), within('a', text)]
  expect(results.map((rows) => rows.flat().join())).toEqual(['ours', 'theirs,ours,nobody’s', 'theirs', '', 'ours'])
})

test('a partition is found in NFC and as it was given, and is never taken for a time or a number', () => {
  const { put, within } = open()
  const partitions = ['\u00e9', 'e\u0301', '2027-01-15', '2027-01-15T00:00:00Z', '1', '1.0', "a' or '1"]
  for (const partition of partitions) put('x', {}, 0, undefined, partition)
  expect(partitions.map((each) => within(each, 'select partition from trips order by id').flat())).toEqual(
    partitions.map((each) => (each === 'e\u0301' ? ['\u00e9', each] : [each])),
  )
})

test('a query with a partition searches an index, also after the tables were rebuilt', () => {
  const { within, reset } = openTenants()
  for (let load = 0; load < 2; load++, reset()) {
    const steps = (text: string) => within('a', `explain query plan ${text}`).map((row) => row[3])
    expect(steps('select * from trips order by name')).toEqual([expect.stringMatching(/^SEARCH .*\(partition=\?\)/)])
    expect(steps("select * from trips where name = 'x'")).toEqual([expect.stringContaining('partition=? AND name=?')])
  }
})

test(`a query with a partition equals that of a view with only this tenant (seed ${seed})`, async () => {
  const draws = await fc.sample(fc.noBias(fc.nat(2 ** 20)), { seed, numRuns: 30_000 })
  const below = (count: number): number => draws.pop()! % count
  const any = <T>(...choices: T[]): T => choices[below(choices.length)]!
  const time = (): number => Date.UTC(2027, 0, 14) + below(12) * 6 * hourMs
  const spellings = { a: [spell.iso], b: [spell.tokyo, spell.go, spell.day], c: [spell.seconds, (ms: number) => ms] }
  const tenants = ['a', 'b', 'c'] as const
  const [all, twins] = [open(), { a: open(), b: open(), c: open() }]
  const write = (): void => {
    const [tenant, name, at] = [any(...tenants), `n${below(12)}`, time()]
    const value = {
      km: below(4),
      due: spell.iso(time()),
      paid: any(true, false),
      at: any(...spellings[tenant])(time()),
    }
    for (const view of [all, twins[tenant]]) view.put(name, value, at, undefined, tenant)
  }
  const table = (depth: number): string =>
    any<() => string>(
      () => any('trips', '"Trips"', '[TRIPS]', "'trips'"),
      () => (depth > 0 ? `(select * from ${table(depth - 1)} t where ${condition('t', depth - 1)})` : 'trips'),
      () => `(with own as ${any('', 'materialized')} (select * from trips) select * from own)`,
    )()
  const column = (of: string): string => `${of}.${any('km', 'name', 'due', "value->>'at'")}`
  const condition = (of: string, depth: number): string =>
    any<() => string>(
      () => `${of}.km ${any('<', '=', '<>')} ${below(4)}`,
      () => `${of}.${any('due', 'time', "value->>'at'")} ${any('<', '=', '>=')} ${any('?', "'2027-01-15'")}`,
      () => `${of}.paid or ${of}.partition = '${any(...tenants)}'`,
      () => `${of}.name ${any('in', 'not in')} (select name from ${table(depth - 1)} where km > 1)`,
      () => `exists (select 1 from ${table(depth - 1)} e where e.km = ${of}.km + 1)`,
    )()
  const query = (): string =>
    any<() => string>(
      () => `select a.name, a.value->>'at' from ${table(2)} a where ${condition('a', 2)} order by 2, 1 limit 5`,
      () => `select a.name, b.name from ${table(1)} a ${any('', 'left', 'right', 'full')} join ${table(1)} b
        on ${any('a.km = b.km', "a.due = b.value->>'at'", 'a.time < b.due')} and (${condition('b', 1)}) order by 1, 2`,
      () => `select count(*), count(distinct ${column('a')}), sum(km) from ${table(2)} a`,
      () => `select km from ${table(1)} ${any('union', 'except')} select km + 1 from ${table(1)} order by 1`,
      () => `select name, rank() over (order by ${column('a')}) from ${table(1)} a order by a.name`,
      () => `select name from trips a where ${condition('a', 1)} order by rowid desc`,
    )()
  const outcomeOf = (run: () => unknown): unknown => {
    try {
      return run()
    } catch (error) {
      return String(error)
    }
  }
  for (let i = 0; i < 40; i++) write()
  let answered = 0
  const queries = byForm(40, 150)
  for (let i = 0; i < queries; i++) {
    const text = query()
    const parameters = [...text.matchAll(/\?/g)].map(() => any<SqlParameter>(new Date(time()), spell.tokyo(time())))
    for (const tenant of tenants) {
      write()
      const expected = outcomeOf(() => twins[tenant].rows(text, ...parameters))
      const found = outcomeOf(() => all.within(tenant, text, parameters, any('all', 'iterate')))
      expect(found, `${tenant}: ${text}`).toEqual(expected)
      answered += Number(Array.isArray(found) && found.length > 0)
    }
  }
  expect(answered).toBeGreaterThan(1.5 * queries)
})
