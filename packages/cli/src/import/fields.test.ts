import { nameAmong } from '@cipherlog/value/fields'
import { expect, test } from 'vitest'
import { fieldOf, textOfField, withoutField } from './fields.ts'

test('nameAmong() prefers an exact match, and guesses only if exactly one name is similar', () => {
  expect(nameAmong(['ID', 'id'], 'id')).toBe('id')
  expect(nameAmong(['time', ' Customer ID'], 'customer_id')).toBe(' Customer ID')
  expect(nameAmong(['ID', 'Id'], 'id')).toBeUndefined()
})

test('fieldOf() finds nested fields, also under names with dots', () => {
  const event = { id: '7', data: { tokens: 12, a: { b: null } }, 'k8s.io/a': { 'x.y': 'z' }, 'data.id': 1 }
  expect(fieldOf(event, 'data.tokens')).toBe(12)
  expect(fieldOf(event, 'data.a.b')).toBeNull()
  expect(fieldOf(event, 'data.id')).toBe(1)
  expect(fieldOf(event, 'k8s.io/a.x.y')).toBe('z')
  for (const field of ['data.x', 'id.length', 'toString', '__proto__', 'data.']) {
    expect(fieldOf(event, field)).toBeUndefined()
  }
})

test('textOfField() keeps every digit, and rejects values that cannot name a record', () => {
  const record = { large: 2n ** 60n, small: 7, text: '007', empty: '', none: null, list: ['a'], yes: true }
  const texts = Object.keys(record).map((field) => textOfField(record, field))
  expect(texts).toEqual(['1152921504606846976', '7', '007', undefined, undefined, undefined, undefined])
})

test('withoutField() removes the field that names the record, and keeps nested fields', () => {
  expect(withoutField({ ID: 7, name: 'a' }, 'id')).toEqual({ name: 'a' })
  expect(withoutField({ meta: { id: 7 } }, 'meta.id')).toEqual({ meta: { id: 7 } })
})
