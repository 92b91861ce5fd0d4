import { expect, test } from 'vitest'
import { formatEntry } from './watch.ts'

test('a write is printed with its partition and its transaction, if it has them', () => {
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
  expect(formatEntry({ ...entry, partition: 'lyon' })).toBe(`${formatEntry(entry)}  (in lyon)`)
  expect(formatEntry({ ...entry, transaction: 'ab'.repeat(16) })).toBe(`${formatEntry(entry)}  (transaction abababab)`)
})
