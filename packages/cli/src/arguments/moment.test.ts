import { expect, test } from 'vitest'
import { parseMoment } from './moment.ts'

const now = Date.UTC(2026, 11, 24, 12)

test.each([
  ['2026-12-24', '2026-12-24T00:00:00.000Z'],
  ['2026-12-24T18:00', '2026-12-24T18:00:00.000Z'],
  ['2026-12-24 18:00:05.5', '2026-12-24T18:00:05.500Z'],
  ['2026-12-24T18:00:00.123Z', '2026-12-24T18:00:00.123Z'],
  ['2026-12-24T18:00+01:00', '2026-12-24T17:00:00.000Z'],
  ['2024-02-29', '2024-02-29T00:00:00.000Z'],
  ['2h', '2026-12-24T10:00:00.000Z'],
  ['7d', '2026-12-17T12:00:00.000Z'],
])('%s is %s', (text, time) => {
  expect(new Date(parseMoment(text, now)).toISOString()).toBe(time)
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
