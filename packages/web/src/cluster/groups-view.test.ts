import { concatBytes, utf8 } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { rangeStartText } from './groups-view.ts'

const routingKey = (namespace: string, ...key: number[]) => concatBytes(utf8(namespace), Uint8Array.of(0, ...key))

test('the beginning of a range is shown as a namespace and a key or percentage', () => {
  const isOrdered = (namespace: string) => namespace === 'days'
  const text = (from: Uint8Array) => rangeStartText(from, isOrdered)
  expect(text(new Uint8Array(0))).toBe('start')
  expect(text(routingKey('orders'))).toBe('orders')
  expect(text(utf8('orders'))).toBe('orders')
  expect(text(routingKey('orders', 1, 0x80))).toBe('orders, from 50%')
  expect(text(routingKey('orders', 1, 0x40, 0, 9))).toBe('orders, from 25%')
  expect(text(routingKey('days', ...utf8('2026-12')))).toBe('days: 2026-12')
})
