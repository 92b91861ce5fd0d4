import { DatabaseSync } from 'node:sqlite'
import { systemClock } from '@cipherlog/core'
import fc from 'fast-check'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import { declaredColumns } from '../columns.ts'
import { Database } from '../database.ts'
import { checkQuery } from '../query.ts'
import type { SqlParameter, SqlValue } from '../sql-view.ts'
import { Store } from '../store.ts'

const hourMs = 3_600_000
const times = [-24, -2, 0, 1, 7, 24].map((hours) => Date.UTC(2033, 2, 9) + hours * hourMs)
const iso = (ms: number): string => new Date(ms).toISOString()
const spellings: ((ms: number) => string | Date)[] = [
  (ms) => new Date(ms),
  iso,
  (ms) => iso(ms).replace('T00:00:00.000Z', '').replace('.000', ''),
  (ms) => iso(ms + 9 * hourMs).replace('Z', '000+09:00'),
  (ms) =>
    iso(ms - 8 * hourMs)
      .replace('T', ' ')
      .replace('Z', '-08'),
]

// The twin has the same rows, with every time in milliseconds.
const [database, twin] = [new Database(undefined), new DatabaseSync(':memory:')]
afterAll(() => [database, twin].forEach((each) => each.close()))
const schema = `create index by_out on trips (out);
  create view legs (id, back, out, time, value) as select id, out, back, time, value from trips`
const columns = declaredColumns(['trips'], { columns: { trips: { out: 'date', back: 'date' } } })
const store = new Store(database, systemClock)
store.reset([{ namespace: 'trips', isLog: false, columns: columns.get('trips')! }], schema, '')
twin.exec(`create table trips (id integer primary key, out, back, time, value); ${schema}`)
for (const [i, out] of times.entries()) {
  const [back, time, paid] = [times[i + 1] ?? null, times[(i + 2) % 6]!, times[5 - i]!]
  const spell = spellings[i % spellings.length]!
  const value = {
    out: spell(out),
    back: back && spell(back),
    paid: spell(paid),
    ms: paid,
    seen: i === 0 ? null : iso(out).replace('.000', ''),
    fine: `2033-03-09 00:00:00.00000${i}Z`,
  }
  const record = { name: iso(out), value, position: `log#${i}.0`, client: new Uint8Array(16) }
  store.change(() => store.tables.get('trips')!.put({ key: record.name, record, time, expires: undefined }))
  twin.prepare('insert into trips values (null, ?, ?, ?, ?)').run(out, back, time, JSON.stringify({ paid }))
}

function select(text: string, ...parameters: SqlParameter[]): SqlValue[] {
  const cells: SqlValue[] = []
  database.select(checkQuery(text, parameters, columns), (row) => cells.push(...row))
  return cells
}

/** Q is a query, S its source, C a condition, P a time from a parameter, T a stored time, and X either. Simple rules come first. */
const grammar: Readonly<Record<string, readonly string[]>> = {
  Q: [
    'select id from S where C order by id',
    'select id from (select id, P as at from S where at O T) order by id',
    'select id from (select *, P as at from S) where at O T order by id',
    'with asked(at) as (values (?), (?)) select id from S join asked on T O at order by id',
    'with recursive r(n, a, b) as (select 0, null, ? union all select n + 1, b, a from r where n < 2) select id from r, S where a O T order by id',
    'select id from S group by id having max(T) O P order by id',
    'select count(*) filter (where C) from S',
    'select id from S order by coalesce(back, P) desc, id',
    'select id from (select id, iif(id > 3, T, P) at from S order by at, id limit 3) order by id',
    'select rank() over (order by iif(id > 3, T, P)) from S order by id',
    'select count(*) from (select T from S union select ?)',
    'select count(distinct iif(id > 3, T, P)) from S',
    'select id from (select iif(id > 3, T, P), id from S order by 1, 2 limit 3) order by id',
    'select id from S where T = (select max(iif(id > 3, T, P)) from S) order by id',
    'select id from S join (select ? as out) using (out) order by id',
  ],
  S: [
    'trips',
    'legs',
    '(select id, time as out, out as time, back, value from trips)',
    '(select * from trips where C)',
  ],
  C: [
    ...['T O P', 'P O T', 'P O X', '? between T and T', 'T not between P and P', 'T in (P, P)', '? in (T, T)'],
    ...[
      'P in (select T from trips where id > 2)',
      'T in (values (?), (?))',
      '(T, id) O (P, 3)',
      '(T, 1) O (select ?, 1)',
    ],
    ...['case T when P then 1 else 0 end', 'not C', '(C or C)', 'exists (select 1 where C)'],
  ],
  P: [
    '?',
    '(?)',
    '?',
    '(select ?)',
    'coalesce(back, ?)',
    'case when C then P else X end',
    'max(T, P)',
    'min(P, P)',
    'nullif(P, T)',
    '+?',
  ],
  T: ['out', '"back"', 'time', "value->>'paid'", '(select min(back) from legs)', 'ifnull(back, out)'],
  X: ['T', 'P'],
  O: ['=', '<', '<=', '>', '>=', '<>', 'is', 'is not'],
}

test('a generated query gives the rows that plain SQLite gives on milliseconds, and few are refused', () => {
  const samples = fc.sample(fc.infiniteStream(fc.noBias(fc.nat())), { seed: 74, numRuns: 1000 })
  let refused = 0
  for (const choices of samples) {
    const pick = <T>(all: readonly T[]): T => all[(choices.next().value as number) % all.length]!
    const expand = (text: string, depth: number): string =>
      text.replaceAll(/[A-Z]/g, (name) => expand(pick(grammar[name]!.slice(0, depth > 4 ? 2 : undefined)), depth + 1))
    const text = expand('Q', 0)
    const asked = text.match(/\?/g)!.map(() => pick(times) + pick([0, 0, 0, 1, -1]))
    const parameters = asked.map((ms) => pick(spellings)(ms))
    const expected = twin
      .prepare(text)
      .all(...asked)
      .flatMap(Object.values)
    try {
      expect(select(text, ...parameters), `${text} ${JSON.stringify(parameters)}`).toEqual(expected)
    } catch (error) {
      if (!(error instanceof TypeError && error.message.includes('is sorted among'))) throw error
      expect(text).toMatch(/union select|distinct|using|by 1|max\(iif/)
      refused++
    }
  }
  expect(refused).toBeLessThan(samples.length / 4)
})

const midnight = '2033-03-09 02:00:00+02'

test.each<[string, SqlParameter, number[]]>([
  ['out = datetime(?)', midnight, [3]],
  ['datetime(out) = ?', midnight, [3]],
  ['datetime(out) > ?', '2033-03-09 01:00:00', [5, 6]],
  ['date(out) = ?', '2033-03-09', [3, 4, 5]],
  ['time = unixepoch(?) * 1e+3', midnight, [1]],
  ["id = cast(strftime('%m', ?) as integer)", midnight, [3]],
  ["out = ? || 'T03:00+02:00'", '2033-03-09', [4]],
  ["out like ? || '%' escape '!'", '2033-03-08', [1, 2]],
  ['out in (select j.value from json_each(?) j)', JSON.stringify([midnight]), [3]],
  ['(with t as not materialized (select ?) select out in t)', midnight, [3]],
  ['coalesce(back, 0) < ?', midnight, [1, 6]],
  [
    'id in (select "id:1" from (select * from trips a join trips b on b.id = a.id + 1) where "out:1" = ?)',
    midnight,
    [3],
  ],
  ['exists (select 1 from (select 1 a, ? a) where "a:1" > out)', midnight, [1, 2]],
  ["coalesce(back, 'never') = ?", 'never', [6]],
  ['name = ?', '2033-03-09T00:00:00.000Z', [3]],
  ['name = ?', midnight, []],
  ["value->>'fine' > ?", '2033-03-09T00:00:00.000004Z', [6]],
  ["main.trips.[out] collate binary is not distinct from?and x'00' notnull", midnight, [3]],
  [
    'id in (select id from (select id, lag(out) over w end from trips window w as (order by id rows 1 preceding)) where end = ?)',
    midnight,
    [4],
  ],
  ['id in (select a.id from (trips a natural left join trips b) where b.out = ? limit 5 offset 0)', midnight, []],
])('%s with %j finds its rows', (condition, parameter, ids) => {
  expect(select(`select id from trips where ${condition} order by 1`, parameter)).toEqual(ids)
})

test.each<[string, SqlParameter]>([
  ['? between out and back', times[0]!],
  ['(select max(out) from legs) > ?', '2033-03-09 10:00'],
  ['time > ?', '09/03/2033'],
  ['time - ? > 0', midnight],
  ['time > unixepoch(?)', midnight],
  ['unixepoch(out) > ?', midnight],
  ['out > cast(? as date)', midnight],
  ["value->>'ms' > ?", midnight],
  ['name > ?', new Date(0)],
  ['(with t as (select at > ?) select (select * from t) from (select out at))', midnight],
  ["(with t as (select v->>'id' = ?) select (select * from t) from (select value v))", Uint8Array.of(7)],
])('%s with %j is refused', (condition, parameter) => {
  expect(() => select(`select id from trips where ${condition}`, parameter)).toThrow('parameter')
})

const seen = "value->>'seen'"

test.each<[string, SqlValue[]]>([
  [`select count(at) from (select (at) from (select ${seen} at from trips) union select ? order by at)`, [5]],
  [`select count(*) from (select distinct ifnull(${seen}, ?) from trips)`, [5]],
  [`select count(distinct ifnull(${seen}, ?)) from trips`, [5]],
  [`with t as (select id, ${seen} at from trips) select id from t join (select ? at) using (at)`, [4]],
  [`select id from (select ifnull(${seen}, ?), id from trips order by 1, 2 limit 3)`, [2, 3, 1]],
  [`select min(ifnull(${seen}, ?)) from trips`, ['2033-03-08T22:00:00Z']],
])('%s is refused only if the spellings mislead SQLite', (text, cells) => {
  expect(select(text, '2033-03-09T01:00:00Z')).toEqual(cells)
  expect(() => select(text, '2033-03-08T17:00:00-08:00')).toThrow('is sorted among')
})

test('words() suits the index of search, an index of the schema, and both in one query', () => {
  const own = new Database(undefined)
  onTestFinished(() => own.close())
  const declared = declaredColumns(['stops'], { columns: { stops: { street: 'text' } }, search: { stops: ['street'] } })
  const stops = new Store(own, systemClock)
  const stemmed = `create virtual table stemmed using fts5(street, tokenize = porter);
    create trigger stem after insert on stops begin insert into stemmed (rowid, street) values (new.id, new.street); end;
    create trigger unstem after delete on stops begin delete from stemmed where rowid = old.id; end`
  stops.reset([{ namespace: 'stops', isLog: false, columns: declared.get('stops')! }], stemmed, '')
  const record = { name: 'a', value: { street: 'Große Søgade 서울' }, position: 'log#1.0', client: new Uint8Array(16) }
  stops.change(() => stops.tables.get('stops')!.put({ key: 'a', record, time: 0, expires: undefined }))
  for (const from of ['stemmed(W)', '"search stops"(W)', 'stemmed(W), "search stops"(W)']) {
    const counts: SqlValue[] = []
    for (const words of ['søgade große 서울', 'große torv']) {
      const text = `select count(*) from ${from.replaceAll('W', `words('${words}')`)}`
      own.select(checkQuery(text, [], declared), (row) => counts.push(...row))
    }
    expect(counts, from).toEqual([1, 0])
  }
})

test('conversions keep the indexes of declared columns, and the names of results', () => {
  for (const time of ['?', 'datetime(?)'])
    expect(select(`explain query plan select * from trips where out = ${time}`, midnight).join()).toContain('by_out')
  const query = checkQuery('select out > trim(?) from trips', [midnight], columns)
  expect(database.select(query, () => {})).toEqual(['out > trim(?)'])
})
