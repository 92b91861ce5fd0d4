import { utf8 } from '@cipherlog/core'
import { decodeCircuitFile, encodeCircuitFile } from '@cipherlog/format/own-circuit'
import { expect, test } from 'vitest'
import { numbersOf, parseCases } from './cases.ts'
import { formatFields, parseFields } from './fields.ts'
import { compareCircuits } from './registered-keys.ts'
import { sha256 } from '@cipherlog/crypto/hash'

test('fields are parsed in the form in which they are printed', () => {
  expect(formatFields(parseFields('inStock:u32, is_open:u1,total:u64'))).toBe('inStock:u32,is_open:u1,total:u64')
})

test.each([
  ['', 'is not a field'],
  ['a:u0', 'is not a field'],
  ['a:u65', 'is not a field'],
  ['a:i32', 'is not a field'],
  ['__proto__:u8', 'is not a field'],
  ['a:u8,a:u8', 'listed twice'],
  [Array.from({ length: 16 }, (_, i) => `f${i}:u8`).join(), 'at most 15'],
])('the fields %j are refused', (text, says) => expect(() => parseFields(text)).toThrow(says))

test('a test case keeps 64-bit numbers exact, and gets defaults for omitted fields', () => {
  expect(parseCases('[{"value": {"n": 18446744073709551615}, "old": null, "expect": "refused"}]', 'f')).toEqual([
    { name: 'case 1', old: undefined, value: { n: 2n ** 64n - 1n }, parameter: 0, expect: 'refused' },
  ])
})

test.each([
  ['[{', 'is not JSON'],
  ['[]', 'must be a list'],
  ['[1]', 'case 1: a case must be an object'],
  ['[{"value": {}, "expect": "accepted", "parmeter": 1}]', '"parmeter" is none of'],
  ['[{"expect": "accepted"}]', 'value is missing'],
  ['[{"value": {}, "expect": true}]', 'expect must be'],
  ['[{"value": {}, "expect": "accepted", "parameter": -1}]', 'parameter must be'],
])('the cases %s are refused', (text, says) => expect(() => parseCases(text, 'cases.json')).toThrow(says))

test('a circuit file with any byte changed, or truncated anywhere, is refused', () => {
  const parts = { r1cs: utf8('r1cs'), witnessProgram: utf8('wasm'), provingKey: utf8('zkey') }
  const file = {
    version: 1 as const,
    id: 'a',
    fields: parseFields('n:u8'),
    source: 'x',
    ...parts,
    verificationKey: new Uint8Array(384),
  }
  const stored = encodeCircuitFile(file)
  expect(decodeCircuitFile(stored)).toEqual(file)
  for (const [at, byte] of stored.entries()) {
    for (const wrong of [stored.with(at, byte ^ 1), stored.subarray(0, at)]) {
      expect(() => decodeCircuitFile(wrong)).toThrow('The circuit file is damaged')
    }
  }
})

test('a test case reads quoted digits as a number, and is an error if it cannot reach the rule', () => {
  const fields = [{ name: 'age', bits: 8 }]
  expect(numbersOf({ age: '300' }, fields, 'old')).toEqual({ age: 300n })
  for (const value of [{ Age: 3 }, { age: '3 years' }, { age: null }, null, 3])
    expect(() => numbersOf(value, fields, 'young')).toThrow('"young" never reaches the rule: its field age')
})

test('a registered circuit must equal its ceremony in every part', () => {
  const [hash, other] = [sha256(utf8('source')), sha256(utf8('other'))]
  const own = { source: 'source', fields: [{ name: 'age', bits: 8 }] }
  const rule = { fields: own.fields, source: hash, file: hash }
  const made = { id: 'adult', r1cs: hash, verificationKey: hash }
  const compare = (change: object) =>
    compareCircuits([{ ...made, rule, ceremony: hash, ...change }], { sha256: hash, circuits: [made] }, own)
  expect([compare({}), compare({ ceremony: undefined })]).toEqual([['adult'], []])
  expect(() => compare({ id: 'child' })).toThrow('in: name.')
  expect(() => compare({ verificationKey: other, r1cs: other })).toThrow('in: verification key, constraints.')
  expect(() => compare({ rule: { ...rule, source: other, fields: [{ name: 'iq', bits: 8 }] } })).toThrow(
    'in: source, fields.',
  )
})
