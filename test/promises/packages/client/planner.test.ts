import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { expect, onTestFinished, test, vi } from 'vitest'
import { checkQuery } from '../../../../packages/sql/src/query.ts'
import type { SqlParameter, SqlValue } from '../../../../packages/sql/src/types.ts'
import { dayMs, hourMs, openTrips, spell } from '../../../../packages/sql/src/parameters/view.fixture.ts'

const start = Date.UTC(2033, 2, 9)
const mixed = (ms: number, i: number): string => [spell.go, spell.tokyo, spell.postgres][i % 3]!(ms)
const byAt = "create index by_at on trips (value->>'at')"

/** Three trips at 6, 12 and 18 o'clock, which were written 1, 5 and 9 days ago. */
function openThree() {
  const view = openTrips({ out: 'date', back: 'date', seats: 'integer', label: 'text' })
  for (const [i, out] of [6, 12, 18].map((hours) => start + hours * hourMs).entries()) {
    const written = Date.now() - (1 + 4 * i) * dayMs
    const texts = { at: spell.seconds(out), local: spell.tokyo(out), label: mixed(out, i), mixed: mixed(out, i) }
    const others = {
      seats: 4,
      typed: '09/03/2033',
      ms: out,
      gone: i === 0 ? -1 : spell.iso(out),
      recent: spell.tokyo(written),
    }
    view.put(`t${i + 1}`, { out: new Date(out), back: new Date(out + i * 20 * 60_000), ...texts, ...others }, written)
  }
  return view
}

test.each<[string, SqlParameter[], number[], string?]>([
  ["time >= date('now', '-7 days')", [], [1, 2]],
  ["time >= datetime('now', ?)", ['-2 days'], [1]],
  ['time + 2 * 86400000 > current_timestamp', [], [1]],
  ["time >= '2020-01-01'", [], [1, 2, 3]],
  ['date(time) >= ?', [new Date(Date.now() - 7 * dayMs)], [1, 2]],
  ["time / 1000 > unixepoch('now', '-7 days')", [], [1, 2]],
  ["value->>'recent' < datetime('now', '-23 hours')", [], [1, 2, 3]],
  ['back > datetime(out, ?)', ['+30 minutes'], [3]],
  ["out < datetime(?, 'unixepoch')", [start / 1000 + 13 * 3600], [1, 2]],
  ["date(value->>'mixed') = '2033-03-09'", [], [1, 2, 3]],
  ["value->>'at' between ? and ?", ['2033-03-09 00:00:00', '2033-03-09 24:00:00'], [1, 2, 3]],
  ["value->>'at' between '2033-03-09T07' and ?", ['2033-03-09T13'], [2]],
  ["value->>'at' < ?", ['2033-03-09T12:00:00.000001Z'], [1, 2]],
  ['out < ?', ['2033-03-09T12:00:00.000001Z'], [1]],
  ["value->>'at' like ?", ['2033-03-09 1%'], [2, 3]],
  ['label < ?', ['2033-03-09T00:00Z'], [3]],
  ["(? = 'all' or time > ?)", ['all', 'all'], [1, 2, 3]],
  ['coalesce(expires, ?) > ?', ['never', start], [1, 2, 3]],
  ["case ? when 'seats' then seats > ? else out > ? end", ['out', '2033-03-09', '2033-03-09'], [1, 2, 3]],
  ['name = ? or date(out) = ?', ['t1', 't1'], [1], 'time-not-compared'],
  ['date(out) = ? or seats = ?', ['2033-03-09', '2033-03-09'], [1, 2, 3], 'time-not-compared'],
  ["value->>'gone' > ?", ['2033-03-09'], [2, 3], 'time-not-compared'],
  ['? between out and back', ['2033-03-09T12:10:00'], [2], 'time-without-zone'],
  ["value->>'local' < ?", ['2033-03-10'], [1, 2, 3], 'time-without-zone'],
  ["value->>'local' < '2033-03-10'", [], [1, 2], 'time-without-zone'],
  ["value->>'local' < date('2033-03-10') || 'T00:00'", [], [1, 2], 'time-without-zone'],
  ["value->>'local' < date('2033-03-10') || 'T00:00Z'", [], [1, 2, 3]],
  ["strftime('%Y-%m-%d %H', out) between ? and ?", ['2033-03-09', '2033-03-09 12'], [1, 2]],
  ["value->>'at' < '2033-03-09T'", [], [1, 2, 3]],
  ["time <= date('now', '-3 days') || ' 24:00:00'", [], [2, 3]],
  ["time <= strftime('%Y', 'now', '-2 years') || '-02-31'", [], []],
  ["time >= strftime('%Y', 'now', '+1 year')", [], []],
  ["time <= date('now', '-5 days') || ' 23:59:60'", [], [2, 3]],
  ["time <= date('now', '-2 days') || ' 99'", [], [2, 3]],
  ["time >= strftime('%Y-%m', ?)", ['2020-01-15'], [1, 2, 3]],
  ["case ? when 'time' then time else name end > ?", ['name', 't1'], [2, 3], 'time-not-compared'],
  ["substr(value->>'local', 1, 10) = ?", ['2033-03-10'], [3]],
  ["value->>'at' = '2033-3-9'", [], [], 'time-not-compared'],
  ["value->>'ms' > ?", [start], [1, 2, 3]],
  ["value->>'typed' = ?", ['09/03/2033'], [1, 2, 3]],
  ["value->>'typed' > ?", ['2033-01-01'], [], 'time-not-compared'],
  ['time - ? < 30 * 86400000 and ? - time < 2592000000', [Date.now(), Date.now()], [1, 2, 3]],
  ["time - (value->>'recent') = 0", [], [], 'time-not-compared'],
  ["(value->>'local') - (value->>'recent') > 1000", [], [], 'time-not-compared'],
  ["(value->>'ms') - (value->>'seats') > time", [], [1, 2, 3]],
  ['date(time) = (select date(avg(time)) from trips)', [], [2]],
  ['date(round(time)) = date(time)', [], [1, 2, 3]],
  ["time > date('now', '-' || seats || ' days', 'start of day', 'utc')", [], [1]],
  ["date(value->>'ms') = '2033-03-09'", [], [], 'time-not-read'],
  ["date(value->>'typed') = '2033-03-09'", [], [], 'time-not-read'],
  ["date(value->>'ms' / 1000, 'unixepoch') = date(julianday(out) + 0.01)", [], [1, 2, 3]],
  ["(? = '' or out > date(?))", ['', ''], [1, 2, 3]],
  ["(? = 'all' or out > date(?))", ['all', 'all'], [1, 2, 3]],
  ["time > date('now', '-' || ? || ' days')", [7], [1, 2]],
  ['date(coalesce(out, ?)) not null', ['never'], [1, 2, 3]],
  ["value->>'at' > 0", [], [1, 2, 3]],
  ["value->>'gone' > ?", [start], [2, 3], 'time-not-compared'],
])('%s finds its rows, and warns at most once', (condition, parameters, ids, warning) => {
  using view = openThree()
  for (let call = 0; call < 2; call++)
    expect(view.cells(`select id from trips where ${condition} order by id`, ...parameters)).toEqual(ids)
  expect(view.warnings).toEqual(warning === undefined ? [] : [warning])
})

test.each<[string, SqlParameter[]]>([
  ['time < unixepoch(?) + 3600', [new Date(start)]],
  ["time > strftime('%s', 'now')", []],
  ["date(time, 'unixepoch') = date()", []],
  ["out > date('now') - 7", []],
  [`out > ${start}`, []],
  ["value->>'at' < ?", [start + dayMs]],
  ["value->>'at' < unixepoch('2034-01-01') * 1000", []],
  ["time > date('now', '-1 week')", []],
  ["time > date('now', printf('+%d day', ?))", [-1]],
  ["time > date('now', ?)", ['-7 days ago']],
  ["time > date('now', '-' || seats || ' weeks')", []],
  ["time > date('yesterday')", []],
  ["value->>'at' between ? and ?", [start, start + dayMs]],
  ["unixepoch() < value->>'mixed'", []],
  ["value->>'at' > 2033", []],
  ["out > '15/01/2033'", []],
  ['out >= 2033-01-06', []],
  ["value->>'at' < ?", ['01/01/2034']],
  ["value->>'mixed' > ?", [new Date(start).toUTCString()]],
  ["time < '2099'", []],
  ['time < ?', [Math.ceil(Date.now() / 1000)]],
  ['out >= date(?)', ['15/01/2025']],
  ['out >= date(?)', [start]],
  ['out >= date(? / 1000)', [start]],
  ["out >= date(coalesce(?, 'now'))", ['yesterday']],
  ['out >= (select date(day) from (select ? day))', ['yesterday']],
  ["out >= date('now', '-' || ? || ' days')", [-7]],
  ["out >= date(? || '-01')", ['2033/03']],
  ["strftime('%Y', out, 'start of week') = '2033'", []],
])('%s cannot be right, and is refused', (condition, parameters) => {
  using view = openThree()
  expect(() => view.cells(`select id from trips where ${condition}`, ...parameters)).toThrow(TypeError)
})

test('results keep their spelling, their names and their row, and a text column keeps the order of text', () => {
  using view = openThree()
  const last = spell.postgres(start + 18 * hourMs)
  expect(view.cells(`select "max(value->>'mixed')", id from (select max(value->>'mixed'), id from trips)`)).toEqual([
    last,
    3,
  ])
  expect(view.cells('select id from trips order by label')).toEqual([3, 1, 2])
  expect(view.cells("select distinct value->>'mixed' from (select * from trips order by id desc limit 3)")[0]).toBe(
    last,
  )
  expect(view.cells('select count(*) from (select label from trips union select ?)', '2033-03-09T06:00Z')).toEqual([4])
})

test('a column keeps its collation when a writer puts times into it', () => {
  using view = openTrips(
    {},
    `create table titles (title collate nocase);
    insert into titles values ('B'), ('a'), ('b'), ('2033-03-09T01:00Z'), ('2033-03-09T02:00+09')`,
  )
  expect(view.cells('select count(*) from titles group by title order by title')).toEqual([1, 1, 1, 2])
})

test('a field is sorted by time although its expression fails on a row that the query leaves out', () => {
  using view = openTrips()
  for (const [i, body] of [{ at: spell.iso(start + 1) }, { at: spell.tokyo(start) }].entries())
    view.put(`t${i}`, { body: JSON.stringify(body) })
  view.put('broken', { body: '{' })
  expect(view.cells("select id from trips where id < 3 order by value->>'body'->>'at'")).toEqual([2, 1])
})

test('an answer depends only on the present rows, also after many writes and after a new load', () => {
  using view = openTrips()
  const found = () =>
    view.cells("select name from trips where value->>'at' < '2033-03-09 12:00' order by value->>'at' limit 2")
  view.put('local', { at: spell.tokyo(start + dayMs) })
  expect(found()).toEqual([])
  view.put('a', { at: spell.go(start + 500) })
  view.remove('local')
  expect(found()).toEqual(['a'])
  for (let i = 0; i < 10_100; i++) view.put('a', { at: spell.go(start + 500) })
  view.put('b', { at: spell.go(start) })
  expect(found()).toEqual(['b', 'a'])
  view.reset()
  expect(found()).toEqual([])
  view.put('c', { at: spell.iso(start) })
  expect(found()).toEqual(['c'])
})

test('a query works again after it has failed', () => {
  using view = openTrips()
  expect(() => view.database.select(checkQuery('select json(?)', ['{']), () => undefined)).toThrow('malformed')
  expect(view.cells('select json(?)', '{}')).toEqual(['{}'])
})

test('a recursive table that only a limit ends is not computed in advance', () => {
  using view = openThree()
  // The malformed JSON stands for a table without an end.
  const text = `with recursive slots(t, n) as (select datetime(?), 0
      union all select datetime(t, '+6 hours'), iif(n > 9, json('{' || n), n + 1) from slots)
    select t from slots where not exists (select 1 from trips where value->>'mixed' = t) limit 1`
  expect(view.cells(text, new Date(start + 6 * hourMs))).toEqual(['2033-03-10 00:00:00'])
  const first = `select (${text.replace('from slots)', 'from slots where n >= 0)').replace(' limit 1', '')})`
  expect(view.cells(first, new Date(start + 6 * hourMs))).toEqual(['2033-03-10 00:00:00'])
})

test('a record of another type causes a warning, and no refusal', () => {
  using view = openTrips()
  view.put('a', { ends: 0 })
  view.put('odd', { ends: '2020-01-01', closed: 1.7e9 })
  for (const condition of ["value->>'ends' < unixepoch()", "value->>'closed' is null or value->>'closed' > date()"])
    expect(view.cells(`select name from trips where ${condition}`)).toEqual(['a'])
  expect(view.warnings).toEqual(['time-not-compared', 'time-not-compared'])
})

test('a page continues after a text that only begins as a time does', () => {
  using view = openTrips()
  for (const at of ['2033-03-09 09:00', '2033-03-09 notes', '2033-03-10', 'soon']) view.put(at, { at })
  const text = "select value->>'at' at from trips where at > ? order by 1"
  const all = view.cells(text, '')
  for (const [i, cursor] of all.entries()) expect(view.cells(text, cursor)).toEqual(all.slice(i + 1))
})

test('a visitor may repeat the running query, and no query reports a write', () => {
  using view = openThree()
  const [text, cells] = ["select id from trips order by value->>'mixed'", new Array<SqlValue>()]
  view.database.select(checkQuery(text, [], view.columns), (row) => cells.push(...row, view.cells(text).length))
  expect(cells).toEqual([1, 3, 2, 3, 3, 3])
  const prepare = vi.spyOn(view.database, 'prepare')
  view.cells("select _written('trips', null, 'x')")
  prepare.mockClear()
  view.cells(text)
  expect(prepare).not.toHaveBeenCalled()
})

/** A view of 100 trips, which counts how often SQLite calls a conversion. */
function openCounting(schema = '', spelling = mixed) {
  let calls = 0
  const spy = vi.spyOn(DatabaseSync.prototype, 'function')
  const view = openTrips({ out: 'date' }, schema)
  const [name, options, convert] = spy.mock.calls.find(([each]) => each === '_converted') as unknown as [
    string,
    object,
    (a: unknown, b: unknown) => null,
  ]
  ;(spy.mock.contexts[0] as DatabaseSync).function(name, options, (a, b) => (calls++, convert(a, b)))
  spy.mockRestore()
  for (let i = 0, ms = start; i < 100; i++, ms += dayMs)
    view.put(
      `t${i}`,
      {
        out: new Date(ms),
        at: spelling(ms, i),
        till: spelling(ms + 30 * hourMs, i + 1),
        next: `t${i + 1}`,
        user: `u${i % 50}`,
      },
      ms,
    )
  const conversionsOf = (text: string, ...parameters: SqlParameter[]): number => {
    expect(view.cells(text, ...parameters)).not.toEqual([])
    calls = 0
    view.cells(text, ...parameters)
    return calls
  }
  return { ...view, conversionsOf }
}

const days = "with recursive days(day) as (select ? union all select date(day, '+1 day') from days limit 100)"

test.each([
  `${days} select * from days left join (select strftime('%F', out) day, count(*) from trips group by 1) using (day)`,
  `${days} select * from days left join trips on value->>'at' = day`,
  `${days} select * from days left join trips on date(value->>'at') = day`,
  `${days} select * from days left join (select date(value->>'at') d from trips) on d = day`,
  `${days} select * from days left join trips on value->>'at' >= day and value->>'at' < date(day, '+1 day')`,
  `${days} select * from trips left join days on value->>'at' between day and datetime(day, '+1 hour')`,
  `${days} select * from days join trips on time >= day and time < date(day, '+1 day')`,
  `${days} select (select count(*) from trips where value->>'at' < day) from days`,
  `${days} select sum(value->>'at' < day) from days, trips`,
  `${days} select day from days left join trips on value->>'till' > datetime('2033-04-01T00:00Z') and out < day`,
  "select * from trips a join trips b on a.value->>'at' < coalesce(b.value->>'till', ?) and b.value->>'at' < a.value->>'till'",
  "select a.rowid from trips a, trips b where max(a.value->>'at', b.value->>'at', ?) < min(a.value->>'till', b.value->>'till')",
  "select a.value->>'at' x from trips a, trips b where x < b.value->>'till' and x > ?",
])('%s converts each row, and not each pair', (text) => {
  for (const schema of ['', byAt]) {
    for (const spelling of [mixed, spell.python]) {
      using view = openCounting(schema, spelling)
      expect(view.conversionsOf(text, spell.iso(start)), `${schema} ${spelling.name}`).toBeLessThan(1000)
    }
  }
})

test.each([
  "select name from trips where value->>'at' = ?",
  "select name, value->>'at' at from trips where at > ? order by at limit 3",
  "select name from (select * from trips union all select * from trips) where value->>'at' = ?",
  "select max(value->>'at') from trips where value->>'at' < ?",
  "select b.name from trips a join trips b on b.name = a.value->>'next' where a.value->>'at' = ? and b.value->>'at' < a.value->>'till'",
])('an index serves %s, whatever the spellings', (text) => {
  for (const spelling of [spell.day, spell.tokyo, mixed]) {
    using view = openCounting(byAt, (ms, i) => spelling(ms % dayMs === 0 ? ms : ms + dayMs, i))
    const time = new Date(start + 50 * dayMs)
    expect(view.conversionsOf(text, time)).toBeLessThan(10)
    const plan = view.cells(`explain query plan ${text}`, time).join()
    expect(plan).toMatch(/SEARCH.*by_at/)
    expect(plan).not.toMatch(/SCAN|TEMP B-TREE/)
  }
})

test('a join from one row converts only that row, and finds its partners in the index', () => {
  using view = openCounting(byAt)
  const text = "select b.name from trips a join trips b on b.value->>'at' > a.value->>'till' where a.name = ?"
  expect(view.conversionsOf(text, 't90')).toBeLessThan(10)
})

const byUser = "create index by_user on trips (value->>'user')"
const sameUser = "trips a join trips b on b.value->>'user' = a.value->>'user' and b.value->>'till' > a.value->>'till'"

test.each<[string, string, SqlParameter[]]>([
  [byUser, `select b.name from ${sameUser} where a.id = ?`, [5]],
  [byUser, `select b.name from ${sameUser} where a.value->>'user' in (?, 'u6')`, ['u5']],
  [byUser, `select b.name from ${sameUser} order by a.id limit 2`, []],
  [byAt, "select b.name from trips b join trips a on b.value->>'at' > a.value->>'at' where a.id = ?", [95]],
  [byAt, "select distinct value->>'at' from trips order by 1 desc limit 3", []],
  [byAt, "select distinct value->>'at' at from trips where at > ? order by at limit 3", [new Date(start)]],
  [byAt, "select distinct value->>'at' from trips limit 3", []],
  [
    `${byAt.slice(0, -1)}, name)`,
    "select name from trips where (value->>'at', name) > (?, '') order by value->>'at', name limit 3",
    [new Date(start + 90 * dayMs)],
  ],
  [byUser, `select b.name from ${sameUser.replace(' = ', ' is ')} limit 2`, []],
  [
    '',
    "select b.name from trips a join trips b on b.id > a.id and b.id < a.id + 3 and b.value->>'at' > a.value->>'at' limit 2",
    [],
  ],
  [
    '',
    "select b.name from trips a join trips b on b.id in (a.id + 1, a.id + 2) and b.value->>'at' > a.value->>'at' limit 2",
    [],
  ],
  [byAt, "select date(max(value->>'at')), name from trips", []],
  [byAt, "select min(value->>'at') from trips union all select max(value->>'at') from trips", []],
  [byAt, "select name from trips indexed by by_at where value->>'at' = ?", [new Date(start)]],
  [
    `${byAt}; create view v as select name, value->>'at' at from trips`,
    'select * from v where at > ? order by at limit 3',
    [new Date(start)],
  ],
  [
    `${byAt} where value->>'at' is not null`,
    "select name from trips indexed by by_at where value->>'at' = ?",
    [new Date(start)],
  ],
  [
    `${byAt} where id > 0 and value->>'at' notnull`,
    "select name from trips where id > 0 and value->>'at' not null order by value->>'at' limit 3",
    [],
  ],
  [
    "create index by_day on trips (date(value->>'at'))",
    "select name from trips where date(value->>'at') = ?",
    ['2033-03-11'],
  ],
])('with %s, %s reads only a few rows of mixed spellings', (schema, text, parameters) => {
  using view = openCounting(schema)
  expect(view.conversionsOf(text, ...parameters)).toBeLessThan(20)
  expect(view.cells(`explain query plan ${text}`, ...parameters).join()).not.toMatch(/MATERIALIZE|TEMP B-TREE/)
})

test('a join keeps the index of its plain key, although it compares mixed spellings too', () => {
  using view = openCounting(byUser)
  const text = `select count(*) from ${sameUser}`
  expect(view.cells(text)).toEqual([50])
  expect(view.cells(`explain query plan ${text}`).join()).toMatch(/SEARCH . USING INDEX by_user/)
})

test('indexed by is not refused if the condition of the index compares times', () => {
  const condition = "value->>'at' > '2033-03-10T12:00Z'"
  using view = openCounting(`${byAt} where ${condition}`)
  expect(view.cells(`select count(*) from trips indexed by by_at where ${condition}`)).toEqual([98])
})

test('a deleted record leaves no conversion and no warning behind', () => {
  using view = openCounting(byUser)
  const text = "select a.value->>'user' from trips a join trips b on b.value->>'user' = a.value->>'user' order by 1"
  for (const [i, user] of [spell.iso(start), spell.tokyo(start), 7].entries()) view.put(`odd${i}`, { user })
  expect(view.cells(text)).toHaveLength(205)
  expect(view.warnings.splice(0)).toEqual(['time-not-compared'])
  for (const i of [0, 1, 2]) view.remove(`odd${i}`)
  expect(view.conversionsOf(`${text} desc`)).toBe(0)
  expect(view.warnings).toEqual([])
})

test('min(distinct) gives the least time although a value repeats', () => {
  using view = openTrips({}, `${byAt}; ${byUser}`)
  const times = [spell.iso(start + dayMs), spell.tokyo(start), spell.iso(start + dayMs)]
  for (const [i, at] of times.entries()) view.put(`t${i}`, { at, user: 1 })
  expect(view.cells("select min(distinct value->>'at') from trips where value->>'user' = 1")).toEqual([times[1]])
})

test('a calendar that uses a Date as text is refused with advice that works', () => {
  using view = openTrips()
  const months = `${days} select substr(day, 1, 7) from days limit 1`
  expect(() => view.cells(months, new Date(start))).toThrow('write date(?) or datetime(?)')
  for (const time of ['date(?)', 'datetime(?)'])
    expect(view.cells(months.replace('?', time), new Date(start))).toEqual(['2033-03'])
})

test('distinct does not wait for the end of a table that only a limit ends', () => {
  using view = openCounting(byAt)
  // The malformed JSON stands for a table without an end.
  const endless = `with recursive days(day, n) as (select ?, 0
    union all select datetime(day, '+1 day'), iif(n > 9, json('{' || n), n + 1) from days)`
  for (const rows of ['day from days', "value->>'at' from days cross join trips on date(value->>'at') = date(day)"])
    expect(view.cells(`${endless} select distinct ${rows} limit 3`, '2033-03-09')).toHaveLength(3)
})

test('records that break a scan cause a warning, and no refusal', () => {
  using view = openTrips()
  for (const [i, body] of ['{', '{"at":1800000000}', `{"at":"${spell.iso(start)}"}`].entries())
    view.put(`t${i}`, { body })
  const text = "select name from trips where json_valid(value->>'body') and value->>'body'->>'at' > ?"
  expect(view.cells(text, new Date(0))).toEqual(['t2'])
  expect(view.warnings).toEqual(['time-not-compared'])
})

test('a rare spelling comes and goes without a scan, and a common one stays until its last row is deleted', () => {
  using view = openTrips()
  const text = "select name from trips order by value->>'at' limit 1"
  for (let i = 0; i < 100; i++) view.put(`t${i}`, { at: spell.tokyo(start + i) })
  view.put('utc', { at: spell.iso(start + hourMs) })
  view.cells(text)
  const prepare = vi.spyOn(view.database, 'prepare')
  for (const at of [7, '15/01/2027', 7, null]) {
    view.put('odd', { at })
    view.cells(text)
  }
  const reads = prepare.mock.calls.flat().filter((sql) => sql.includes(' as row'))
  expect(reads.map((sql) => sql.includes('(values ('))).toEqual([true, true, true, true])
  view.remove('odd')
  for (let i = 99; i > 0; i--) {
    view.remove(`t${i}`)
    expect(view.cells(text)).toEqual(['t0'])
  }
})

test('an index gets a further twin when a further field of its expression needs a conversion', () => {
  const length = "unixepoch(value->>'till') - unixepoch(value->>'at')"
  using view = openTrips({}, `create index by_length on trips (${length})`)
  const text = `select name from trips where ${length} = 3600`
  for (const [i, till] of [spell.iso, spell.postgres].entries()) {
    view.put(`t${i}`, { at: spell.postgres(start), till: till(start + hourMs) })
    expect(view.cells(text)).toHaveLength(i + 1)
    expect(view.cells(`explain query plan ${text}`).join()).toMatch(/SEARCH.*by_length/)
  }
})

test('a join that no subquery can serve reads each time once', () => {
  using view = openCounting()
  const reads = vi.spyOn(Date.prototype, 'setUTCFullYear')
  onTestFinished(() => reads.mockRestore())
  const text = `with recursive days(day) as (select datetime(?) union all select datetime(day, '+1 day') from days)
    select name from days join trips on value->>'at' >= day and value->>'at' < datetime(day, '+1 day') limit 50`
  expect(view.cells(text, new Date(start))).toEqual(Array.from({ length: 50 }, (_, i) => `t${i}`))
  // Each reading of a time calls this method once.
  expect(reads.mock.calls.length).toBeGreaterThan(100)
  expect(reads.mock.calls.length).toBeLessThan(1000)
})

test.each([
  (inner: string) => `select distinct at from (${inner})`,
  (inner: string) => `select nullif(at, '2033-01-01') at from (${inner} union select value->>'mixed' from trips)`,
])('a query with 28 levels is planned without rendering each level twice: %#', (enclose) => {
  using view = openThree()
  const text = Array.from({ length: 28 }).reduce(enclose, "select value->>'mixed' at from trips")
  expect(view.cells(text)).toHaveLength(3)
})

test('the twin of an index serves a later program, and keeps no erased time', () => {
  const folder = mkdtempSync(join(tmpdir(), 'view-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const times = Array.from({ length: 300 }, (_, i) => start + 1 + i * hourMs)
  const text = "select name from trips order by value->>'at'"
  // Only the twin has the times in this spelling.
  const inFile = (): number[] => {
    const bytes = readdirSync(folder)
      .map((name) => readFileSync(join(folder, name), 'latin1'))
      .join()
    return times.filter((ms) => bytes.includes(spell.iso(ms)))
  }
  {
    using view = openTrips({}, byAt, join(folder, 'a.db'))
    for (const [i, ms] of times.entries()) view.put(`${ms}`, { at: mixed(ms, 1 + (i % 2)) })
    view.cells(text)
  }
  expect(inFile()).toEqual(times)
  using view = openTrips({}, byAt, join(folder, 'a.db'))
  const kept = times.filter((_, i) => i % 3 === 0)
  for (const ms of times) if (!kept.includes(ms)) view.remove(`${ms}`)
  view.store.change((state) => (state.hasRemains = true))
  view.store.removeRemains()
  expect(inFile()).toEqual(kept)
  expect(view.cells(text)).toEqual(kept.map(String))
  expect(view.cells(`explain query plan ${text}`).join()).toContain('_times')
})
