import { toHex } from '@cipherlog/core'
import { expect, it } from 'vitest'
import { ipBytes } from './ip-address.ts'

it.each([
  ['192.0.2.7', 'c0000207'],
  ['::', '00000000000000000000000000000000'],
  ['::1', '00000000000000000000000000000001'],
  ['2001:DB8::8:800:200c:417a', '20010db80000000000080800200c417a'],
  ['2001:db8:0:0:8:800:200c:417a', '20010db80000000000080800200c417a'],
  ['1:2:3:4:5:6:7::', '00010002000300040005000600070000'],
  ['::ffff:192.0.2.7', '00000000000000000000ffffc0000207'],
  ['fe80::1%eth0', 'fe800000000000000000000000000001'],
])('ipBytes() reads %s', (address, hex) => {
  expect(toHex(ipBytes(address)!)).toBe(hex)
})

it.each(['', 'localhost', '192.0.2', '192.0.2.256', '1::2::3', '[::1]', '::12345'])(
  'ipBytes() rejects "%s"',
  (address) => {
    expect(ipBytes(address)).toBeUndefined()
  },
)
