import { expect, test } from 'vitest'
import { formatValue } from './format-value.ts'

test('formatValue() shows text unchanged, bytes as hex, and numbers exactly', () => {
  expect(formatValue('\ufeffa "b"\n')).toBe('\ufeffa "b"\n')
  expect(formatValue(Uint8Array.of(0, 171))).toBe('00ab')
  expect([NaN, Infinity, -Infinity, -0, 1e21, 0.1].map(formatValue)).toEqual([
    'NaN',
    'Infinity',
    '-Infinity',
    '-0',
    '1e+21',
    '0.1',
  ])
  const value = {
    list: [NaN, -0, 'NaN', null],
    'a "b"': { bytes: Uint8Array.of(1), big: 2n ** 60n },
    none: [],
    empty: {},
  }
  expect(formatValue(value)).toBe(
    '{"list":[NaN,-0,"NaN",null],"a \\"b\\"":{"bytes":"01","big":1152921504606846976},"none":[],"empty":{}}',
  )
})
