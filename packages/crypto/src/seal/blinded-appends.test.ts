import { createHmac } from 'node:crypto'
import { toHex } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { blindName, blindPartition, blindTag } from './content-key.ts'

const scope = { nameKey: new Uint8Array(32).fill(1), cluster: new Uint8Array(32).fill(2), namespace: 'n' }

test('a partition id is the prefix that the names of that partition have', () => {
  const name = blindName({ ...scope, nameKeyVersion: 1, name: 'any', partition: 'p' })
  expect(blindPartition(scope, 'p')).toEqual(name.subarray(0, 16))
})

test('a blinded tag is the HMAC that the protocol gives', () => {
  // CBOR [cluster, "n", "p", "a", "b"]
  const input = Buffer.from(`855820${toHex(scope.cluster)}616e617061616162`, 'hex')
  const mac = createHmac('sha256', scope.nameKey).update('cipherlog/v1/tag\0').update(input).digest('hex')
  expect(toHex(blindTag(scope, 'p', ['a', 'b']))).toBe(mac.slice(0, 32))
})
