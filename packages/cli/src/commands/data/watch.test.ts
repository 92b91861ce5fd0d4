import { expect, test } from 'vitest'
import { formatEntry } from './watch.ts'

test('only a write across groups is printed with its transaction', () => {
  const entry = {
    logTime: 0,
    position: 'example.com/log/0#7.1',
    client: new Uint8Array(16),
    verdictName: 'applied',
    namespace: 'wallets',
    op: 'put',
    name: 'eur',
    value: 90,
  } as Parameters<typeof formatEntry>[0]
  expect(formatEntry(entry)).toMatch(/ {2}applied {2}wallets put {2}eur = 90$/)
  expect(formatEntry({ ...entry, transaction: 'ab'.repeat(16) })).toBe(`${formatEntry(entry)}  (transaction abababab)`)
})
