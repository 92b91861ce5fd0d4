import { toHex } from '@cipherlog/core'
import type { Registry } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { keysetNamed } from './keysets.ts'

const idOf = (first: number, second: number) => new Uint8Array(16).fill(7).with(0, first).with(1, second)
const [orders, sums, spare] = [idOf(0xab, 0xcd), idOf(0xab, 0xce), idOf(0x12, 0x34)]
const namespaces = [
  { name: 'orders', keyset: orders },
  { name: 'customers', keyset: orders },
  { name: 'abcd', keyset: sums },
]
const registry = {
  keysets: () => [{ id: orders, label: 'people' }, { id: sums, label: 'people' }, { id: spare }],
  namespaces: () => namespaces,
  namespace: (wanted: string) => namespaces.find(({ name }) => name === wanted),
} as unknown as Registry

test.each([
  ['orders', orders],
  ['customers', orders],
  [toHex(sums), sums],
  [toHex(sums).toUpperCase(), sums],
  ['1234', spare],
  ['abce', sums],
  ['abcd', sums],
])('%s names a keyset', (text, id) => expect(keysetNamed(registry, text)).toEqual(id))

test('a name that matches no keyset, or several, is refused', () => {
  for (const text of ['order', '12', '123x', '']) {
    expect(() => keysetNamed(registry, text)).toThrow(
      expect.objectContaining({ code: 'ERR_REGISTRY_UNKNOWN' }) as Error,
    )
  }
  expect(() => keysetNamed(registry, 'people')).toThrow(/^2 keysets match people; name one by its id: abcd/)
})
