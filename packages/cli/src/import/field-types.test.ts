import { Readable } from 'node:stream'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseTimeZone, readDate, type DateRules } from './date-text.ts'
import { checkTypePlan } from './field-types.ts'
import { readNumber, type DecimalMark } from './number-text.ts'
import { plannedRecords, type ImportPlan } from './planned-records.ts'

async function imported(text: string, plan: ImportPlan) {
  const notes = new Set<string>()
  const groups = plannedRecords(Readable.from([Buffer.from(text)]), 'input', plan, (note) => notes.add(note))
  const values = []
  for await (const records of groups) values.push(...records.map(({ value }) => value))
  return { values, notes: [...notes] }
}

test.each<[string, number | bigint, DecimalMark?]>([
  ['12,50', 12.5],
  ['1,234.50', 1234.5],
  ['1.234.567', 1_234_567],
  ['1,234', 1234, 'point'],
  ['1,234', 1.234, 'comma'],
  ['0.125', 0.125],
  ['.5', 0.5],
  ['2.6749999999999998', 2.675],
  ['1.0000076293945312', 1 + 2 ** -17],
  ['3e+05', 300_000],
  ['-Inf', -Infinity],
  ['12,34,567', 1_234_567],
  ['CHF 1’234.05', 1234.05],
  ['\u22121\u202f234,5\u00a0€', -1234.5],
  ['($1,234.00)', -1234],
  ['$ (5)', -5],
  ['17-', -17],
  ['17,00-', -17],
  ['Fr. 12.\u2013', 12],
  ['1.234,- €', 1234],
  ['-80,--', -80],
  ['-0.00', 0],
  ['6.02E+23', 6.02e23],
  ['-2,025E+01', -20.25],
  ['9,007,199,254,740,993.00', 2n ** 53n + 1n],
])('readNumber() reads %s', (text, value, mark) => {
  expect(readNumber(text, mark)).toMatchObject({ value })
})

test.each<[string, string, DecimalMark?]>([
  ['1.234', 'may be 1.234 or 1234'],
  ['12,5', 'with a decimal point', 'point'],
  ['1,23,4', 'separators'],
  ['12 34', 'separators'],
  ['02.11.2026', 'separators'],
  ['12%', 'percentage'],
  ['1.23457E+11', 'spreadsheet'],
  ['18446744073709551617', 'more digits'],
  ['0.12345678901234567891', 'more digits'],
  ['1e999', 'more digits'],
  ...['N/A', '-', '0x10', 'NaN', '(-5)', '5 PCS', '$5 €'].map((text): [string, string] => [text, 'not a number']),
])('readNumber() refuses %s', (text, words, mark) => {
  expect(readNumber(text, mark)).toContain(words)
})

test('readNumber() reads the amounts of many locales under their decimal mark, and never another number without it', async () => {
  const locales = fc.constantFrom('en-US', 'en-IN', 'de-DE', 'de-CH', 'fr-FR', 'nl-NL', 'pt-BR', 'sv-SE', 'pl-PL')
  const styles = fc.constantFrom({}, { style: 'currency', currency: 'EUR', currencySign: 'accounting' } as const)
  const reads = (locale: string, style: Intl.NumberFormatOptions, thousandths: number): void => {
    const format = new Intl.NumberFormat(locale, { ...style, maximumFractionDigits: 3 })
    const [value, mark] = [thousandths / 1000, format.format(0.5).includes(',') ? 'comma' : 'point'] as const
    expect(readNumber(format.format(value), mark)).toMatchObject({ value })
    const unaided = readNumber(format.format(value))
    expect(typeof unaided === 'string' ? unaided.includes('--decimal-mark') : unaided.value === value).toBe(true)
  }
  await fc.assert(fc.property(locales, styles, fc.integer(), reads), { seed: 1, numRuns: 500 })
})

const berlin = { timeZone: 'Europe/Berlin' }

test.each<[string, string, DateRules?]>([
  ['2026-11-02', '2026-11-02', berlin],
  ['2026-11-02 08:00:00.123999999 +0100 CET m=+0.000012', '2026-11-02T07:00:00.123Z'],
  ['1890-01-01 00:53:28+00:53:28', '1890-01-01'],
  ['2026-11-02 08:00:00 UTC', '2026-11-02T08:00Z'],
  ['20261102', '2026-11-02'],
  ['0001-01-01', '0001-01-01'],
  ['13/1/2026', '2026-01-13'],
  ['03.03.2026', '2026-03-03'],
  ['01/02/2026', '2026-02-01', { dateOrder: 'dmy' }],
  ['1/2/2026 12:05 AM', '2026-01-02T00:05Z', { dateOrder: 'mdy', timeZone: 'UTC' }],
  ['Sept 2nd, 2026, 1:05\u202fPM', '2026-09-02T07:35Z', { timeZone: '+05:30' }],
  ['Mon, 02 Nov 2026 08:00:00 GMT', '2026-11-02T08:00Z', { dateOrder: 'mdy' }],
  ['2026-11-02 08:00:00.25-03', '2026-11-02T11:00:00.250Z', berlin],
  ['2026-03-29T03:00', '2026-03-29T01:00Z', berlin],
  ['2026-03-29T01:59', '2026-03-29T00:59Z', berlin],
])('readDate() reads %s', (text, iso, rules = {}) => {
  expect(readDate(text, rules)).toMatchObject({ value: new Date(iso) })
})

test.each<[string, string, DateRules?]>([
  ['01/02/2026', '--date-order'],
  ['13/01/2026', 'in the order mdy', { dateOrder: 'mdy' }],
  ['2026-02-29', 'does not exist'],
  ['2026-11-02 24:30Z', 'does not exist'],
  ['1/2/26', 'four digits'],
  ['46328', 'may count days'],
  ['2026-11-02 08:00', '--time-zone'],
  ['2026-11-02 08:00 CST', 'not a date', berlin],
  ['2026-03-29 02:30', 'does not exist in Europe/Berlin', berlin],
  ['2026-10-25 02:30', 'occurs twice', berlin],
])('readDate() refuses %s', (text, words, rules = {}) => {
  expect(readDate(text, rules)).toContain(words)
})

test('parseTimeZone() refuses unknown zones and abbreviations', () => {
  expect(['utc', '+0100'].map(parseTimeZone)).toEqual(['UTC', '+01:00'])
  for (const zone of ['Berlin', 'BST']) expect(() => parseTimeZone(zone)).toThrow('not a time zone')
})

test('named fields get their types, also inside others, and empty ones become null', async () => {
  const plan = { numberField: ['unit_price'], dateField: ['due'], nameField: 'id' }
  expect(await imported('id;Unit Price;due\n1;07,50 €;2026-11-02T08:00:00.0005Z\n2;;" "\n', plan)).toEqual({
    values: [
      { 'Unit Price': 7.5, due: new Date('2026-11-02T08:00Z') },
      { 'Unit Price': null, due: null },
    ],
    notes: [expect.stringContaining('leading zeros'), expect.stringContaining('milliseconds')],
  })
  expect(await imported('{"a":{"n":"5"}}\n{"a":{"n":1.234}}\n{"b":1}', { numberField: ['a.n', 'c'] })).toEqual({
    values: [{ a: { n: 5 } }, { a: { n: 1.234 } }, { b: 1 }],
    notes: [expect.stringContaining('No record has the field "c"')],
  })
})

test('a field that does not have its type, or changes its currency, is named with its line', async () => {
  const plan = { numberField: ['n'] }
  await expect(imported('id,n\na,$1\nb,2\nc,€3\n', plan)).rejects.toThrow('line 4, field "n": "€3" is in €')
  await expect(imported('{"n":[1]}', plan)).rejects.toThrow('line 1, field "n": the value is not a number')
  expect(() => checkTypePlan({ ...plan, dateField: ['N'] }, undefined)).toThrow('twice')
  expect(() => checkTypePlan(plan, 'n')).toThrow('not stored in the value')
})

test('a note names the fields whose numbers stay text, but no names, codes or dates', async () => {
  const table = 'id,price,stock,zip,day,n\n1,"1,234",5,01067,2026-11-02,1\n2,,n/a,10115,2026-11-03,2\n3,7,6,20095,,3\n'
  const { notes } = await imported(table, { nameField: 'id', numberField: ['n'] })
  expect(notes).toEqual([expect.stringMatching(/^The numbers in "price", "stock" stay text.*--number-field/)])
})

test.each(['files/', 'parts/ab/cd', 'uploads/ab', 'loose'])(
  'a record in the partition cipherlog/%s is refused, or left out on request',
  async (rest) => {
    const [lines, plan] = [`{"id":"a"}\n{"id":"0","cipherlog.partition":"cipherlog/${rest}"}`, { nameField: 'id' }]
    await expect(imported(lines, plan)).rejects.toThrow('line 2 is a record of a file')
    await expect(imported(lines, { ...plan, partition: `cipherlog/${rest}` })).rejects.toThrow('line 1 is a record')
    expect((await imported(lines, { ...plan, skipFiles: true })).values).toEqual([{}])
  },
)

test('the texts of --null become null, except for a quoted one in a field without a type', async () => {
  const plan = { null: ['NULL', '\\N'], numberField: ['n'] }
  expect((await imported('n,NULL\n\\N,NULL\n"NULL","NULL"\n', plan)).values).toEqual([
    { n: null, NULL: null },
    { n: null, NULL: 'NULL' },
  ])
  expect((await imported('{"n":["NULL","NULL"]}', { ...plan, format: 'jsonl', numberField: ['n.1'] })).values).toEqual([
    { n: ['NULL', null] },
  ])
  await expect(imported('id,n\nNULL,1\n', { ...plan, nameField: 'id' })).rejects.toThrow('no text or number')
})

test('a number in --null marks a missing value in any spelling, also in JSON', async () => {
  const plan = { null: ['-999', '000'], numberField: ['n'] }
  const expected = [null, null, null, 999, 0].map((n) => ({ n }))
  expect((await imported('n\n-999\n-999.0\n000\n999\n0\n', plan)).values).toEqual(expected)
  const json = ['-999', '-9.99e2', '"-999.00"', '999', '0'].map((n) => `{"n":${n}}`).join('\n')
  expect((await imported(json, { ...plan, format: 'jsonl' })).values).toEqual(expected)
  expect((await imported('{"at":0}', { null: ['0'], dateField: ['at'], format: 'jsonl' })).values).toEqual([
    { at: null },
  ])
})

test('an expiry is read as other times are', async () => {
  const expiring = (time: string) => imported(`id,cipherlog.expiresAt\na,${time}\n`, { nameField: 'id' })
  expect((await expiring('2040-02-03 10:00:00+02')).values).toHaveLength(1)
  await expect(expiring('2040-02-30T10:00:00Z')).rejects.toThrow('a time with its zone')
})
