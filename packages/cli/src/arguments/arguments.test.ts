import { describe, expect, test } from 'vitest'
import { amount, hexBytes, id, integer, jsonOf, numbers, oneOf } from './arguments.ts'

const usage = expect.objectContaining({ code: 'ERR_USAGE' }) as Error

describe('integer()', () => {
  const port = integer(1, 65_000)
  test('accepts its bounds and rejects values beyond them', () => {
    expect([port('1'), port('65000')]).toEqual([1, 65_000])
    for (const text of ['0', '65001', '-1', '1.5', '1e3', '0x10', '', ' 7', '७'])
      expect(() => port(text)).toThrow(usage)
  })
})

describe('id()', () => {
  test('takes 32 lowercase hex digits', () => {
    expect(id('00112233445566778899aabbccddeeff', 'client')).toHaveLength(16)
    for (const text of ['', '00', 'A'.repeat(32), 'g'.repeat(32), '0'.repeat(33)]) {
      expect(() => id(text, 'client')).toThrow(usage)
    }
  })

  test('hexBytes() counts bytes', () => {
    expect(hexBytes('00ff', 2, '--key')).toEqual(new Uint8Array([0, 255]))
    expect(() => hexBytes('00ff', 3, '--key')).toThrow(usage)
  })
})

test('oneOf() lists the choices in its error', () => {
  expect(oneOf('kv', ['kv', 'log'], 'machine')).toBe('kv')
  expect(() => oneOf('kw', ['kv', 'log'], 'machine')).toThrow('"kw" is not a machine; choose one of kv, log.')
})

describe('amount()', () => {
  test('is exact above 2^53', () => {
    expect(amount('18446744073709551615')).toBe(18446744073709551615n)
    expect(amount('-1999')).toBe(-1999n)
  })
  test.each(['--1', '- 1', '1.5', '1_000', '0x10', '', '1n'])('refuses %j', (text) => {
    expect(() => amount(text)).toThrow(usage)
  })
})

describe('numbers()', () => {
  test('reads a vector', () => {
    expect(numbers('[1, -2, 3]')).toEqual([1, -2, 3])
  })
  test.each(['[]', '[1.5]', '["1"]', '{}', '[1,', '[9007199254740993]'])('refuses %s', (text) => {
    expect(() => numbers(text)).toThrow(usage)
  })
})

describe('jsonOf()', () => {
  test('parses JSON as JSON, and returns undefined for other text', () => {
    expect(jsonOf('{"total":1999}', false)).toEqual({ total: 1999 })
    expect(jsonOf('42', false)).toBe(42)
    expect(jsonOf('hello world', false)).toBeUndefined()
    expect(jsonOf('', false)).toBeUndefined()
  })
  test('keeps all digits of 64-bit integers', () => {
    expect(jsonOf('{"a":[12345678901234567890]}', false)).toEqual({ a: [12345678901234567890n] })
  })
  test.each(['0.12345678901234567890', '{"a":[123456789012345678901]}'])(
    'refuses %s, which JSON would round',
    (text) => {
      expect(() => jsonOf(text, false)).toThrow(usage)
    },
  )
  test.each(['1e400', '[-1e400]', '"\\ud800"', '{"\\udfff":1}'])('refuses %s, which could not be read back', (text) => {
    expect(() => jsonOf(text, false)).toThrow(usage)
  })
})
