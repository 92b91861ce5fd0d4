import { describe, expect, test } from 'vitest'
import { formatDuration, formatSize, parseDuration, parseInstant, parseMoment, parseSize } from './units.ts'

describe('parseDuration()', () => {
  test.each([
    ['0s', 0],
    ['500ms', 500],
    ['60s', 60_000],
    ['5m', 300_000],
    ['36h', 129_600_000],
    ['365d', 31_536_000_000],
  ])('reads %s as %i ms', (text, ms) => {
    expect(parseDuration(text)).toBe(ms)
  })

  test.each(['', '60', 's', '-5s', '1.5h', '5 m', '5M', '1h30m', '366d', '1e3s', '9999999999999ms'])(
    'refuses %j and names the expected format',
    (text) => {
      expect(() => parseDuration(text)).toThrow(expect.objectContaining({ code: 'ERR_USAGE' }) as Error)
    },
  )
})

test('formatDuration() takes the coarsest exact unit', () => {
  expect([0, 999, 60_000, 90_000, 86_400_000].map(formatDuration)).toEqual(['0ms', '999ms', '1m', '90s', '1d'])
})

const now = Date.UTC(2026, 11, 24, 12)

test.each([
  ['2026-12-24', '2026-12-24T00:00:00.000Z'],
  ['2026-12-24T18:00', '2026-12-24T18:00:00.000Z'],
  ['2026-12-24 18:00:05.5', '2026-12-24T18:00:05.500Z'],
  ['2026-12-24T18:00:00.123Z', '2026-12-24T18:00:00.123Z'],
  ['2026-12-24T18:00+01:00', '2026-12-24T17:00:00.000Z'],
  ['2026-12-24T18:00:00-0330', '2026-12-24T21:30:00.000Z'],
  ['2026-12-24 18:00:00 UTC', '2026-12-24T18:00:00.000Z'],
  ['2026-12-24 18:00:00.123456+01', '2026-12-24T17:00:00.123Z'],
  ['1h30m', '2026-12-24T10:30:00.000Z'],
  ['2h ago', '2026-12-24T10:00:00.000Z'],
  ['2024-02-29', '2024-02-29T00:00:00.000Z'],
  ['2h', '2026-12-24T10:00:00.000Z'],
  ['7d', '2026-12-17T12:00:00.000Z'],
])('%s is %s', (text, time) => {
  expect(new Date(parseMoment(text, now, () => 0)).toISOString()).toBe(time)
})

test.each([
  '',
  'yesterday',
  '24.12.2026',
  '2026-13-01',
  '2026-02-30',
  '2026-12-24T25:00',
  '2026-12-24T18',
  '5',
  '2 h',
  '3w',
])('%j is a usage error', (text) => {
  expect(() => parseMoment(text, now)).toThrow(expect.objectContaining({ code: 'ERR_USAGE' }) as Error)
})

test('a time of day without a zone is refused unless the machine is on UTC, and a plain day is in UTC', () => {
  const newYork = (ms: number) => (ms < Date.UTC(2026, 2, 8, 7) ? -300 : -240)
  expect(() => parseMoment('2026-01-24 18:00', now, newYork)).toThrow(
    'Write 2026-01-24T18:00:00Z for UTC, or 2026-01-24T18:00:00-05:00 for the time of this machine.',
  )
  expect(() => parseMoment('2026-03-08T04:00', now, newYork)).toThrow('2026-03-08T04:00:00-04:00')
  for (const text of ['2026-01-24', '2026-01-24T00:00Z', '2026-01-23T19:00-05'])
    expect(parseMoment(text, now, newYork)).toBe(Date.UTC(2026, 0, 24))
})

test('sizes are parsed in their usual notations, and other text is refused', () => {
  expect(['4096', '1B', '10GB', '1.5 gb', '500 MB', '2TB'].map(parseSize)).toEqual([4096, 1, 1e10, 1.5e9, 5e8, 2e12])
  for (const text of ['', '0', '0GB', '-1', '10G', '10 GiB', '1e9', 'GB', '9999999999TB', '1,5GB', '0.1B']) {
    expect(() => parseSize(text), text).toThrow('write it like 10GB')
  }
})

test('sizes are abbreviated, and never rounded up', () => {
  expect([0, 999, 1000, 5_690_000, 123_456_789, 9.99e14].map(formatSize)).toEqual([
    '0 B',
    '999 B',
    '1 KB',
    '5.6 MB',
    '123 MB',
    '999 TB',
  ])
})

test('parseInstant() refuses an age, and a time without a zone unless the machine is on UTC', () => {
  const [ms, newYork] = [Date.UTC(2026, 11, 24, 18), () => -300]
  expect(parseInstant('2026-12-24T18:00', () => 0)).toBe(ms)
  for (const text of ['2026-12-24T18:00Z', '2026-12-24 18:00:00.0 utc', '2026-12-24T13:00-05:00'])
    expect(parseInstant(text, newYork)).toBe(ms)
  expect(() => parseInstant('2026-12-24T18:00', newYork)).toThrow(
    '2026-12-24T18:00:00Z for UTC, or 2026-12-24T18:00:00-05:00',
  )
  expect(() => parseInstant('2026-12-24', () => 330)).toThrow('2026-12-24T00:00:00+05:30')
  expect(() => parseInstant('2h', () => 0)).toThrow('is an age')
})
