import { DatabaseSync } from 'node:sqlite'
import type { SqlOptions } from '@cipherlog/client'
import { systemClock, toHex, utf8 } from '@cipherlog/core'
import { byForm } from '@cipherlog/testkit/long-form'
import type { Value } from '@cipherlog/value/content'
import { FieldFinder } from '@cipherlog/value/fields/field-finder'
import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { cellOf } from './column-types.ts'
import { cellsOf, declaredColumns } from './columns.ts'
import { Database } from './database.ts'
import { checkQuery, realParameter, searchQueryOf } from './query.ts'
import type { ColumnType, SqlParameter, SqlValue } from './types.ts'
import { Store } from './store.ts'
import { furtherForm } from './words.ts'

function open(
  records: readonly Value[],
  options: Pick<SqlOptions, 'columns' | 'search' | 'schema'>,
  cutsText = false,
  misfits?: 'kept' | 'skipped',
) {
  const database = Object.assign(new Database(undefined, () => undefined), cutsText && { cutsText })
  onTestFinished(() => database.close())
  const store = new Store(database, systemClock)
  const columns = declaredColumns(['cars'], options)
  const layouts = [{ namespace: 'cars', isLog: false, columns: columns.get('cars')!, misfits }]
  store.reset(layouts, options.schema ?? '', 'basis')
  const table = store.tables.get('cars')!
  const rows = records.map((value, i) => ({
    key: `c${i}`,
    record: { name: `c${i}`, value, position: `log#${i}.0`, client: new Uint8Array(16) },
    time: 1,
    expires: undefined,
  }))
  store.change(() => table.addAll(rows))
  store.indexNames(layouts)
  const select = (text: string, ...parameters: SqlParameter[]) => {
    const found: (readonly SqlValue[])[] = []
    database.select(checkQuery(text, parameters, columns), (row) => found.push(row))
    return found
  }
  const search = (words: string) => {
    const [text, parameters] = searchQueryOf('cars', words)
    return select(text, ...parameters).map(([, name]) => name)
  }
  return { database, columns, store, table, select, search }
}

/** A cell of a plain table, and the forms in which writers store it. */
type Sample = readonly [cell: SqlValue, ...fields: Value[]]
const dayMs = 86_400_000
const samples: Readonly<Record<ColumnType, fc.Arbitrary<Sample>>> = {
  integer: fc
    .oneof(fc.bigInt(-1200n, 1200n), fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n))
    .map((n) => [n, n, `${n}`, `${n}.00`, Number.isSafeInteger(Number(n)) ? Number(n) : n]),
  real: fc
    .oneof(
      fc.double({ noNaN: true }),
      fc.integer({ min: -9999, max: 9999 }).map((cents) => cents / 100),
    )
    .map((x) => (Number.isFinite(x) ? [x, x, String(x), x.toExponential().toUpperCase()] : [x, x])),
  text: fc.oneof(fc.string({ unit: 'grapheme' }), fc.nat(2000).map(String)).map((text) => [text, text]),
  boolean: fc.boolean().map((is) => [Number(is), is, String(is), String(is).toUpperCase(), String(Number(is))]),
  date: fc.tuple(fc.integer({ min: -400, max: 400 }), fc.oneof(fc.constant(0), fc.nat(dayMs - 1))).map(([day, ms]) => {
    const date = new Date(day * dayMs + ms)
    const inIndia = new Date(date.getTime() + 5.5 * 3_600_000).toISOString().replace('Z', '+05:30')
    const cell = date.toISOString().slice(0, ms === 0 ? 10 : undefined)
    return [cell, date, cell, date.toISOString(), inIndia.replace('T', ' ')]
  }),
  bytes: fc.uint8Array({ minLength: 1 }).map((bytes) => [bytes, bytes, toHex(bytes), toHex(bytes).toUpperCase()]),
}
const types = Object.keys(samples) as ColumnType[]

test('queries on declared columns equal those on a plain table with the same types', async () => {
  const fieldOf = (type: ColumnType) =>
    fc.oneof(
      {
        weight: 5,
        arbitrary: fc
          .tuple(samples[type], fc.nat())
          .map(([[cell, ...forms], i]) => ({ cell, field: forms[i % forms.length] })),
      },
      {
        weight: 1,
        arbitrary: fc
          .constantFrom(undefined, null, type === 'text' ? null : '')
          .map((field) => ({ cell: null, field })),
      },
    )
  const records = fc.array(fc.tuple(...types.map(fieldOf)), { minLength: 1, maxLength: 150, size: 'max' })
  const columns = { cars: Object.fromEntries(types.map((type) => [`a_${type}`, { type, field: ['in', type] }])) }
  const property = fc.property(records, fc.nat(), (all, pick) => {
    const valueOf = (fields: (typeof all)[number]) =>
      Object.fromEntries(fields.flatMap(({ field }, i) => (field === undefined ? [] : [[types[i]!, field]])))
    const { store, select } = open(
      all.map((fields) => ({ in: valueOf(fields) })),
      { columns },
    )
    expect(store.problems()).toEqual([])
    using plain = new DatabaseSync(':memory:')
    plain.exec(
      'create table cars (name text, a_integer integer, a_real real, a_text text, a_boolean integer, a_date text, a_bytes blob)',
    )
    const insert = plain.prepare('insert into cars values (?, ?, ?, ?, ?, ?, ?)')
    for (const [i, fields] of all.entries()) insert.run(`c${i}`, ...fields.map(({ cell }) => cell))
    for (const [i, type] of types.entries()) {
      const [column, { cell }] = [`a_${type}`, all[pick % all.length]![i]!]
      const queries: [string, ...SqlValue[]][] = [
        [`select name, typeof(${column}), quote(${column}) from cars order by ${column}, name`],
        [`select quote(min(${column})), quote(max(${column})), count(distinct ${column}) || '' from cars`],
        [`select name from cars where ${column} > 1000 or ${column} = '1' or ${column} = '1970-01-02' order by name`],
        [`select a.name, b.name other from cars a join cars b using (${column}) where a.name < 'c2' order by 1, 2`],
        ...['=', '<', '>='].map((is): [string, SqlValue] => [
          `select name from cars where ${column} ${is} ? order by name`,
          cell,
        ]),
      ]
      for (const [text, ...parameters] of queries) {
        const expected = plain
          .prepare(text)
          .all(...parameters)
          .map(Object.values)
        expect(select(text, ...parameters), text).toEqual(expected)
      }
    }
  })
  await fc.assert(property, { seed: 63, numRuns: byForm(8, 40) })
})

test.each<[ColumnType, Value[]]>([
  [
    'integer',
    [
      1.5,
      '1.000',
      '1,000',
      ' 7',
      '0x10',
      '1e-3',
      '1.23457E+11',
      '1e+17',
      2n ** 63n,
      '9223372036854775808',
      1e19,
      true,
      [7],
      NaN,
    ],
  ],
  ['real', ['1,5', '9007199254740993', 2n ** 53n + 1n, '1e999', '1e-999', 'NaN', '.', NaN, false, '$5']],
  ['boolean', ['yes', 2, 'tru', [true], {}]],
  ['date', ['2026-02-30', '01/02/2026', '2026-03-01T10:00', '2026-03-01T24:00Z', '2026-03-01T10:00+25:00', 1.7e12]],
  ['date', ['2026-03-01T10:00:00+01 BC', '2026-3-1', new Date(8e15), '9999-12-31T23:00-02:00']],
  ['text', [5, true, new Date(0), Uint8Array.of(1), ['a']]],
  ['bytes', ['abc', 'zz', [1], 12]],
])('a column of the type %s neither guesses nor rounds', (type, fields) => {
  expect(fields.filter((field) => cellOf(type, field) !== undefined)).toEqual([])
})

test('a record that does not fit has a problem that names it, until it is removed', () => {
  const records = Array.from({ length: 130 }, (_, km) => ({ km: km === 70 ? 'n/a' : km }))
  const { store, table, select } = open(records, { columns: { cars: { km: 'integer' } } })
  expect(select('select count(*), count(km) from cars')).toEqual([[130, 129]])
  const error = {
    code: 'ERR_SQL',
    details: { column: 'km' },
    message: expect.stringContaining('"c70" of cars') as string,
  }
  expect(store.problems()).toMatchObject([{ position: 'log#70.0', error }])
  store.change(() => table.remove('c70'))
  expect(store.problems()).toEqual([])
})

test('a record that breaks a trigger is named, also among many', () => {
  const schema = `create table parts (id integer primary key, part);
    create trigger a after insert on cars begin insert into parts values (new.id, json(new.value->>'parts')); end;
    create trigger r after delete on cars begin delete from parts where id = old.id; end`
  const records = Array.from({ length: 64 }, (_, i) => ({ parts: i === 40 ? '[wheel' : '[]' }))
  expect(() => open(records, { schema })).toThrow('"c40" of cars at log#40.0 breaks the schema: malformed JSON')
})

test('where the runtime cuts text at U+0000, a record with that character is a problem', () => {
  const { store } = open(['a\0b', 'a\\u0000b', { in: ['\\\0'] }], {}, true)
  expect(store.problems().map(({ position, error }) => `${position} ${error.code}`)).toEqual([
    'log#0.0 ERR_UNSUPPORTED_RUNTIME',
    'log#2.0 ERR_UNSUPPORTED_RUNTIME',
  ])
})

test.each<[Pick<SqlOptions, 'columns' | 'search'>, string]>([
  [
    { columns: { cars: { Time: 'date' } } },
    `built-in column time; rename it, as in my_Time: { type: 'date', field: "Time" }`,
  ],
  [{ search: { cars: ['name'] } }, 'built-in column name'],
  [{ columns: { cars: { km: 'real', KM: 'text' } } }, 'SQL ignores case'],
  [{ columns: { cars: { km: 'int' as never } } }, 'one of the types'],
  [{ columns: { cars: { km: { type: 'real', path: 'a' } as never } } }, 'no option path'],
  [{ columns: { cars: ['km'] as never } }, 'plain object'],
  [{ columns: { car: {} } }, 'no table car'],
  [{ columns: { cars: { km: 'real' } }, search: { cars: ['km'] } }, 'must be text'],
])('the declaration %j is refused', (options, says) => {
  expect(() => open([], options)).toThrow(says)
})

test('any name can be a column, and a field is never inherited', () => {
  const columns = { cars: { 'a"; --': 'text', constructor: 'text' as const, tags: 'text', rank: 'text' } } as const
  const { select } = open([{ 'a"; --': 'x', tags: 'y' }, 5], { columns, search: { cars: ['rank', 'a"; --'] } })
  expect(select('select "a""; --", constructor, tags from cars')).toEqual([
    ['x', null, 'y'],
    [null, null, null],
  ])
})

test('a field is found in another case and by a dotted path, unless one has exactly its name', () => {
  const find = (value: Value, ...path: string[]) => new FieldFinder(value).find(path)?.value
  expect([
    find({ Größe: 1 }, 'größe'),
    find({ Total: 1, total: 2 }, 'total'),
    find({ Total: 1, TOTAL: 2 }, 'total'),
  ]).toEqual([1, 2, undefined])
  expect([find({ due: { Day: 1 } }, 'due.day'), find({ 'a.b': 1, a: { b: 2 } }, 'a.b'), find({ a: 1 }, 'a.b')]).toEqual(
    [1, 1, undefined],
  )
})

test('a parameter that is compared with a column of dates can be a Date, or any spelling of one', () => {
  const [day, noon] = [new Date('2031-05-06'), new Date('2031-05-06T12:00Z')]
  const { select } = open([{ sold: day }, { sold: noon }], { columns: { cars: { sold: 'date' } } })
  const count = (condition: string, ...parameters: SqlParameter[]) =>
    select(`select count(*) from cars c where ${condition}`, ...parameters)[0]![0]
  expect(count("sold = '2031-05-06'")).toBe(1)
  expect(count('c."Sold" >= ?', day.toISOString())).toBe(2)
  expect(count('? < c.sold and name != ?', day, '2031-05-06T00:00:00.000Z')).toBe(1)
  expect(count('sold between ? and ?', day, '2031-05-06 14:00+02:00')).toBe(2)
  expect(count("sold not in ('x', ?, ?)", day, noon)).toBe(0)
  expect(count("sold is not null and value->>'sold' = ?", day.toISOString())).toBe(1)
  expect(count('sold > ? and ? > time', day, day)).toBe(1)
  for (const other of [noon.getTime(), '2031-05-06 13:00', '06/05/2031'])
    expect(() => count('sold < ?', other)).toThrow('compared with a column of dates')
  for (const condition of ['sold > ? - 1000', '1000 + ? < sold', 'time - c.sold < ?', '? < sold + 1'])
    expect(() => count(condition, day)).toThrow('meets a number')
  expect([count("sold >= ? || '-05'", 2031), count('sold is not ?', null)]).toEqual([2, 2])
  const seconds = 'select count(*) from (select unixepoch(sold) as sold from cars) where sold > ?'
  expect(select(seconds, day.getTime() / 1000)).toEqual([[1]])
})

test('a column has the type that it has in the tables of the query', () => {
  const schema = 'create view vans as select label as sold from cars'
  const { select } = open([{ sold: '2031-05-06', label: '2031-05-06' }], {
    columns: { cars: { sold: 'date', label: 'text' } },
    schema,
  })
  expect(select('select c.sold = ?, v.sold = ? from cars c, vans v', '2031-05-06T00:00Z', '2031-05-06T00:00Z')).toEqual(
    [[1, 0]],
  )
})

test('a parameter can spell bytes and booleans as a field can', () => {
  const { select } = open([{ vin: '0a0b', used: 'TRUE' }], { columns: { cars: { vin: 'bytes', used: 'boolean' } } })
  expect(select('select name from cars where vin = ? and used in (?)', '0a0b', 'TRUE')).toEqual([['c0']])
})

test.each([
  "value->>'vin' = ?",
  "? is cars.value ->> '$.vin'",
  "json_extract(value, '$.vin') in ('', ?)",
  "? = json_extract(value, '$.vin')",
  "value->>'vin' = lower(hex(?))",
  "value->>'seats' = length(?)",
  "value->>'make' = ? || ''",
  "value->>'seats' = 2 and x'5657' = ?",
])('bytes find their row in %s', (condition) => {
  const vin = utf8('VW')
  const { select } = open([{ vin, seats: 2, make: 'VW' }, { vin: Uint8Array.of(1) }], {})
  expect(select(`select name from cars where ${condition}`, vin)).toEqual([['c0']])
})

test('a long run of marks, which takes quadratic time to normalize, is never normalized', () => {
  const normalize = vi.spyOn(String.prototype, 'normalize')
  onTestFinished(() => normalize.mockRestore())
  const note = `a${'\u0301\xad'.repeat(2000)}${'\u0316'.repeat(2000)} van`
  const { select, search } = open([{ note }], { search: { cars: ['note'] } })
  expect(search(`${note.slice(0, 1000)} van`)).toHaveLength(1)
  expect(select('select nfc(note) = note from cars')).toEqual([[1]])
  expect(Math.max(...normalize.mock.contexts.map((text) => String(text).length))).toBeLessThan(100)
})

test('bytes, infinities and reals in a query give the right rows', () => {
  const vin = Uint8Array.of(0, 255)
  const { select } = open([{ vin, range: Infinity }, { range: -Infinity }, { range: NaN }], {
    columns: { cars: { vin: 'bytes' } },
  })
  expect(select("select value->>'range' from cars where vin = ?", vin)).toEqual([[Infinity]])
  expect(select("select value->>'range' from cars")).toEqual([[Infinity], [-Infinity], [null]])
  expect(select('select 5 / ?, 5 / ?', 2, realParameter(2))).toEqual([[2, 2.5]])
})

test('a name is found by an index, also from its decomposed form', () => {
  const { select } = open([1], {})
  expect(select('explain query plan select * from cars where name = nfc(?)', 'c0').join()).toContain('USING INDEX')
  expect(select('select nfc(?), nfc(null), nfc(7)', 'Zu\u0308rich')).toEqual([['Z\xfcrich', null, '7']])
})

const notes = [
  ["D'Arcy saw the SARS-CoV-2 test", 'ada@example.org'],
  ['Cre\u0300me near or not, and "quoted"', '東京都の車'],
  ['किताब', 'test test test'],
  ['कातिब ❤️love', 'Сове́т'],
]

test.each([
  ['d’arcy sars-cov-2', ['c0']],
  ['test ADA@example.org', ['c0']],
  ['test', ['c2', 'c0']],
  ['creme NEAR OR NOT AND', ['c1']],
  ['"quoted (cr\xe8me - c0:', []],
  ['"quoted (cr\xe8me - *', ['c1']],
  ['京都', ['c1']],
  ['किताब', ['c2']],
  ['love совет', ['c3']],
  ['tes*', []],
  [' ', []],
])('a search for %j takes the words as text', (words, names) => {
  const { search } = open(
    notes.map(([a, b]) => ({ a: a!, b: b! })),
    { search: { cars: ['a', 'b'] } },
  )
  expect(search(words)).toEqual(names)
})

test.each([
  ['late🥲again 90₿ Acme™', 'late again 90 acme 🥲'],
  ['サーバーOS2台', 'サーバー os2'],
  ['Işık Bodø Đắk Łódź Straße', 'IŞIK bodo dak lodz STRASSE'],
  ['４２ ｶﾞｽ ﬂat', '42 ガス flat'],
  ['학교에서 Οδός', '학교 ΟΔΟΣ'],
  ['a+b=$5 x_y', 'A b 5 x_y'],
  ['stop 🚗', '🚗'],
  ['stop 🇳🇴', 'stop 🇳🇴'],
])('only %j is found by %j', (note, words) => {
  expect(open([{ note }, { note: 'stop' }], { search: { cars: ['note'] } }).search(words)).toEqual(['c0'])
})

test.each([
  ['Refund for the [Engine]: -1,200.50 €', 'engine'],
  ['It’s a [Café], isn’t it?', 'cafe'],
  ['To [Hauptstraße] 5, [Berlin].', 'berlin hauptstraße'],
  ['Στην [Ελλάδα]!', 'Ελλάδα'],
  ['서울 [강남구]', '강남구'],
  ['[Thanks]👍 for [Acme]™ at [20]°C', 'thanks acme 20'],
  ['Paid in [₿]', '₿'],
])('the excerpt %j shows the record, for words() and for a direct query', (marked, words) => {
  const { select } = open([{ title: 'Søren', note: marked.replaceAll(/[[\]]/g, '') }], {
    search: { cars: ['title', 'note'] },
  })
  const excerpts = `select highlight("search cars", 1, '[', ']'), snippet("search cars", 1, '[', ']', '…', 20) from "search cars"`
  for (const match of [
    '(words(?))',
    '(?)',
    ' where c1 match words(?)',
    "('c1: ' || words(?))",
    "('c1: (' || ? || ')')",
  ])
    expect(select(excerpts + match, words), match).toEqual([[marked, marked]])
  expect(select(`${excerpts} where c0 match words(?)`, words)).toEqual([])
})

test.each([
  ['?', 'grosse strasse'],
  ['?', '{c0 f0}: strasse'],
  ['words(?)', 'Große ↔ - Straße'],
  ["words(trim(?)) || '*'", 'Große Straß'],
  ["'NEAR(' || words(?) || ')'", 'Große Straße'],
  ["'^' || WORDS(?)", 'Große'],
  ["concat(words(?), '*')", 'Straß'],
  ["printf('%s*', words(?))", 'Straß'],
  ["(select w from (select 1, trim(words(?)) w)) || '*'", 'Straß'],
  ["'{c0 f0}: ' || words(?)", 'Straße'],
  ["'c0: ' || words(?)", 'Straße'],
  ["'c0: (' || words(?) || ')'", 'grosse strasse'],
  ['?', '{C0}: strasse AND "c0" : gross*'],
])('the FTS5 query %s with %j finds both spellings', (match, words) => {
  const { select } = open([{ note: 'Große Straße' }, { note: 'Grosse Strasse' }, { note: 'Gasse' }], {
    search: { cars: ['note'] },
  })
  expect(select(`select rowid from "search cars"(${match})`, words)).toEqual([[1], [2]])
})

const openStreets = () =>
  open(
    [
      { a: 'Große Straße', b: 'Gasse' },
      { a: 'Grosse Strasse', b: 'Weg' },
      { a: 'Gasse', b: 'Straße 2033-03-09' },
    ],
    { search: { cars: ['a', 'b'] } },
  )

test.each([
  ['"search cars" where c0 match words(?)', 'strasse', [1, 2]],
  ['"search cars" where c0 match words(?) -- all\n order by 1', 'Straße', [1, 2]],
  ['"search cars" where (C1 MATCH?)and true;', 'strasse', [3]],
  ['"search cars" where "search cars".c0 match case when 1 and 1 then words(?) end limit 1', 'strasse', [1]],
  ["[search cars]('gasse') as s where s.c0 match words(?) || '*'", 'strass', [1]],
  ['cars where id in (select s.rowid from cars, main."search cars" s where s.c1 match words(?))', 'strasse', [3]],
  ['"search cars" where "search cars" match ?', 'c1: strasse', [3]],
  ['"search cars" where "search cars" = ?', '-c0: strasse', [3]],
  ['"search cars" where c0 match ?', 'c1: strasse', []],
  ['"search cars" where match(words(?), c0)', 'strasse', [1, 2]],
  ['(select rowid, c0 k from "search cars" where k match words(?))', 'strasse', [1, 2]],
  ['"search cars" where c1 match words(?)', '2033-03-09', [3]],
  ['"search cars" where c1 match words(?)', '', []],
  [`"search cars"('(weg OR gasse) NOT c0: ' || words(?) || '*')`, 'Straß', [3]],
])('from %j with %j, a column filter covers both forms of its column', (from, words, rows) => {
  expect(openStreets().select(`select rowid from ${from}`, words).flat()).toEqual(rows)
})

test('a text cannot escape the column of a match', () => {
  const { select } = openStreets()
  expect(() => select('select rowid from "search cars" where c0 match ?', 'a) OR (weg')).toThrow('syntax error')
})

test.each([
  ["words(?) || '*'", 'Straß', ['Große [Straße]', 'Grosse [Strasse]']],
  ["'c0: ' || words(?) || '*'", 'Große Straß', ['[Große] [Straße]', '[Grosse] [Strasse]']],
  ["'NEAR(' || words(?) || ', 2) NOT x'", 'Straße Große', ['[Große] [Straße]', '[Grosse] [Strasse]']],
  ["'^' || words(?)", 'Große', ['[Große] Straße', '[Grosse] Strasse']],
])('highlight() marks what %s finds for %j', (match, words, marked) => {
  const text = `select highlight("search cars", 0, '[', ']') from "search cars"(${match}) where rowid < 3`
  expect(openStreets().select(text, words).flat()).toEqual(marked)
})

test.each(["(words('Straß') || '*')", " where c0 match 'strasse'"])(
  'a view of the schema finds both forms with %s',
  (match) => {
    const schema = `create view streets as select rowid from "search cars"${match}`
    const { select } = open([{ note: 'Straße' }, { note: 'Strasse' }], { search: { cars: ['note'] }, schema })
    expect(select('select * from streets')).toEqual([[1], [2]])
  },
)

test('a result with a match keeps its name', () => {
  const { database, columns } = openStreets()
  const result = `(select count(*) from "search cars" where c0 match 'strasse')`
  expect(database.select(checkQuery(`select ${result}`, [], columns), () => undefined)).toEqual([result])
})

test.each(['engine', 'Café', 'Straße', 'Ελλάδα'])(
  'the weights of bm25() decide in which column %s counts more',
  (word) => {
    const { select } = open(
      [
        { a: word, b: 'x' },
        { a: 'x', b: word },
      ],
      { search: { cars: ['a', 'b'] } },
    )
    const orderBy = (weights: string) =>
      select(`select rowid from "search cars"(words(?)) order by bm25("search cars", ${weights})`, word).join()
    expect([orderBy('9, 1'), orderBy('1, 9')]).toEqual(['1,2', '2,1'])
  },
)

test('a text without a folded copy has the terms that the copy would have', () => {
  const texts = Array.from({ length: 0xd7ff }, (_, i) => `a${String.fromCharCode(i + 1)}b`).filter(
    (text, i) => (i < byForm(0x2400, Infinity) || text === 'a車b') && furtherForm(text) === null,
  )
  expect(texts).toEqual(expect.arrayContaining(['a’b', 'aÉb', 'aЯb', 'a車b']))
  // The arrow is no term, but makes the index store the copy.
  const { select } = open(
    texts.map((text) => ({ note: `${text} →` })),
    {
      search: { cars: ['note'] },
      schema: 'create virtual table terms using fts5vocab("search cars", instance)',
    },
  )
  const unpaired = 'select doc from terms group by doc, offset, term having count(*) != 2'
  expect(select(`select note from cars where id in (${unpaired})`)).toEqual([])
})

test('a search tells emoji and flags apart', () => {
  const emoji = ['🚗', '🚕', '🥲', '🇸🇪', '🇪🇸']
  const { search } = open(
    emoji.map((each) => ({ note: `stop${each}` })),
    { search: { cars: ['note'] } },
  )
  expect(emoji.map((each) => search(`stop ${each}`))).toEqual(emoji.map((_, i) => [`c${i}`]))
})

test('a search has limits, and words that differ only in case or punctuation count once', () => {
  expect(searchQueryOf('cars', 'van, VAN! (ván)')[1][0]).toBe('"van"')
  for (const [piece, most] of [
    ['x', 1024],
    ['x.', 64],
    ['車', 64],
  ] as const) {
    searchQueryOf('cars', piece.repeat(most))
    expect(() => searchQueryOf('cars', piece.repeat(most + 1))).toThrow(RangeError)
  }
})

test('the names of a record are read once, however many columns spell them differently', () => {
  const names = Array.from({ length: 50 }, (_, i) => i)
  const ownKeys = vi.fn(Reflect.ownKeys)
  const value = new Proxy(Object.fromEntries(names.map((i) => [`Part ${i}`, [`${i}e+05`]])), { ownKeys })
  const columns = names.map((i) => ({ name: '', type: 'integer', path: [`part_${i}.0`], isSearched: false }) as const)
  expect(cellsOf(columns, value as Value).cells).toEqual(names.map((i) => BigInt(i * 100_000)))
  expect(ownKeys).toHaveBeenCalledOnce()
})

test('a misfit that is kept has null only where it does not fit', () => {
  const columns = { cars: { km: 'integer', used: 'boolean', note: 'text' } } as const
  const { store, select } = open(
    [
      { km: 'far', used: 't', note: 5 },
      { km: '3.0000', note: 'a\0b' },
    ],
    { columns },
    true,
    'kept',
  )
  expect(select('select km, used, note from cars')).toEqual([
    [null, 1, null],
    [3, null, null],
  ])
  expect(store.problems().map(({ error }) => error.details['columns'] ?? error.code)).toEqual([
    ['km', 'note'],
    'ERR_UNSUPPORTED_RUNTIME',
  ])
})
