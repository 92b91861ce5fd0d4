import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { systemClock, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { privateMode } from '@cipherlog/testkit/skipping'
import type { Value } from '@cipherlog/value/content'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Column } from './columns.ts'
import { Database } from './database.ts'
import { checkQuery, objectsOf, splitStatements } from './query.ts'
import type { SqlParameter, SqlValue } from './types.ts'
import { Store } from './store.ts'

let folder: string
const opened: Database[] = []
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'view-'))))
afterEach(() => {
  for (const database of opened.splice(0)) database.close()
  rmSync(folder, { recursive: true })
})

const notes = [{ namespace: 'notes', isLog: false, columns: [] }]
const client = new Uint8Array(16)
const coded = (code: string) => expect.objectContaining({ code }) as Error
const words = 'create virtual table words using fts5(text);'
const adding =
  'create trigger a after insert on notes begin insert into words (rowid, text) values (new.id, new.value); end;'
const removing = 'create trigger r after delete on notes begin delete from words where rowid = old.id; end;'

function open(file?: string, schema = '', columns: readonly Column[] = []) {
  const layouts = notes.map((each) => ({ ...each, columns }))
  const database = new Database(file && join(folder, file))
  opened.push(database)
  const store = new Store(database, systemClock)
  if (store.state.basis === undefined) store.reset(layouts, schema, 'basis')
  else store.resume(layouts)
  const put = (name: string, value: Value, expires?: number) =>
    store.tables
      .get('notes')!
      .put({ key: name, record: { name, value, position: 'log#1.0', client }, time: 1, expires })
  const select = (text: string, ...parameters: SqlParameter[]) => {
    const rows: (readonly SqlValue[])[] = []
    return { columns: database.select(checkQuery(text, parameters), (row) => rows.push(row)), rows }
  }
  return { store, put, select }
}

test.each([
  'delete from notes',
  'with a as (select 1) delete from notes returning *',
  '/* select */ pragma query_only = off',
  'explain pragma query_only = off',
  "-- select\nattach 'FOLDER/other.db' as other",
  "vacuum into 'FOLDER/copy.db'",
  "select load_extension('FOLDER/none')",
  'select 1; delete from notes',
  'select 1\0 where false',
  'select * from pragma_query_only(0)',
  'begin',
  'select ?',
  'select :name',
  '',
])('the query %j is refused, and changes nothing', (text) => {
  const { store, put, select } = open()
  store.change(() => put('a', 1))
  expect(() => select(text.replace('FOLDER', folder))).toThrow(coded('ERR_SQL'))
  expect(select('select count(*), query_only from notes, pragma_query_only').rows).toEqual([[1, 1]])
  expect(readdirSync(folder)).toEqual([])
})

test('a query may begin with a byte order mark', () => {
  expect(open().select('\ufeff/* saved by an editor */ select 1').rows).toEqual([[1]])
})

test('a query learns no address of native code', () => {
  expect(open().select('select fts3_tokenizer(?)', 'simple').rows).toEqual([[null]])
})

test('parameters equal the fields that were written with the same values', () => {
  const { store, put, select } = open()
  const [name, fields] = [`'); drop table notes; --`, [2n ** 63n - 1n, 7, 0.5, true, 'søren "x"', null]]
  store.change(() => put(name, [...fields, Buffer.of(171), NaN, new Date(5)]))
  for (const [i, field] of [...fields, 'ab', null, new Date(5).toISOString()].entries())
    expect(select('select name from notes where value->>? is ?; -- ?', i, field).rows).toEqual([[name]])
  expect(select("select value->>0, value->>1, ? || ';?' from notes", 5).rows).toEqual([[fields[0], 7, '5;?']])
  expect(() => select('select ?', undefined as never)).toThrow(TypeError)
  expect(() => select('select ?', 2n ** 63n)).toThrow(RangeError)
  expect(() => select('select ? - 1', new Date(5) as never)).toThrow('getTime()')
  expect(JSON.stringify(objectsOf(select('select 1 __proto__, 2 b')))).toBe('[{"__proto__":1,"b":2}]')
  expect(() => objectsOf(select('select 1 a, 2 a'))).toThrow('two columns called a')
})

test('rows that are added together equal those that are added singly', () => {
  const rows = Array.from({ length: 150 }, (_, i) => ({
    key: Uint8Array.of(i),
    record: {
      name: `n${i}`,
      value: [i, { big: BigInt(i) }][i % 2],
      position: `log#${i}.0`,
      subjectId: `s${i % 3}`,
      client,
    },
    time: i,
    expires: i % 5 === 0 ? i : undefined,
  }))
  const [together, singly] = [open(), open()]
  together.store.change(() => together.store.tables.get('notes')!.addAll(rows))
  singly.store.change(() => rows.forEach((row) => singly.store.tables.get('notes')!.put(row)))
  const all = 'select * from notes join "_keys notes" using (id)'
  expect(together.select(all).rows).toHaveLength(150)
  expect(together.select(all)).toEqual(singly.select(all))
})

test('statements end only at semicolons outside of texts and comments', () => {
  expect(splitStatements("select ';';; -- a;\n")).toEqual({ statements: ["select ';'"], rest: '' })
  expect(splitStatements('/* a;\n')).toEqual({ statements: [], rest: '/* a;\n' })
})

test('a later program removes expired values from all pages and indexes of the file', () => {
  const { store, put } = open('a.db', `create index i on notes (value); ${words} ${adding} ${removing}`)
  const texts = Array.from({ length: 3000 }, (_, i) => `q${toHex(sha256(utf8(String(i)))).slice(0, 20)}q`)
  const expiryOf = (text: string) => parseInt(text.slice(5, 7), 16)
  store.change(() => texts.forEach((text, i) => put(text, `${text} ${'.'.repeat(i % 200)}`, expiryOf(text))))
  store.expire(128)
  opened.pop()!.close()
  const later = open('a.db')
  later.store.removeRemains()
  const bytes = readdirSync(folder).map((name) => readFileSync(join(folder, name), 'latin1'))
  // A text index stores a word without the prefix that it shares with the word before.
  const ends = new Set(bytes.join().match(/[0-9a-f]{12}q/g))
  const kept = texts.filter((text) => expiryOf(text) > 128)
  expect(texts.filter((text) => ends.has(text.slice(-13)))).toEqual(kept)
  expect(later.select('select count(*) from words(?)', kept[0]!).rows).toEqual([[1]])
})

test('both forms of a removed text leave the file', () => {
  const { store, put } = open('a.db', '', [{ name: 'text', type: 'text', path: [], isSearched: true }])
  const formsInFile = (): string[] => {
    const bytes = Buffer.concat(readdirSync(folder).map((name) => readFileSync(join(folder, name))))
    return ['ußpilz', 'usspilz', 'ærnø', 'aerno'].filter((form) => bytes.includes(form))
  }
  store.change(() => (put('a', 'Fußpilz'), put('b', 'Tjærnø')))
  expect(formsInFile()).toHaveLength(4)
  store.change((state) => (store.tables.get('notes')!.remove('a'), (state.hasRemains = true)))
  store.removeRemains()
  expect(formsInFile()).toEqual(['ærnø', 'aerno'])
})

const textIndexes = [
  ['fts3(text)', 'fts4aux(words)'],
  ['fts4(text)', 'fts4aux(words)'],
  ['/* a comment */ fts5(text)', 'fts5vocab(words, instance)'],
  ['fts5(text, prefix = 6)', 'fts5vocab(words, row)'],
  ["fts5(text, content = '', contentless_delete = 1)", 'fts5vocab(words, row)'],
]

test.each([
  ...textIndexes.map((each) => [undefined, ...each]),
  ...textIndexes.slice(0, -1).map((each) => ['a.db', ...each]),
])('no table of the view %s with %s shows a removed word, before or after a rewrite', (file, index, vocabulary) => {
  const schema = `create virtual table words using ${index}; create virtual table terms using ${vocabulary}; ${adding} ${removing}
    create view hidden as select * from ${index!.includes('fts5') ? 'words_data' : 'words_segdir'}`
  const { store, put, select } = open(file, schema, [{ name: 'text', type: 'text', path: [], isSearched: true }])
  store.change(() => (put('a', 'measles', 5), put('b', 'whooping'), put('c', 'fracture')))
  const everything = (): string =>
    select("select name from sqlite_schema where type in ('table', 'view')")
      .rows.map(([name]) => {
        try {
          return select(`select * from "${name as string}"`)
            .rows.flat()
            .map((cell) => (cell instanceof Uint8Array ? Buffer.from(cell) : cell))
            .join()
        } catch (error) {
          expect([index, (error as Error).message]).toEqual([
            expect.stringContaining('contentless'),
            expect.stringContaining('can have erased words'),
          ])
          return ''
        }
      })
      .join()
  expect(everything()).toMatch(/measles.*whooping/s)
  store.expire(5)
  store.change((state) => (store.tables.get('notes')!.remove('b'), (state.hasRemains = true)))
  expect(everything()).not.toMatch(/easle|hoopi/)
  store.removeRemains()
  expect(everything()).not.toMatch(/easle|hoopi/)
  expect(select("select count(*) from words where words match 'fracture'").rows).toEqual([[1]])
})

test.each([undefined, 'a.db'])('the view %s keeps no removed coordinates in an R-tree', (file) => {
  const schema = `create virtual table places using rtree_i32(id, low, high, +label);
    create trigger a after insert on notes begin insert into places values (new.id, new.value, new.value, new.name); end;
    create trigger r after delete on notes begin delete from places where id = old.id; end`
  const { store, put, select } = open(file, schema)
  const coordinate = (text: string) => Buffer.from(text).readInt32BE()
  store.change(() => (put('a', coordinate('Kept')), put('b', coordinate('Gone'), 5)))
  store.expire(5)
  store.removeRemains()
  expect(readdirSync(folder).filter((name) => readFileSync(join(folder, name)).includes('Gone'))).toEqual([])
  store.change(() => put('c', coordinate('Late'), 6))
  store.expire(6)
  const found = 'select instr(data, ?) > 0, instr(data, ?), instr(data, ?) from places_node'
  expect(select(found, ...['Kept', 'Gone', 'Late'].map((text) => utf8(text))).rows).toEqual([[1, 0, 0]])
  expect(select('select id, label from places where low > 0').rows).toEqual([[1, 'a']])
})

test('a rewrite keeps the rows of an index of polygons', () => {
  const schema = `create virtual table areas using geopoly(label); insert into areas (rowid, _shape, label)
    values (7, '[[0,0],[2,0],[0,2],[0,0]]', 'park')`
  const found = 'select rowid, label from areas where geopoly_contains_point(_shape, 0.5, 0.5)'
  expect(open('a.db', schema).select(found).rows).toEqual([[7, 'park']])
})

test("a rewrite keeps the row numbers of an application's table", () => {
  const { store, put, select } = open('a.db', `create table words (text); ${adding} ${removing}`)
  store.change(() => [1, 2, 3, 4].forEach((n) => put(`n${n}`, n, n % 2 === 1 ? 5 : undefined)))
  store.expire(5)
  store.removeRemains()
  expect(select('select name, text from notes join words on words.rowid = id').rows).toEqual([
    ['n2', '2'],
    ['n4', '4'],
  ])
})

test('only a subject that the file has held leaves traces, also if its value was replaced', () => {
  const { store, put } = open('a.db')
  const table = store.tables.get('notes')!
  const record = { name: 'a', value: 1, position: 'log#1.0', client, subjectId: 'held' }
  store.change(() => {
    table.put({ key: 'a', record, time: 1, expires: undefined })
    put('a', 2)
    expect(['stranger', 'held'].map((subject) => table.removeSubject(subject, ['log']))).toEqual([false, true])
  })
})

test('the rewrite for expired values waits for its interval, and that for an erasure does not', () => {
  let now = 0
  const database = new Database(join(folder, 'a.db'))
  opened.push(database)
  const store = new Store(database, { ...systemClock, monotonic: () => now })
  store.reset(notes, '', 'basis')
  const isLeftAfter = (ms: number, mark: 'hasExpired' | 'hasRemains') => {
    store.change((state) => (state[mark] = true))
    now += ms
    store.removeRemainsIfDue(60_000)
    return store.state[mark]
  }
  expect([isLeftAfter(59_999, 'hasExpired'), isLeftAfter(1, 'hasExpired'), isLeftAfter(1, 'hasRemains')]).toEqual([
    true,
    false,
    false,
  ])
})

test('a schema that would keep erased values is refused', () => {
  expect(() => open(undefined, words + adding)).toThrow('after delete')
  expect(() => open(undefined, words + adding, [{ name: 'a', type: 'text', path: [], isSearched: true }])).toThrow(
    'after delete',
  )
  expect(() => open('a.db', "create virtual table w using fts5(text, content='')")).toThrow('option content')
})

test('a crash within a change leaves the earlier rows with their cursor', () => {
  const { store, put } = open('a.db')
  store.change((state) => (put('a', 1), (state.cursor = 'first')))
  store.change((state) => {
    // It exceeds the cache, so SQLite writes it before the commit.
    put('b', 'x'.repeat(4e6))
    state.cursor = 'second'
    for (const end of ['.db', '.db-wal']) copyFileSync(join(folder, `a${end}`), join(folder, `b${end}`))
  })
  const left = open('b.db')
  expect([left.store.state.cursor, left.select('select name from notes').rows]).toEqual(['first', [['a']]])
})

test('a view takes only a file that is new or its own, and keeps others out', () => {
  const other = new DatabaseSync(join(folder, 'other.db'))
  other.exec('create table notes (a)')
  other.close()
  writeFileSync(join(folder, 'short.txt'), 'x')
  writeFileSync(join(folder, 'long.txt'), 'x'.repeat(5000))
  for (const name of readdirSync(folder)) {
    const before = readFileSync(join(folder, name))
    expect(() => open(name)).toThrow(coded('ERR_FILE'))
    expect(readFileSync(join(folder, name))).toEqual(before)
  }
  expect(() => open('no/folder.db')).toThrow(coded('ERR_FILE'))
  open('a.db')
  expect(() => open('a.db')).toThrow(coded('ERR_LOCKED'))
  for (const name of ['a.db', 'a.db-wal']) expect(statSync(join(folder, name)).mode & 0o777).toBe(privateMode)
})

test.each(['json_each', 'pragma_table_list', 'pragma_table_info', 'pragma_table_xinfo', 'pragma_database_list'])(
  'a namespace called %s does not hide that function from the view',
  (namespace) => {
    const database = new Database(join(folder, 'view.db'))
    opened.push(database)
    const schema = `${words} create virtual table places using rtree(id, low, high);`
    new Store(database, systemClock).reset([...notes, { namespace, isLog: false, columns: [] }], schema, 'basis')
    database.rewrite()
    const rows: (readonly SqlValue[])[] = []
    const query = checkQuery(`select count(*) from ${namespace} where name = ?`, ['2026-01-01'])
    database.select(query, (row) => rows.push(row))
    expect(rows).toEqual([[0]])
  },
)
