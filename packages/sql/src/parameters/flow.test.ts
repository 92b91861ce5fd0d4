import { systemClock } from '@cipherlog/core'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import { declaredColumns } from '../columns.ts'
import { Database } from '../database.ts'
import { checkQuery } from '../query.ts'
import type { SqlParameter, SqlValue } from '../types.ts'
import { Store } from '../store.ts'
import { hourMs, openTrips, spell } from './view.fixture.ts'

const times = [-24, -2, 0, 1, 7, 24].map((hours) => Date.UTC(2033, 2, 9) + hours * hourMs)
const { iso } = spell
const spellings = [(ms: number) => new Date(ms), iso, spell.go, spell.tokyo, spell.postgres]

const schema = `create index by_out on trips (out);
  create view legs (id, back, out, time, value) as select id, out, back, time, value from trips`
const { database, columns, put, cells: select } = openTrips({ out: 'date', back: 'date' }, schema)
afterAll(() => database.close())
for (const [i, out] of times.entries()) {
  const [back, time, paid] = [times[i + 1] ?? null, times[(i + 2) % 6]!, times[5 - i]!]
  const write = spellings[i % spellings.length]!
  const value = {
    out: write(out),
    back: back && write(back),
    paid: write(paid),
    ms: paid,
    id: Uint8Array.of(i + 2),
    seen: i === 0 ? null : iso(out).replace('.000', ''),
    fine: `2033-03-09 00:00:00.00000${i}Z`,
  }
  put(iso(out), value, time)
}

const midnight = '2033-03-09 02:00:00+02'

test.each<[string, SqlParameter, number[]]>([
  ['out = datetime(?)', midnight, [3]],
  ['datetime(out) = ?', midnight, [3]],
  ['datetime(out) > ?', '2033-03-09 01:00:00', [5, 6]],
  ['(with t as (select at > ?) select (select * from t) from (select out at))', midnight, [4, 5, 6]],
  ["(with t as (select v->>'id' = ?) select (select * from t) from (select value v))", Uint8Array.of(7), [6]],
  ['(select max(out) from legs l where l.id = trips.id) > ?', '2033-03-09 02:00', [4, 5]],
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
  ['out > ?', '2033-03-09 10:00'],
  ['(select max(out) from legs) > ?', '09/03/2033'],
  ['time > ?', '09/03/2033'],
  ['time - ? > 0', midnight],
  ['time > unixepoch(?)', midnight],
  ['unixepoch(out) > ?', midnight],
  ['out > cast(? as date)', midnight],
  ["value->>'ms' > ?", midnight],
  ['name > ?', new Date(0)],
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
])('%s gives the same rows for each spelling', (text, cells) => {
  expect(select(text, '2033-03-09T01:00:00Z')).toEqual(cells)
  expect(select(text, '2033-03-08T17:00:00-08:00')).toEqual(cells)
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
