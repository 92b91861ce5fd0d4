import type { Value } from '@cipherlog/verify'
import type { OpenedRecord } from '@cipherlog/verify/export/verify-export'
import { parse } from 'csv-parse/sync'
import { expect, test } from 'vitest'
import { chartOf } from './event-chart.ts'
import { EventTable } from './event-table.ts'

const all = { search: '', tags: [] }
const plain: OpenedRecord = {
  position: 'log#1.0',
  logTime: 0,
  client: new Uint8Array(16),
  namespace: 'events',
  op: 'append',
  value: null,
}

function tableOf(records: readonly Partial<OpenedRecord>[]): EventTable {
  const table = new EventTable()
  for (const record of records) expect(table.add({ ...plain, ...record })).toBe(true)
  return table
}
const rowsOf = async (table: EventTable) =>
  parse<Record<string, string>>(await table.csv(all).text(), { columns: true, bom: true })

test.each<[Value, string]>([
  [null, 'null'],
  [2n ** 63n, '9223372036854775808'],
  [new Date(0), '1970-01-01T00:00:00.000Z'],
  [Uint8Array.of(1, 255), "h'01ff'"],
  [new Uint8Array(5000), '<5,000 bytes>'],
  ['a\r\n\u001b\u2066b\rc', 'a\n\\u{1b}\\u{2066}b\\u{d}c'],
  ['\nadmin\n', String.raw`\u{a}admin\u{a}`],
  ['1\n2\n3\n4\n5', '1\n2\n3\n4…'],
  ['ad\u200dmin\u200c\ufe0f 😀\u200d😀', String.raw`ad\u{200d}min\u{200c}\u{fe0f} 😀\u{200d}😀`],
  ['رو\u200cز', String.raw`رو\u{200c}ز`],
  ...['👩🏽\u200d💻 ❤\ufe0f', 'می\u200cخواهم', 'क्\u200dष'].map((text): [Value, string] => [text, text]),
  [`x${'😀'.repeat(100)}`, `x${'😀'.repeat(59)}…`],
  [JSON.parse(`${'['.repeat(64)}${']'.repeat(64)}`) as Value, `${'['.repeat(64)}${']'.repeat(56)}…`],
])('value %# is shown as a short text that hides nothing', (value, text) => {
  expect(tableOf([{ value }]).page(all, 0, true).rows[0]!.cells).toEqual([text])
})

test('a search finds text beyond the end of a cell, in either Unicode form and any case', () => {
  const table = tableOf([{ value: { a: { b: `${'x'.repeat(9000)} Zoe\u0308` } } }, { value: 'Zoa xx' }])
  expect(table.page({ ...all, search: ' ZO\u00cb  xx' }, 0, true).rows.map(({ id }) => id)).toEqual([0])
})

test.each<[string, Value]>([
  ['zoe', { actor: { name: 'Zoë' } }],
  ['lodz', 'Łódź'],
  ['other', 'another'],
  ['admin2', 'ad\u200bmin2'],
  ['WEISS', 'Frau Weiß'],
  ['groß', 'GROẞ'],
  ['izmir', 'İzmir'],
  ['YILMAZ', 'Yılmaz'],
  ['ΚΩΣ', 'ΚΩΣΤΑΣ'],
  [String.raw`CORP\ada`, { actor: { login: String.raw`corp\ada` } }],
  [String.raw`corp\\ada`, { actor: { login: String.raw`corp\ada` } }],
  ['role="admin"', { changes: ['role="admin"'] }],
])('a search for %s finds %j', (search, value) => {
  const table = tableOf([{ value: { other: [{ other: 'corp ada' }, 'role=admin'] } }, { value }])
  expect(table.page({ ...all, search }, 0, true).rows.map(({ id }) => id)).toEqual([1])
})

test('nested fields become columns, constant ones are skipped, and the user can choose', () => {
  const table = tableOf(
    [0, 1].map((i) => ({
      value: {
        region: 'eu',
        id: i,
        actor: { email: i, id: i, name: i },
        context: { ip: i },
        success: i === 0,
        targets: [{ id: i }],
      },
    })),
  )
  const { columns, choices } = table.page(all, 0, true)
  expect(columns).toEqual(['actor.name', 'context.ip', 'success', 'targets[0].id', 'actor.email'])
  expect(choices.at(-1)).toMatchObject({ name: 'region', isConstant: true })
  expect(table.page(all, 0, true, [choices.at(-1)!.id]).rows[0]!.cells).toEqual(['eu'])
})

test('long binary values of one size are constant only if they are equal', () => {
  const bytesOf = (byte: number) => new Uint8Array(100).fill(byte)
  const table = tableOf([0, 1].map((i) => ({ value: { own: bytesOf(i), same: bytesOf(7) } })))
  expect(table.page(all, 0, true).choices).toMatchObject([
    { name: 'own', isConstant: false },
    { name: 'same', isConstant: true },
  ])
})

test('a name with a dot cannot hide a nested field, and deep or long paths stay whole', () => {
  const deep = JSON.parse(`${'{"d":'.repeat(60)}1${'}'.repeat(60)}`) as Value
  const value = { a: { b: 1 }, 'a.b': 2, d: deep, ['x'.repeat(121)]: { y: 1, z: 2 } }
  const names = tableOf([{ value }])
    .details(0)
    .fields.map(([name]) => name)
  expect(names).toEqual(['a.b', '"a.b"', 'd.d.d.d.d.d', 'x'.repeat(121)])
})

test('thousands of field names make a bounded page, and a CSV file that loses none of them', async () => {
  const wide = Object.fromEntries(Array.from({ length: 5000 }, (_, i) => [`wide ${i}`, i]))
  const table = tableOf([
    { value: wide },
    ...Array.from({ length: 300 }, (_, i) => ({ value: { kind: 'own', [`f${i}`]: i } })),
  ])
  const { columns, rows } = table.page(all, 0, false)
  expect([columns.length, columns[0], rows.length, rows[0]!.otherFields]).toEqual([5, 'kind', 50, 4996])
  expect(table.details(0).fieldsLeftOut).toBe(4800)
  const saved = await rowsOf(table)
  expect(Object.keys(saved[0]!)).toHaveLength(3 + 256)
  expect(JSON.parse(saved[0]!['cipherlog.value']!)).toEqual(wide)
  expect([saved[255]!['f254'], saved[256]!['cipherlog.value']]).toEqual(['254', '{"kind":"own","f255":255}'])
})

test('a field name can be no formula, no inherited property, and not the log time', async () => {
  const table = tableOf([{ value: { '=A1': 1, constructor: 2 } }, { value: { 'cipherlog.time': 'never' } }])
  expect(table.page(all, 0, true).rows[0]!.cells).toEqual(['never', '', ''])
  expect(await rowsOf(table)).toMatchObject([{ '\t=A1': '1' }, { 'cipherlog.time': '1970-01-01T00:00:00.000Z' }])
})

test('a rare tag can be chosen, and is not confused with tags that look the same', () => {
  const table = tableOf(Array.from({ length: 300 }, (_, i) => ({ tags: { actor: `${'x'.repeat(80)}${i}` } })))
  const { rows, menus } = table.page(all, 0, true)
  const chosen = table.page({ ...all, tags: [rows[0]!.tags[0]!.id] }, 0, true)
  expect([menus[0]!.length, chosen.menus[0]!.length, chosen.rows.map(({ id }) => id)]).toEqual([200, 201, [299]])
})

test('the events of a whole namespace are sorted by time, and name their partitions', () => {
  const table = tableOf([30, 10, 20, 40].map((logTime) => ({ logTime, partition: `tenant-${logTime}` })))
  const { rows } = table.page({ search: 'tenant', tags: [], since: 20, until: 40 }, 0, false)
  expect(rows.map(({ cells }) => cells[0])).toEqual(['tenant-20', 'tenant-30'])
})

test('many empty parts count against the limit of memory', () => {
  const table = new EventTable({ eventsMax: 9, bytesMax: 20_000 })
  expect(table.add({ ...plain, value: 'x'.repeat(3000) })).toBe(true)
  expect(table.add({ ...plain, value: Array.from({ length: 1000 }, () => ({})) })).toBe(false)
})

test('the bars of a month are days of UTC, and no range has more than 92 bars', () => {
  const { from, counts } = chartOf(
    ['2026-11-01T23:59Z', '2026-11-02T00:00Z', '2026-11-02T09:00Z', '2026-11-30T01:00Z'].map(Date.parse),
  )!
  expect([from, counts.length, counts.slice(0, 3)]).toEqual([Date.parse('2026-11-01'), 30, [1, 2, 0]])
  for (const last of [999, 91_999, 92_000, 8e15]) expect(chartOf([999, last])!.counts.length).toBeLessThanOrEqual(92)
})
