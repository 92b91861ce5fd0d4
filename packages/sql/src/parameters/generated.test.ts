/** Generated queries run on a view, and on plain SQLite with the same rows, in which every time is a number of milliseconds. */
import { DatabaseSync } from 'node:sqlite'
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { SqlParameter, SqlValue } from '../types.ts'
import { dayMs, hourMs, openTrips, spell } from './view.fixture.ts'

const times = [-dayMs, -2 * hourMs, 0, 500, 550, hourMs, 7 * hourMs, dayMs].map((ms) => Date.UTC(2033, 2, 9) + ms)
const zoned = ['iso', 'go', 'python', 'tokyo', 'postgres'] as const
const floor = (ms: number, unit: number): number => Math.floor(ms / unit) * unit

type Spellings = readonly (keyof typeof spell)[]
/** The spellings of the undeclared fields `paid` and `seen`. */
const tables: [Spellings, Spellings][] = [
  [zoned, zoned],
  [['tokyo'], ['postgres']],
  [['postgres'], ['go']],
  [['iso'], ['python']],
  [['seconds'], ['day']],
  [['go'], ['iso', 'seconds', 'day', 'python']],
]

const schema = `create index by_out on trips (out);
  create index by_paid on trips (value->>'paid' desc, id);
  create index by_day on trips (date(value->>'paid')) where value->>'paid' is not null;
  create index by_seen on trips (json_extract(value, '$.seen'), out) where json_extract(value, '$.seen') notnull;
  create view legs (id, back, out, time, value) as select id, out, back, time, value from trips;
  create view late as select id, out, back, time, value from trips where value->>'paid' >= value->>'seen' or time < out;
  create view early as select * from legs order by value->>'paid', id limit 5;
  create view sorted as select value->>'seen' at, id from trips order by 1, 2;
  create table copies (id, at, primary key (at, id)) without rowid;
  create trigger a after insert on trips begin insert into copies values (new.id, new.value->>'paid'); end;
  create trigger r after delete on trips begin delete from copies where id = old.id; end`

/**
 * Q is a query, S its source, C a condition, P a time from a parameter or a literal (#), T a stored time, and X either. A and B are
 * a T of the tables a and b, J joins those, and K compares them. Simple rules come first.
 */
const grammar: Readonly<Record<string, readonly string[]>> = {
  Q: [
    ...new Array<string>(6).fill('select id from S where C order by id'),
    ...new Array<string>(4).fill('select a.id, b.id from S a J S b on K order by 1, 2'),
    'select id from (select id, P as at from S where at O T) order by id',
    'select id from (select *, P as at from S) where at O T order by id',
    'with asked(at) as (values (?), (#)) select id from S join asked on T O at order by id',
    'with recursive r(n, a, b) as (select 0, null, ? union all select n + 1, b, a from r where n < 2) select id from r, S where a O T order by id',
    'select id from S group by id having max(T) O P order by id',
    'select count(*) filter (where C) from S',
    'select id from S order by X desc, id',
    'select id from (select id, iif(id > 3, T, P) at from S order by at, id limit 3) order by id',
    'select rank() over (order by X), count(*) over (partition by T), max(T) over (order by id) from S order by id',
    'select count(*) from (select T from S union select ?)',
    'select count(distinct X), min(X), max(X) from S',
    'select max(T) from S where C',
    'select date(min(T)), count(*) from S where C union all select max(T), 0 from S',
    'select distinct T at from S where C order by at desc limit 3',
    'select count(*) from (select distinct T, T from S)',
    'select distinct T from S where C window w as () order by 1',
    'select max(distinct T) from S where C',
    'select id from trips indexed by by_paid where C order by id',
    'select T, count(*) from S group by 1 order by 1',
    'select distinct X at, id % 2 from S order by at desc, 2',
    'select * from (select X at, id from S) order by 1, id limit 3',
    'select X at from S U select distinct T from S where C U select T from S order by at limit 5',
    "select value->>'seen', id % 2 from S U select T, 1 from S order by value ->> 'seen', 2",
    'select id from S where T = (select max(iif(id > 3, T, P)) from S) order by id',
    'select id, out from S J (select ? as out) using (out) order by 1, 2',
    'select * from (select id i, T at from S) natural J (select id j, T at from S) J copies using (at) order by i, j, id',
    'select * from (select id, T at from S) a J (select T till, id from S) on at O till order by 1, 4',
    'select a.id, b.id from S a left join S b on a.id < b.id - 4 where K order by 1, 2',
    'select a.id, b.id from S a J S b on K where A O ? and b.id > 2 order by 1, 2',
    'select a.id, b.id, A at from S a, S b where at O B order by 1, 2',
    'select (select count(*) from S b where K) from S a order by id',
    'select (select B from S b where K order by 1 limit 1) from S a order by id',
    "select a.id, j.value from S a, json_each(a.value, '$.stops') j where j.value O A order by 2, 1",
    'with trips as (select 1) select id from late, trips where C order by id',
    'select a.rowid, copies.id from trips a join copies on main.copies.at O A order by 1, 2',
    "with recursive days(day) as (select ? Z select datetime(day, '+24 hours') from days where day < ?) select day, count(id) from days left join S on T >= day and T < datetime(day, '+24 hours') group by day order by 1",
    "with recursive days(day) as (select ? Z select date(day, '+24 hours') from days where day < ?) select day, n from days left join (select date(T) day, count(*) n from S group by 1) using (day) order by day",
  ],
  S: [
    ...['trips', 'legs', 'trips', 'late', 'early'],
    '(select id, time as out, out as time, back, value from trips)',
    '(select * from trips where C)',
    '(select id, out, back, time, max(value) value from trips group by id)',
    '(select * from legs where id < 4 union all select * from late where id > 3)',
  ],
  C: [
    ...['T O P', 'P O T', 'X O X', '? between T and T', 'X between X and X', 'T not between P and P'],
    ...['T in (P, P)', '? in (T, T)', 'X in (select T from legs where id > 2)', 'T in (values (?), (?))'],
    ...['(T, id) O (P, 3)', '(T, 1) O (select ?, 1)', '(T, id) in sorted'],
    ...['case T when P then 1 else 0 end', 'not C', '(C or C)', 'exists (select 1 where C)'],
  ],
  K: [
    'A O B',
    'B O A',
    'a.out = b.out and K',
    'a.id = 2 and K',
    'A between B and B',
    'max(A, B) O min(A, B)',
    'K and B O ?',
    '(K or K)',
    'coalesce(B, ?) O A',
  ],
  P: [
    ...['?', '#', '(?)', '(select ?)', 'coalesce(back, ?)', 'case when C then P else X end', 'max(T, P)', 'min(P, P)'],
    ...['nullif(P, T)', '+?', "datetime(P, '-1 hours')", 'date(?)'],
  ],
  T: [
    ...["@value->>'paid'", '@out', '@"back"', '@time', "@value->>'paid'", "json_extract(@value, '$.seen')"],
    ...['(select min(back) from legs)', 'ifnull(@back, T)', "datetime(T, '+1 hours')", "strftime('%!', T)", 'D'],
  ],
  X: ['T', 'P'],
  O: ['=', '<', '<=', '>', '>=', '<>', 'is', 'is not'],
  J: ['join', 'left join', 'full join', 'right join'],
  U: ['union', 'union all', 'intersect', 'except'],
  Z: ['union', 'union all'],
}

async function open(paid: Spellings, seen: Spellings) {
  const choices = (
    await fc.sample(fc.iterator(fc.noBias(fc.nat()), { minLength: Infinity }), {
      seed: seed + paid.join().length,
      numRuns: 1,
    })
  )[0]!
  const pick = <T>(all: readonly T[]): T => all[(choices.next().value as number) % all.length]!
  const [view, plain] = [openTrips({ out: 'date', back: 'date' }, schema), new DatabaseSync(':memory:')]
  const move =
    (unit: number) =>
    (ms: unknown, hours: unknown = '0') =>
      ms === null ? null : floor(Number(ms) + parseInt(String(hours)) * hourMs, unit)
  plain.function('date', { varargs: true, deterministic: true }, move(dayMs))
  plain.function('datetime', { varargs: true }, move(1000))
  plain.function('strftime', (_format, ms) => ms)
  plain.exec(`create table trips (id integer primary key, out, back, time, value); ${schema}`)
  let count = 0
  const add = (): void => {
    const [out, back, time] = [pick(times), pick([null, null, ...times]), pick(times)]
    const texts = [paid, seen, paid, seen].map((names) => spell[pick(names)](pick(times)))
    const fieldsOf = <T>([paid, seen, ...stops]: T[]) => ({ paid: paid!, seen: seen!, stops })
    view.put(`t${++count}`, { out: spell.tokyo(out), back: back && new Date(back), ...fieldsOf(texts) }, time)
    plain
      .prepare('insert into trips values (null, ?, ?, ?, ?)')
      .run(out, back, time, JSON.stringify(fieldsOf(texts.map(msOf))))
  }
  // Beside stored offsets, a computed day without a parameter is a local day, which has a test of its own.
  const hasOffsets = paid.includes('tokyo') || paid.includes('postgres')
  const rules: typeof grammar = { ...grammar, D: [hasOffsets ? '@out' : 'date(T)'] }
  const expand = (text: string, depth = 0): string =>
    text.replaceAll(/[A-Z]/g, (name) =>
      name === 'A' || name === 'B'
        ? expand('T', depth).replaceAll('@', `${name.toLowerCase()}.`)
        : expand(pick(rules[name]!.slice(0, depth > 4 ? 2 : undefined)), depth + 1),
    )
  return {
    view,
    pick,
    add,
    draw: (text: string): string => expand(text).replaceAll('@', '').replaceAll('%!', '%Y-%m-%dT%H:%M:%fZ'),
    judge: (text: string, ...values: number[]): unknown => {
      const statement = plain.prepare(text)
      statement.setReturnArrays(true)
      return statement.all(...values)
    },
    [Symbol.dispose]: () => [view.database, plain].forEach((each) => each.close()),
  }
}

/** It uses JavaScript's own parser, and not the one under test. */
const msOf = (cell: SqlValue): SqlValue =>
  typeof cell === 'string'
    ? Date.parse(
        cell
          .replace(' ', 'T')
          .replace(/(?<=T.*)-08$/, '-08:00')
          .replace(/T[\d:.]+$/, '$&Z'),
      )
    : cell

test.each(tables)(
  'with fields in %j and %j, each query gives the rows of plain SQLite on numbers',
  async (paid, seen) => {
    using tables = await open(paid, seen)
    const { view, pick, add, draw, judge } = tables
    for (let i = 0; i < 7; i++) add()
    const someTime = (): number => pick(times) + pick([0, 0, 0, 1, -1])
    for (let run = 0; run < byForm(40, 300); run++) {
      const drawn = draw('Q').replaceAll('#', () => `#${someTime()}`)
      const text = drawn.replaceAll(/#(\d+)/g, (_, ms) => `'${spell[pick(zoned)](Number(ms))}'`)
      // The second call may get the plan of the first.
      for (let call = 0; call < 2; call++) {
        const asked = (text.match(/\?/g) ?? []).map(someTime)
        const parameters = asked.map((ms): SqlParameter => {
          const name = pick([...zoned, undefined] as const)
          return name === undefined ? new Date(ms) : name === 'go' && ms % dayMs === 0 ? spell.day(ms) : spell[name](ms)
        })
        const about = `seed ${seed}: ${text} ${JSON.stringify(parameters)}`
        let rows: unknown
        expect(() => (rows = view.rows(text, ...parameters).map((row) => row.map(msOf))), about).not.toThrow()
        expect(rows, about).toEqual(judge(drawn.replaceAll(/#(\d+)/g, '($1.0)'), ...asked))
        expect(view.warnings.splice(0), about).toSatisfy((codes: string[]) =>
          codes.every((code) => code === 'time-without-zone'),
        )
      }
    }
  },
)

test.each(tables)(
  'with fields in %j and %j, pages have each row once and in order, as the table grows',
  async (paid, seen) => {
    using tables = await open(paid, seen)
    const { view, add, draw, judge } = tables
    const after = '(at, id) > (?, ?)'
    const queries = [1, 2, 3].flatMap(() => [
      draw(`select T at, id from trips where ${after} order by at, id`),
      draw(`select * from (select T at, id from late) where ${after} order by 1, 2`),
      draw(
        `select T at, id from trips where ${after} Z select T at, -id from legs where (at, -id) > (?, ?) order by 1, 2`,
      ),
    ])
    queries.push(`select * from sorted where ${after}`, `select at, id from copies where ${after} order by at, id`)
    for (const further of [0, 1, 1, 18]) {
      for (let i = 0; i < further; i++) add()
      for (const text of queries) {
        const repeated = <T>(cursor: readonly T[]): T[] =>
          text.includes('union') ? [...cursor, ...cursor] : [...cursor]
        const rows: SqlValue[][] = []
        for (let cursor: readonly SqlParameter[] = [new Date(1), 0]; rows.length < 100;) {
          const page = view.rows(`${text} limit 3`, ...repeated(cursor))
          if (page.length === 0) break
          rows.push(...page.map((row) => row.map(msOf)))
          const [at, id] = page.at(-1)!
          // One part of a compound can have numbers, and the other texts.
          cursor = [typeof at === 'number' ? new Date(at) : at!, id!]
        }
        expect(rows, `seed ${seed}: ${text}`).toEqual(judge(text, ...repeated([1, 0])))
      }
    }
  },
)
