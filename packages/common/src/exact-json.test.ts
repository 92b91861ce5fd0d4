import type { Value } from '@cipherlog/value/content'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseExactJson, syntaxProblem, toExactJson } from './exact-json.ts'

test('parseExactJson() accepts whatever JSON.stringify writes', async () => {
  await fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 5 }), (value) => {
      const text = JSON.stringify(value)
      fc.pre(!/\d{20,}(?![\d.]*[eE.])/.test(text)) // Whole numbers above 2^64-1 come back with an exponent.
      expect(toExactJson(parseExactJson(text) as Value)).toBe(text)
    }),
  )
})

test('every finite floating-point number comes back as the same number', async () => {
  const edges = fc.constantFrom(2 ** 53, -(2 ** 60), 2 ** 64, 1e20, 1.989e30, Number.MAX_VALUE)
  await fc.assert(
    fc.property(fc.oneof(edges, fc.double({ noNaN: true, noDefaultInfinity: true })), (number) => {
      expect(parseExactJson(toExactJson(number))).toBe(number)
    }),
  )
})

test.each([
  '1e25',
  '100000000000000000000',
  '1.10',
  '-0',
  '0.0',
  '1E2',
  '1.5e-7',
  '0.1',
  '123456789012345.6',
  '9007199254740991',
  '0.30000000000000004',
])('parseExactJson() accepts %s without losing a digit', (text) => {
  expect(parseExactJson(text)).toBe(Number(text))
})

// Reported elsewhere: numbers were rounded on the way in, silently.
// https://github.com/upstash/redis-js/issues/497 https://github.com/RedisJSON/RedisJSON/issues/887
test.each([
  '0.30000000000000001',
  '3.14159265358979323846',
  '1e-330',
  '18446744073709551616',
  '-18446744073709551617',
  '9007199254740993.0',
  '1.00000000000000001e25',
  '-1e999',
])('parseExactJson() refuses %s, which would lose precision', (text) => {
  expect(() => parseExactJson(`{"a":[${text}]}`)).toThrow('The value, line 1, column 7: ')
})

test('64-bit integers keep all their digits, and other numbers stay plain numbers', () => {
  const text = '{"id":9007199254740993,"ids":[18446744073709551615,-18446744073709551616,7],"share":0.5}'
  const value = parseExactJson(text)
  expect(value).toEqual({ id: 2n ** 53n + 1n, ids: [2n ** 64n - 1n, -(2n ** 64n), 7], share: 0.5 })
  expect(toExactJson(value as Value)).toBe(text)
})

test('parseExactJson() counts lines and columns from where the text begins', () => {
  const begin = { line: 7, column: 21 }
  expect(() => parseExactJson('{"a":1e-330}', 'x.json, ', begin)).toThrow('x.json, line 7, column 26: ')
  expect(() => parseExactJson('{\n"a":1e-330}', 'x.json, ', begin)).toThrow('x.json, line 8, column 5: ')
})

test('parseExactJson() distinguishes duplicate keys in one object from equal keys in different objects', () => {
  const text = '[{"a":{"a":1},"b":[{"a":2}]},{"a":3}]'
  expect(parseExactJson(text)).toEqual(JSON.parse(text))
  expect(() => parseExactJson('{"a":{"b":1},"\\u0061":2}')).toThrow('column 14: the name "a" appears twice')
})

test('nesting deeper than can be sealed is refused, however deep it is', () => {
  expect(parseExactJson(`${'['.repeat(64)}${']'.repeat(64)}`)).toBeDefined()
  expect(() => parseExactJson(`${'['.repeat(65)}${']'.repeat(65)}`)).toThrow('column 65: nested deeper than 64')
  expect(() => syntaxProblem('[{"a":'.repeat(1_000_000))).toThrow('nested deeper than 64')
})

test.each([
  ['{"a":1,}', 'line 1, column 8: a name in double quotes belongs here'],
  ['[1 2]', 'line 1, column 4: a comma is missing'],
  ['{"a" 1}', 'line 1, column 6: a colon is missing'],
  ['{"a":1', 'line 1, column 7: a closing brace is missing'],
  ['["a\nb"]', 'line 1, column 2: the text is not closed in its line'],
  ["{\n 'a': 1}", 'line 2, column 2: '],
])('syntaxProblem() locates the syntax error in %j', (text, says) => {
  expect(syntaxProblem(text)).toContain(says)
})
