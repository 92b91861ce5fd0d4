/** Checks that the search finds planted canaries. */
import { expect, test } from 'vitest'
import { searchBytes, textCanary } from './canaries.ts'

const canary = textCanary('planted', 'acme-robotics owes 5453')
const around = (bytes: Uint8Array): Uint8Array => Buffer.concat([Buffer.from('xx'), bytes, Buffer.from('yyy')])

test.each([
  ['as it is', Buffer.from('acme-robotics owes 5453')],
  ['in hex', Buffer.from(Buffer.from('acme-robotics owes 5453').toString('hex'))],
  ['in UTF-16', Buffer.from('acme-robotics owes 5453', 'utf16le')],
  ['in base64', Buffer.from(Buffer.from('acme-robotics owes 5453').toString('base64'))],
  ['in base64, one byte later', Buffer.from(Buffer.from('?acme-robotics owes 5453').toString('base64'))],
  ['in base64, two bytes later', Buffer.from(Buffer.from('??acme-robotics owes 5453!').toString('base64'))],
])('searchBytes() finds a canary %s', (_how, bytes) => {
  expect(searchBytes(around(bytes), 'file', [canary])).not.toEqual([])
})

test.each([0, 1, 4095, 4096, 4097, 20_000])(
  'searchBytes() finds a canary that ends in %i zeros of padding',
  (zeros) => {
    const key = { name: 'key', bytes: Uint8Array.of(1, 2, 3, 4, 5, 0, 0) }
    const file = Buffer.concat([Buffer.alloc(9000), key.bytes.subarray(0, 5), Buffer.alloc(zeros)])
    const found = searchBytes(file, 'file', [key]).filter(({ encoding }) => encoding === 'as it is')
    expect(found.map(({ offset }) => offset)).toEqual(zeros < 2 ? [] : [9000])
  },
)

test('searchBytes() finds nothing in other bytes', () => {
  expect(searchBytes(Buffer.alloc(4096, 7), 'file', [canary])).toEqual([])
})

test('searchBytes() refuses a canary that could match by chance', () => {
  expect(() => searchBytes(Buffer.alloc(1), 'file', [textCanary('short', '42')])).toThrow(RangeError)
})
