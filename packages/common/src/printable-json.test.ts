import { expect, test } from 'vitest'
import { toJson } from './printable-json.ts'

test('toJson() writes bytes as hex and bigints as decimal strings', () => {
  const value = { id: new Uint8Array([0, 255]), sum: 2n ** 64n, buffer: Buffer.from([1]), by: new Map([['a', 1n]]) }
  expect(toJson(value)).toBe('{"id":"00ff","sum":"18446744073709551616","buffer":"01","by":{"a":"1"}}')
})

test('toJson() keeps numbers that JSON.stringify would change', () => {
  expect(toJson({ a: -0, b: [NaN, -Infinity], c: 1.5 })).toBe('{"a":-0,"b":["NaN","-Infinity"],"c":1.5}')
})
