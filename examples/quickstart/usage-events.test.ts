import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { hourOf, readUsageEvents, sumByAccountAndHour, type UsageEvent } from './usage-events.ts'
import { utcTime } from './utc-time.ts'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'usage-events-'))
})
afterAll(() => rm(folder, { recursive: true }))

const names = ['time', 'account', 'operation', 'units', 'amount_cents', 'latency_ms']
const rows = [
  ['2026-03-29T00:59:58Z', 'Käserei Huber', 'index', '7', '2450', '31'],
  ['2026-03-29T03:00:01+02:00', 'birch-and-co', 'scan', '1', '99', '1200'],
]
const events: UsageEvent[] = [
  { time: rows[0]![0]!, account: 'Käserei Huber', operation: 'index', units: 7, amountCents: 2450, latencyMs: 31 },
  { time: rows[1]![0]!, account: 'birch-and-co', operation: 'scan', units: 1, amountCents: 99, latencyMs: 1200 },
]
const table = (separator = ',', newline = '\n', lines = [names, ...rows]) =>
  lines.map((line) => line.join(separator) + newline).join('')
const quoted = (line: readonly string[]) => line.map((field) => `"${field}"`)
const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le')

async function read(content: string | Uint8Array): Promise<UsageEvent[]> {
  const file = join(folder, 'own.csv')
  await writeFile(file, content)
  return readUsageEvents(file)
}
/** What is said of a file, without its path. */
const problemOf = (content: string | Uint8Array): Promise<string> =>
  read(content).then(
    () => 'none',
    (error: Error) => error.message.replace(join(folder, 'own.csv'), 'own.csv'),
  )

describe('readUsageEvents() reads the same events', () => {
  test.each<[string, string | Uint8Array]>([
    ['plain', table()],
    ['without a last line feed', table().trimEnd()],
    // Reported elsewhere: the first column of a CSV file saved by Excel was unknown.
    // https://github.com/dotCMS/core/issues/36508 https://github.com/baserow/baserow/issues/483
    ['as "CSV UTF-8" of Excel', `\ufeff${table(',', '\r\n')}`],
    ['with semicolons', table(';', '\r\n')],
    ['as "Unicode text" of Excel: tabs, UTF-16', utf16(table('\t', '\r\n'))],
    ['with a line that tells the separator', `sep=;\r\n${table(';', '\r\n')}`],
    ['all in quotes', table(',', '\n', [names, ...rows].map(quoted))],
    ['with spaces behind the commas', table(', ')],
    [
      'with capitals and spaces in the header',
      table(',', '\n', [['TIME', ' Account', 'Operation ', 'Units', 'Amount Cents', 'Latency ms'], ...rows]),
    ],
    [
      'with columns in another order',
      table(
        ',',
        '\n',
        [names, ...rows].map((line) => line.toReversed()),
      ),
    ],
    [
      'with more columns',
      table(
        ',',
        '\n',
        [names, ...rows].map((line, i) => [`id${i}`, ...line, 'note']),
      ),
    ],
    ['with a comma at the end of each line', table(',', ',\n')],
    ['with empty rows of a spreadsheet', table().replaceAll('\n', '\n,,,,,\n   \n')],
    ['with whole numbers as pandas writes them beside gaps', table().replace(',2450,', ',2450.0,')],
    ['below a title', `Usage in March\n\n${table()}`],
  ])('%s', async (_form, content) => {
    expect(await read(content)).toEqual(events)
  })
})

test('a field in quotes may hold the separator, quotes and line feeds (RFC 4180), and lines are counted right', async () => {
  const account = '"Fir, ""Fir""\nand Sons"'
  const good = ['2026-03-29T00:59:58Z', account, 'scan', '1', '2', '3'].join(',')
  expect((await read(`${names.join()}\n${good}\n`))[0]!.account).toBe('Fir, "Fir"\nand Sons')
  const faulty = `${names.join()}\n${good}\n\n${good.replace(/3$/, 'slow')}\n`
  for (const text of [faulty, faulty.replaceAll('\n', '\r\n')]) {
    expect(await problemOf(text)).toMatch(/^own\.csv:5: latency_ms: "slow"/)
  }
})

test('account names that differ only in Unicode normalization or spaces are one account', async () => {
  const [first, ...others] = rows[0]!
  const lines = ['Käserei Huber'.normalize('NFC'), 'Käserei\u00a0Huber'.normalize('NFD')].map((account) => [
    first!,
    account,
    ...others.slice(1),
  ])
  expect(sumByAccountAndHour(await read(table(',', '\n', [names, ...lines])))).toEqual([
    { account: 'Käserei Huber', hour: '2026-03-29T00', cents: 4900n },
  ])
})

describe('readUsageEvents() says what is wrong, and where', () => {
  const withField = (column: number, value: string) => table(',', '\n', [names, rows[1]!, rows[0]!.with(column, value)])
  test.each<[string, string | Uint8Array, string | RegExp]>([
    // Reported elsewhere: events moved by hours with the time zone of the reader.
    // https://github.com/cozy/cozy-ical/issues/59 https://github.com/covidatlas/li/issues/118
    [
      'a time without a zone',
      withField(0, '2026-03-29 00:59:58'),
      /^own\.csv:3: time: .* write date, time and zone like 2026-11-03T08:07:00Z/,
    ],
    ['day and month in a local order', withField(0, '29.03.2026 00:59'), /^own\.csv:3: time: /],
    ['a day that does not exist', withField(0, '2026-02-29T00:59:58Z'), /^own\.csv:3: time: /],
    ['a negative amount', withField(4, '-99'), /^own\.csv:3: amount_cents: "-99" is not a whole number from 0/],
    ['a decimal amount', withField(4, '24.50'), /^own\.csv:3: amount_cents: /],
    ['an amount that a narrow column has rounded', withField(4, '2.45013E+11'), /"2\.45013E\+11" .* has rounded it/],
    ['an amount beyond all sums', withField(4, '1000000000000'), /^own\.csv:3: amount_cents: /],
    [
      'a sum beyond what can be opened',
      table(',', '\n', [names, rows[0]!.with(4, '999999999999'), rows[1]!]),
      /^own\.csv:3: amount_cents: the sum/,
    ],
    ['no account', withField(1, ''), 'own.csv:3: account: it is empty'],
    [
      'an invisible character',
      withField(1, 'Huber\u0000'),
      'own.csv:3: account: it contains an invisible character, U+0000; delete it',
    ],
    ['a space without a width', withField(2, 'sc\u200ban'), /^own\.csv:3: operation: .*, U\+200B;/],
    ['a mark of the writing direction', withField(1, '\u202aHuber'), /^own\.csv:3: account: .*, U\+202A;/],
    ['a comma outside quotes', withField(1, 'Huber, Inc.'), /^own\.csv:3: 7 columns, expected 6; .* in quotes$/],
    ['a line that is cut off', `${table()}2026-03-29T00:59:58Z,x`, /^own\.csv:4: the column operation is missing/],
    [
      'a quotation mark that nothing closes',
      `${table()}\n2026-03-29T00:59:58Z,"x,scan,1,2,3\n`,
      /^own\.csv:5: .* nothing closes/,
    ],
    ['a quotation mark inside a field', withField(1, 'the "x"'), /^own\.csv:3: a quotation mark/],
    [
      'a missing column',
      table().replace('units', 'amount'),
      'own.csv:1: the column units is missing; the columns are "time", "account", "operation", "amount", "amount_cents", "latency_ms"',
    ],
    [
      'a column that appears twice',
      table().replace('latency_ms', 'latency_ms,Units'),
      /^own\.csv:1: the column units appears twice/,
    ],
    ['a file in Windows-1252', Buffer.from(table(), 'latin1'), /^own\.csv is not text in UTF-8; save it as UTF-8/],
    ['an empty file', '', /^own\.csv is empty/],
    ['a header alone', `${names.join()}\n`, 'own.csv holds no events'],
  ])('%s', async (_problem, content, says) => {
    expect(await problemOf(content)).toEqual(typeof says === 'string' ? says : (expect.stringMatching(says) as string))
  })

  test('a missing file', async () => {
    await expect(readUsageEvents(join(folder, 'nothing.csv'))).rejects.toThrow(/nothing\.csv cannot be read: ENOENT/)
  })
})

// Reported elsewhere: amounts that were fine line by line overflowed as a sum.
// https://github.com/killbill/killbill/issues/1325
test('a sum beyond 32 bits is split into parts that each fit a proof', async () => {
  const large = rows[0]!.with(4, '3000000000')
  const sums = sumByAccountAndHour(await read(table(',', '\n', [names, large, large, large, rows[1]!])))
  expect(sums.filter(({ account }) => account === 'Käserei Huber').map(({ cents }) => cents)).toEqual([
    2n ** 32n - 1n,
    2n ** 32n - 1n,
    9_000_000_000n - 2n * (2n ** 32n - 1n),
  ])
  expect(sums).toHaveLength(4)
})

describe('utcTime()', () => {
  test.each([
    ['2026-11-02T08:07:11Z', '2026-11-02T08:07:11Z', '2026-11-02T08'],
    ['2024-02-29t23:30:00.125-01:00', '2024-02-29T23:30:00.125-01:00', '2024-03-01T00'],
    ['2026-11-02 08:07+0530', '2026-11-02T08:07:00+05:30', '2026-11-02T02'],
  ])('reads %s as the same instant on every machine', (text, time, hour) => {
    expect(utcTime(text)).toBe(time)
    expect(hourOf({ ...events[0]!, time })).toBe(hour)
  })
  test.each([
    '1',
    'order 7',
    '2026-11-02',
    '2026-11-02T08:07:11',
    '5/6/2026 10:00Z',
    '2026-04-31T00:00:00Z',
    '2026-11-02T24:00:00Z',
    '2026-11-02T08:60:00Z',
    '2026-11-02T08:07:11+24:00',
    '2026-13-01T00:00:00Z',
    ' 2026-11-02T08:07:11Z',
  ])('refuses %j', (text) => {
    expect(utcTime(text)).toBeUndefined()
  })
})
