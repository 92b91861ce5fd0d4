import { expect, test } from 'vitest'
import { keyOfRecord } from './record-key.ts'

const event = { source: 'pump-3', id: 17, note: '', at: null, tags: ['a'] }

test('keyOfRecord() uses a single field as it is, and joins several fields unambiguously', () => {
  expect(keyOfRecord(event, ['source'], 'x')).toBe('pump-3')
  expect(keyOfRecord(event, ['id'], 'x')).toBe('17')
  const key = (a: string, b: string) => keyOfRecord({ a, b }, ['a', 'b'], 'x')
  expect(new Set([key('1', '23'), key('12', '3'), key('1,2', '3'), key('1', '2,3'), key('1","2', '3')]).size).toBe(5)
})

test.each(['note', 'at', 'tags', 'missing', 'toString', '__proto__'])('keyOfRecord() refuses %s as a name', (field) => {
  expect(() => keyOfRecord(event, ['id', field], 'a.jsonl, line 4')).toThrow(`a.jsonl, line 4 has no text or number in`)
})

test('keyOfRecord() refuses a record that is not an object, and a name that is too long', () => {
  for (const value of ['id,17', 17, null, ['id', 17]]) {
    expect(() => keyOfRecord(value, ['id'], 'a.csv, line 1')).toThrow('a.csv, line 1 is not a JSON object')
  }
  expect(keyOfRecord({ id: 'é'.repeat(512) }, ['id'], 'x').length).toBe(512)
  expect(() => keyOfRecord({ id: 'é'.repeat(513) }, ['id'], 'x')).toThrow('x has more than 1024 bytes')
})
