import { InvariantViolation, toHex } from '@cipherlog/core'
import { afterEach, describe, expect, test } from 'vitest'
import { publicKeyOf, sign, useTables, verify } from '../signature.ts'
import {
  acceptancesPerSample,
  idleAfterSignatures,
  KeyTables,
  signaturesPerReplacement,
  signaturesToEarn,
} from './key-tables.ts'

const message = Uint8Array.of(1, 2, 3)
const good = new Uint8Array(64)
const bad = new Uint8Array(64).fill(1)

function keyOf(number: number, last = 0): Uint8Array {
  const key = new Uint8Array(32).fill(last, 31)
  new DataView(key.buffer).setUint32(0, number, true)
  return key
}

/** Tables around a verifier that counts its work. Every byte value is drawn equally often. */
function tablesFor(keys: number) {
  const seen = { builds: 0, byOpenSsl: 0, memory: new Set<Uint8Array>(), differences: [] as InvariantViolation[] }
  const verifier = { accepts: (signature: Uint8Array): boolean => signature !== bad }
  const tables = new KeyTables(
    {
      source: '',
      baseTableBytes: 500,
      keyTableBytes: 100,
      hasPrimeOrder: () => false,
      fillBaseTable: (table) => seen.memory.add(table),
      fillKeyTable(table) {
        seen.builds++
        seen.memory.add(table)
      },
      verify: (_base, _table, _message, signature) => verifier.accepts(signature),
    },
    {
      bytesMax: 500 + 100 * keys + 99,
      random: { bytes: (length) => Uint8Array.from({ length }, (_, i) => i + 1) },
      onDifference(difference) {
        seen.differences.push(difference)
        throw difference
      },
    },
  )
  const byOpenSsl = (_message: Uint8Array, signature: Uint8Array): boolean => {
    seen.byOpenSsl++
    return signature !== bad
  }
  const signs = (key: Uint8Array, times = 1): void => {
    for (let i = 0; i < times; i++) {
      if (tables.verify(key, message, good) === undefined) tables.countGood(key, message, good, byOpenSsl)
    }
  }
  const hasTable = (key: Uint8Array): boolean => tables.verify(key, message, bad) !== undefined
  const bytes = (): number => [...seen.memory].reduce((sum, { length }) => sum + length, 0)
  return { tables, verifier, seen, signs, hasTable, bytes }
}

describe('a table', () => {
  afterEach(() => useTables(undefined))

  test('is built after valid signatures, but not after invalid or repeated ones', () => {
    const { tables, seen } = tablesFor(4)
    useTables(tables)
    const secretKey = new Uint8Array(32).fill(41)
    const publicKey = publicKeyOf(secretKey)
    const signed = (i: number) => verify(publicKey, Uint8Array.of(i), sign(secretKey, Uint8Array.of(i)))
    for (let i = 1; i < signaturesToEarn; i++) {
      expect([signed(i), signed(i), verify(publicKey, Uint8Array.of(i), bad)]).toEqual([true, true, false])
    }
    expect(seen.builds).toBe(0)
    signed(0)
    expect(seen.builds).toBe(1)
  })

  test('is never used for another key with the same tag, which replaces it only when it is idle', () => {
    const { signs, hasTable, seen } = tablesFor(4)
    const [first, second] = [keyOf(7), keyOf(7, 1)]
    signs(first, signaturesToEarn)
    signs(second, idleAfterSignatures)
    expect([hasTable(first), hasTable(second)]).toEqual([true, false])
    signs(second, signaturesPerReplacement)
    expect([hasTable(first), hasTable(second), seen.builds]).toEqual([false, true, 2])
  })

  test('is replaced when it is idle, and kept while it is in use', () => {
    const { signs, hasTable, bytes } = tablesFor(2)
    const [busy, idle, late] = [keyOf(1), keyOf(2), keyOf(3)]
    for (const key of [busy, idle]) signs(key, signaturesToEarn)
    for (let i = 0; i < idleAfterSignatures; i++) for (const key of [busy, late]) signs(key)
    expect([busy, idle, late].map(hasTable)).toEqual([true, false, true])
    expect(bytes()).toBe(700)
  })

  test('is not built if the bound leaves no room', () => {
    const { signs, bytes } = tablesFor(0)
    signs(keyOf(1), 2 * signaturesPerReplacement)
    expect(bytes()).toBe(0)
  })

  test.each([
    [1024, 600],
    [10_000, 600],
    [idleAfterSignatures, 600],
    [idleAfterSignatures + 1, 0],
  ])('is never replaced while %i keys sign in turn', (count, builds) => {
    const { signs, seen } = tablesFor(600)
    const keys = Array.from({ length: count }, (_, i) => keyOf(i))
    for (let round = 0; round < signaturesToEarn + 3; round++) for (const key of keys) signs(key)
    expect(seen.builds).toBe(builds)
  })

  test('is built at a bounded rate for keys that qualify and then disappear', () => {
    const { signs, seen, bytes } = tablesFor(100)
    const keys = 8000
    for (let i = 0; i < keys; i++) signs(keyOf(i), 2 * signaturesToEarn)
    expect(seen.builds).toBeGreaterThan(100)
    expect(seen.builds).toBeLessThanOrEqual(100 + (keys * 2 * signaturesToEarn) / signaturesPerReplacement)
    expect(bytes()).toBe(500 + 100 * 100)
  })
})

describe('OpenSSL', () => {
  const key = keyOf(1)

  test('rechecks every rejection by a table, and a sample of its acceptances', () => {
    const { tables, signs, seen } = tablesFor(1)
    signs(key, signaturesToEarn + 100 * acceptancesPerSample)
    expect(seen.byOpenSsl).toBe(100)
    for (let i = 0; i < 5; i++) expect(tables.verify(key, message, bad)).toBe(false)
    expect(seen.byOpenSsl).toBe(105)
  })

  test('detects the first false rejection, and reports it with evidence instead of returning it as a verdict', () => {
    const { tables, verifier, signs, seen } = tablesFor(1)
    signs(key, signaturesToEarn)
    verifier.accepts = () => false
    expect(() => tables.verify(key, message, good)).toThrow('refused a signature that OpenSSL accepts')
    expect(seen.differences.map(({ details }) => details)).toEqual([
      { publicKey: toHex(key), message: '010203', signature: toHex(good) },
    ])
  })

  test('finds a wrong acceptance in the sample', () => {
    const { tables, verifier, signs } = tablesFor(1)
    signs(key, signaturesToEarn)
    verifier.accepts = () => true
    expect(() => {
      for (let i = 0; i < acceptancesPerSample; i++) tables.verify(key, message, bad)
    }).toThrow('accepted a signature that OpenSSL refuses')
  })

  test('detects a table that rejects the signature that triggered its construction', () => {
    const { verifier, signs, hasTable } = tablesFor(1)
    verifier.accepts = () => false
    expect(() => signs(key, signaturesToEarn)).toThrow(InvariantViolation)
    expect(hasTable(key)).toBe(false)
  })
})
