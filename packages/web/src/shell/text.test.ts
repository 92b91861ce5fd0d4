import { expect, test } from 'vitest'
import { momentText } from '../audit/moment.ts'
import { bytesText, countOfText, dateText, durationText, nodeNames, spanText } from './text.ts'

test.each([
  [500, 'a moment'],
  [-90_000, '1 minute'],
  [7_200_000, '2 hours'],
  [400 * 86_400_000, '400 days'],
])('a span of %i ms is %s', (ms, text) => {
  expect(spanText(ms)).toBe(text)
})

test.each([
  [0.000_42, '0.42 ms'],
  [0.0128, '13 ms'],
  [1.26, '1.3 s'],
])('%f s are %s', (seconds, text) => {
  expect(durationText(seconds)).toBe(text)
})

test('formats counts and sizes', () => {
  expect([countOfText(1, 'record'), countOfText(12_345, 'record')]).toEqual(['1 record', '12,345 records'])
  expect([bytesText(3.2e6), bytesText(79.6e9), bytesText(2e12)]).toEqual(['3.2 MB', '80 GB', '2.0 TB'])
})

test('a time outside the range of Date is still formatted', () => {
  expect(dateText(1e300)).toBe(dateText(8.64e15))
  expect(momentText(1e300)).toBe('+275760-09-13 00:00:00 UTC')
  expect(momentText(Date.UTC(2026, 11, 24, 16, 5))).toBe('2026-12-24 16:05:00 UTC')
})

test('nodes are named by the part of their address that differs', () => {
  const names = (...addresses: string[]) => [...nodeNames(addresses).values()]
  expect(names('https://bern:7443', 'https://chur:7443')).toEqual(['bern', 'chur'])
  expect(names('https://127.0.0.1:7101', 'https://127.0.0.1:7102')).toEqual(['port\u00a07101', 'port\u00a07102'])
  expect(names('https://a:1', 'https://a:2', 'https://b')).toEqual(['a:1', 'a:2', 'b'])
  expect(names('https://a.org:1', 'https://b.org:1', 'https://c.b.org:1')).toEqual(['a', 'b', 'c.b'])
  expect(names('https://b.org:1', 'https://c.b.org:1')).toEqual(['b', 'c.b'])
  expect(names('https://10.0.0.1:1', 'https://10.1.0.1:1')).toEqual(['10.0.0.1', '10.1.0.1'])
  expect(names('https://[::1]:7101')).toEqual(['[::1]:7101'])
})
