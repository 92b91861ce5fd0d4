import { requireOperations, resettableBy } from '@cipherlog/operator/access'
import { describe, expect, test } from 'vitest'
import { parseGrant } from './grants.ts'

describe('parseGrant()', () => {
  test('grants every operation if none is named', () => {
    expect(parseGrant('*').operations).toEqual([
      'envelope',
      'put',
      'delete',
      'append',
      'add',
      'adjust',
      'rekey',
      'read',
      'transact',
    ])
  })

  test('adds the operation envelope, which sealed values need, once', () => {
    expect(parseGrant('orders/*:put')).toEqual({ namespaces: 'orders/*', operations: ['envelope', 'put'] })
    expect(parseGrant('orders:envelope,put').operations).toEqual(['envelope', 'put'])
    expect(parseGrant('revenue:add').operations).toEqual(['add'])
  })

  test.each(['', ':put', 'orders:', 'Orders', 'orders:put:add', 'orders:put,', 'orders:PUT', '**'])(
    'refuses %j',
    (text) => {
      expect(() => parseGrant(text)).toThrow(expect.objectContaining({ code: 'ERR_USAGE' }) as Error)
    },
  )
})

test("requireOperations() accepts unknown operations only for an application's state machine", async () => {
  const namespaces = [{ name: 'orders' }, { name: 'games/chess', application: { version: 1 } }]
  const registry = { namespaces: () => namespaces as never }
  requireOperations(registry, [parseGrant('*'), parseGrant('orders:put'), parseGrant('games/*:move,resign')])
  expect(() => requireOperations(registry, [parseGrant('orders:putt')])).toThrow('putt')
  requireOperations(registry, [parseGrant('orders:putt')], [parseGrant('*:putt,put')])
})

test.each([
  ['*', ['stock', 'eu/stock']],
  ['stock', ['stock']],
  ['eu/*:delete', ['eu/stock']],
  ['*:put,read', []],
  ['meters', []],
])('resettableBy() finds the rule-bound namespaces that the grant %s can reset', (text, names) => {
  const plain = { machine: 'kv', suite: 1, keyset: new Uint8Array(16), readPolicy: 1 }
  const ruled = { ...plain, circuit: 'rising' }
  const namespaces = [
    { ...plain, name: 'orders' },
    { ...ruled, name: 'stock' },
    { ...ruled, name: 'eu/stock' },
    { ...ruled, name: 'meters', noDelete: true },
  ]
  expect(resettableBy([parseGrant(text)], namespaces)).toEqual(names)
})
