import { utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { expect, test } from 'vitest'
import { ListedNames } from './list-cursor.ts'

const keyOf = (number: number): Uint8Array => sha256(utf8(`${number}`))

test('a cursor carries the 256 names whose values expire first', () => {
  const listed = new ListedNames()
  for (let i = 0; i < 300; i++) listed.add(keyOf((i * 7) % 300), ((i * 7) % 300) * 60_000)
  const cursor = listed.cursorAt(keyOf(1))
  expect(encodeURIComponent(cursor)).toBe(cursor)
  const resumed = new ListedNames()
  expect(resumed.resume(cursor)).toEqual(keyOf(1))
  expect([0, 255, 256].map((number) => resumed.has(keyOf(number)))).toEqual([true, true, false])
  expect([listed.has(keyOf(299)), resumed.cursorAt(keyOf(1))]).toEqual([true, cursor])
})

test.each(['0', 'ab.', 'ab.short', `ab.${'A'.repeat(16)}.`, `ab.${'A'.repeat(16 * 257)}`])(
  'rejects malformed cursor %#',
  (cursor) => expect(() => new ListedNames().resume(cursor)).toThrow('is not a list cursor'),
)
