import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { normalized } from './normalize.ts'

const forms = ['NFC', 'NFD', 'NFKC', 'NFKD'] as const
const characters = Array.from({ length: 0x110000 }, (_, code) => String.fromCodePoint(code))
const marks = characters.filter((each) => /[\p{M}\uff9e\uff9f]/u.test(each))

test('normalized() gives the result of the runtime for long runs of any marks', async () => {
  const letter = fc.constantFrom('', 'a', 'ệ', 'ᾂ', 'Σ', 'ｶ', '가', '\u1100\u1161', 'ﬃ', '\ud800', '😀')
  const mark = fc.oneof(
    fc.constantFrom(...marks),
    fc.constantFrom(...'\u0301\u0302\u0316\u0323\u0344\u0345\u0f73\uff9e'),
  )
  const run = fc.tuple(letter, fc.array(mark, { minLength: 130, maxLength: 200 })).map((parts) => parts.flat().join(''))
  await fc.assert(
    fc.property(fc.array(run, { minLength: 2, maxLength: 4 }), (runs) => {
      const text = runs.join('')
      for (const form of forms) expect(normalized(text, form)).toBe(text.normalize(form))
    }),
    { seed: 1 },
  )
})

test('the runtime has no mark to move in a long run, whichever characters make it', () => {
  const hasClass = (part: string) => `\u0345${part}\u0334`.normalize('NFD') !== `\u0345${part}\u0334`
  const movable = characters.filter((each) => hasClass(Array.from(each.normalize('NFKD'))[0]!))
  expect(movable.filter((each) => !marks.includes(each))).toEqual([])
  const text = `a${movable.toReversed().join('').repeat(3)}`
  const expected = text.normalize('NFKD')
  const runtime = vi.spyOn(String.prototype, 'normalize')
  onTestFinished(() => runtime.mockRestore())
  normalized(text, 'NFKC')
  expect(runtime.mock.contexts.at(-1)).toBe(expected)
})
