import { expect, test } from 'vitest'
import { digestOf, WrittenLater } from './written-later.ts'

/** Each letter is a record. The import has stopped after the first, and has written those in upper case since. */
function skipped(before: string, now: string, hasDigests = true) {
  const later = Array.from(before.matchAll(/[A-Z]/g), ({ index }) => index + 1)
  const laterDigests = hasDigests ? later.map((number) => digestOf(before[number - 1]!.toLowerCase())) : undefined
  const written = new WrittenLater({ file: '', namespace: '', id: '', line: 1, chain: '', later, laterDigests })
  for (let number = 2; number <= now.length; number++) written.see({ number, text: now[number - 1]! })
  const { later: found, gone } = written.finish()
  return [now.replaceAll(/./g, (letter, at: number) => (found.has(at + 1) ? letter.toUpperCase() : letter)), gone]
}

test.each([
  ['an unchanged file', 'abCDe', 'abcde', 'abCDe', 0],
  ['a removed record', 'abCDe', 'acde', 'aCDe', 0],
  ['an inserted record', 'abCDe', 'axbcde', 'axbCDe', 0],
  ['an edited record', 'abCDe', 'abcxe', 'abCxe', 1],
  ['equal records, of which the first has failed', 'axXXx', 'axxxx', 'axXXx', 0],
  ['equal records that have moved', 'abXXx', 'axxx', 'axXX', 0],
  ['a written record of the part that is done', 'AbC', 'abca', 'abCa', 0],
])('skips what was written, in the case of %s', (_, before, now, expected, gone) => {
  expect(skipped(before, now)).toEqual([expected, gone])
})

test('skips by number if earlier software has saved the state', () => {
  expect(skipped('abCDe', 'abcde', false)).toEqual(['abCDe', 0])
})
