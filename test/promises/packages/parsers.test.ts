/** Feeds the project's own parsers long and malformed input. A failure prints its seed, and `CIPHERLOG_SEED` repeats it. */
import { concatBytes } from '@cipherlog/core'
import * as fc from 'fast-check'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import { outcomeOf, parsers } from '../../support/parsers.ts'

/** Replaces some bytes by others, by a repeated part of the input, or cuts the input off. */
const edit = fc.record({
  at: fc.nat(),
  removed: fc.constantFrom(0, 1, 1, 4, Infinity),
  inserted: fc.oneof(
    fc.uint8Array({ maxLength: 4 }),
    fc.record({ length: fc.nat(12), times: fc.constantFrom(1, 2, 300, 5000) }),
  ),
})
type Edit = typeof edit extends fc.Arbitrary<infer T> ? T : never

function edited(input: Uint8Array, { at: anywhere, removed, inserted }: Edit): Uint8Array {
  const at = anywhere % (input.length + 1)
  const parts =
    inserted instanceof Uint8Array ? [inserted] : Array(inserted.times).fill(input.subarray(at, at + inserted.length))
  return concatBytes(input.subarray(0, at), ...parts, input.subarray(at + removed))
}

describe.each(Object.entries(parsers))('the parser of %s', (_name, parser) => {
  const isValueOrNamed = (input: Uint8Array) => expect(outcomeOf(parser, input)).toMatch(/^(value|ERR_\w+)$/)

  test('accepts valid input', () => expect(parser.parse(parser.valid)).toBeDefined())

  test('gives a value or a named error for changed input', async () => {
    const changed = fc.array(edit, { minLength: 1, maxLength: 3 }).map((edits) => edits.reduce(edited, parser.valid))
    await fc.assert(
      fc.property(fc.oneof(changed, changed, fc.uint8Array()), (input) => void isValueOrNamed(input)),
      { seed, numRuns: 400 },
    )
  })

  test.each(Object.entries(parser.long))(
    'gives a value or a named error for long input with %s',
    async (_kind, make) => {
      const long = make(600_000)
      isValueOrNamed(long)
      await fc.assert(
        fc.property(edit, (change) => void isValueOrNamed(edited(long, change))),
        { seed, numRuns: 2 },
      )
    },
  )
})

test('a message that arrives in very many pieces is reassembled', () => {
  const { parse, long } = parsers['a stream in pieces of three bytes']!
  expect(parse(long['one message']!(600_000))).toBe(1)
})

test('an answer with more parts than any page has is refused before they fill the memory', () => {
  const parser = parsers['an answer with values']!
  expect(outcomeOf(parser, parser.long['empty leaves']!(600_000))).toBe('ERR_DECODE_ENVELOPE')
})
