import { expect, test } from 'vitest'
import type { SqlParameter } from '../types.ts'
import { openTrips } from './view.fixture.ts'

const byKm = "create index by_km on trips (value->>'km')"

function open(...distances: (string | number)[]) {
  const view = openTrips({}, byKm)
  for (const km of distances) view.put(String(km), { km, most: 100, legs: [km] })
  return view
}

test.each<[string, SqlParameter[], string[]]>([
  ["value->>'km' > 1000", [], ['2500']],
  ["value->>'km' < ?", [0], ['-1.5']],
  ["? <= json_extract(value, '$.km')", [80], ['80', '2500', '1e3']],
  ["value->>'km' between 5 and ?", [100], ['80', '9']],
  ["value->>'km' not between 5 and 100", [], ['2500', '-1.5', '1e3']],
  ["50 between value->>'km' and value->>'most'", [], ['9', '-1.5']],
  ["value->>'km' > value->>'most'", [], ['2500', '1e3']],
  ["coalesce(value->>'km', 0) > 10 * 100", [], ['2500']],
  ["(value->>'km', id) > (1000, 99)", [], ['2500']],
  ["id in (select id from (select id, value->>'km' km from trips) where km > 1000)", [], ['2500']],
  ["(select leg.value from json_each(trips.value, '$.legs') leg) > 1000", [], ['2500']],
  ["value->>'km' = 80", [], []],
  ["value->>'km' > '8'", [], ['80', '9']],
])('numeric text meets a number as a number in %s', (condition, parameters, names) => {
  using view = open('80', '2500', '9', '-1.5', '1e3')
  expect(view.cells(`select name from trips where ${condition} order by id`, ...parameters)).toEqual(names)
  expect(view.warnings).toEqual([])
})

test('a field of numbers keeps its index until it has numeric text, and other text stays greater', () => {
  using view = open(80, 2500, 'far')
  const text = "select name from trips where value->>'km' > ?"
  const usesIndex = () => view.cells(`explain query plan ${text}`, 1000).join().includes('by_km')
  expect([view.cells(text, 1000), usesIndex()]).toEqual([['2500', 'far'], true])
  view.put('short', { km: '9.000000000000000000001' })
  expect(view.cells(text, 1000).sort()).toEqual(['2500', 'far'])
  view.remove('short')
  expect(usesIndex()).toBe(true)
})

test('pages by a field with numbers and numeric text are refused, and those by one kind are whole', () => {
  const page = "select value->>'km' km from trips where km > ? order by km limit 1"
  using view = open('80', '9')
  expect([view.cells(page, ''), view.cells(page, '80')]).toEqual([['80'], ['9']])
  view.put('long', { km: 1000 })
  expect(() => view.cells(page, 1000)).toThrow('both numbers and numeric text')
  expect(view.cells("select name from trips where value->>'km' > ? order by name limit 9", 50)).toEqual(['80', 'long'])
})

test.each<[string, ...SqlParameter[]]>([
  ["trim(value->>'padded') > 1000"],
  ["replace(value->>'price', '$', '') > ?", 1000],
  ["substr(value->>'price', ?) > 1000", 2],
  ['substr(name, 2) between 1000 and 3000'],
  ["format('%.2f', km) > 1000"],
  ["km || '' > 1000"],
  ["value->'km' > 1000"],
  ["coalesce(trim(value->>'padded'), '0') > 1000"],
  ["id in (select id from (select id, trim(value->>'padded') far from trips) where far > 1000)"],
  ["strftime('%Y', at) > 2020"],
  ["strftime('%m', at) > 6"],
  ["strftime('%s', at) > 1700000000"],
  ['substr(at, 1, 4) > 2020'],
  ["trim(value->>'padded') > value->>'most'"],
])('the text of a function meets a number as a number in %s', (condition, ...parameters) => {
  using view = openTrips({ km: 'integer', at: 'date' })
  view.put('t80', { km: 80, padded: ' 80', price: '$80', at: '2019-01-02', most: 100 })
  view.put('t2500', { km: 2500, padded: ' 2500', price: '$2500', at: '2027-11-02', most: '900' })
  expect(view.cells(`select name from trips where ${condition}`, ...parameters)).toEqual(['t2500'])
  expect(view.warnings).toEqual([])
})

test('the text of a function meets other text as text', () => {
  using view = open('80', '2500')
  expect(view.cells("select name from trips where trim(value->>'km') > '3'")).toEqual(['80'])
})
