import type { Value } from '@cipherlog/value/content'
import { describe, expect, test } from 'vitest'
import { FieldIndex, tokensMax, type LookupValue } from './field-index.ts'

const entry = {
  namespace: 'cars',
  companion: 'cars.indexes',
  definitions: undefined,
  definedBy: 1,
  eventNumber: 9,
  restoredBy: 5,
}
const indexOn = (fields: string[], others = {}) =>
  new FieldIndex(
    {
      id: new Uint8Array(8),
      name: 'any',
      fields,
      unique: false,
      ignoreCase: false,
      key: new Uint8Array(32),
      ...others,
    },
    entry,
  )
const finds = (index: FieldIndex, record: Value, wanted: LookupValue) =>
  index.tokensOf({}, record)!.includes(index.tokenFor({}, wanted))

describe('an index on one field', () => {
  test.each<[string, Value, LookupValue, boolean]>([
    ['equal text', 'AB-123', 'AB-123', true],
    ['another Unicode form', 'Zu\u0308rich', 'Zürich', true],
    ['another letter case', 'Ada', 'ada', false],
    ['a number as text', 5, '5', false],
    ['a bigint of the same value', 2 ** 60, 2n ** 60n, true],
    ['zero of the other sign', -0, 0, true],
    ['a boolean as text', true, 'true', false],
    ['an equal date', new Date(7), new Date(7), true],
    ['a date as a number', new Date(7), 7, false],
    ['equal bytes', Uint8Array.of(1, 2), Uint8Array.of(1, 2), true],
    ['an element of an array', ['a', ['b']], 'b', true],
  ])('compares a value with %s', (_what, value, wanted, isFound) => {
    expect(finds(indexOn(['field']), { field: value }, wanted)).toBe(isFound)
  })

  test.each([
    ['Ada@Example.ORG', 'ada@example.org'],
    ['STRASSE', 'straße'],
    ['STRAẞE', 'strasse'],
    ['ΟΔΟΣ', 'οδοσ'],
    ['ÄRGER', 'a\u0308rger'],
  ])('finds %s by %s if it ignores letter case', (value, wanted) => {
    expect(finds(indexOn(['field'], { ignoreCase: true }), { field: value }, wanted)).toBe(true)
  })

  test.each<Value>([{}, { field: '' }, { field: null }, { field: { a: 1 } }, { field: [] }, 'text', null])(
    'has no entry for %j',
    (record) => {
      expect(indexOn(['field']).tokensOf({}, record)).toEqual([])
    },
  )

  test('follows a path through objects and arrays, but never into a prototype', () => {
    expect(finds(indexOn(['owners.id']), { owners: [{ id: 1 }, { id: 2 }] }, 2)).toBe(true)
    expect(finds(indexOn(['Contact.Email']), { 'Contact.Email': 'a' }, 'a')).toBe(true)
    expect(indexOn(['constructor.name']).tokensOf({}, {})).toEqual([])
    expect(indexOn(['name.length']).tokensOf({}, { name: 'abc' })).toEqual([])
  })

  test('gives a value other tokens in another partition and under another key', () => {
    const tokens = [
      indexOn(['field']).tokenFor({}, 'a'),
      indexOn(['field']).tokenFor({ partition: 'acme' }, 'a'),
      indexOn(['field'], { key: new Uint8Array(32).fill(1) }).tokenFor({}, 'a'),
    ]
    expect(new Set(tokens).size).toBe(3)
  })

  test.each([null, undefined, {}, '', '\ud800', ['a', 'b'], []])('refuses a lookup of %j', (wanted) => {
    expect(() => indexOn(['field']).tokenFor({}, wanted as LookupValue)).toThrow(TypeError)
  })
})

test('an index on several fields lists each combination, and keeps the borders between the values', () => {
  const index = indexOn(['a', 'b'])
  expect(index.tokensOf({}, { a: [1, 2, 2], b: ['x', 'y'] })).toHaveLength(4)
  expect(index.tokensOf({}, { a: 1 })).toEqual([])
  expect(finds(index, { a: 'x', b: 'sy' }, ['xs', 'y'])).toBe(false)
  const counting = (length: number) => Array.from({ length }, (_, i) => i)
  expect(index.tokensOf({}, { a: counting(tokensMax), b: 1 })).toHaveLength(tokensMax)
  expect(index.tokensOf({}, { a: counting(10_000), b: counting(10_000) })).toBeUndefined()
})

test('an index is ready after a complete scan that no restore of a group has followed', () => {
  const isReady = (scan: object | undefined) => indexOn(['a'], { scan }).isReady
  expect([{ since: 5 }, { since: 4 }, { since: 5, cursor: '00' }, undefined].map(isReady)).toEqual([
    true,
    false,
    false,
    false,
  ])
})
