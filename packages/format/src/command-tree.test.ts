import { createHash } from 'node:crypto'
import { concatBytes, errorCode, fromHex, toHex, utf8 } from '@cipherlog/core'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { commandTree, readExcerpt, writeExcerpt } from './command-tree.ts'

const headsOf = (count: number): Uint8Array[] => Array.from({ length: count }, (_, i) => utf8(`head ${i}`))

/** RFC 6962 §2.1, as it is written there. */
function slowRoot(heads: readonly Uint8Array[]): string {
  const hash = (hex: string): string => createHash('sha256').update(hex, 'hex').digest('hex')
  if (heads.length === 1) return hash(`00${toHex(heads[0]!)}`)
  const split = 2 ** Math.ceil(Math.log2(heads.length) - 1)
  return hash(`01${slowRoot(heads.slice(0, split))}${slowRoot(heads.slice(split))}`)
}

function excerptOf(heads: readonly Uint8Array[], commands: readonly number[]): Uint8Array {
  const levels = commandTree(heads)
  return writeExcerpt(
    heads.length,
    commands,
    (command) => heads[command]!,
    (level, index) => levels[level]![index]!,
  )
}

/** The example of docs/reference/formats/excerpt.md. */
const vector = fromHex(
  [
    '0401',
    '010006686561642031',
    '040006686561642034',
    '305137ace60841d91320853cfe1f7c039d74d1dbed8efa764cf5b64439036db8',
    'f787e391ff7cfd888aaaf2ebde06f18e1ddf1968c933b35f486f19b58e169b2f',
  ].join(''),
)

test('the example of the format page has these bytes and this root', () => {
  expect(excerptOf(headsOf(5), [1, 4])).toEqual(vector)
  expect(toHex(readExcerpt(vector).root)).toBe('3b7224971818a941dca14f639acb41ddea750192ce0de8035c23031f33a716d1')
})

test('an excerpt of any commands gives their heads and the root of RFC 6962', async () => {
  const choices = fc
    .integer({ min: 1, max: 256 })
    .chain((count) => fc.tuple(fc.constant(count), fc.subarray([...Array(count).keys()], { minLength: 1 })))
  await fc.assert(
    fc.property(choices, ([count, commands]) => {
      const heads = headsOf(count).with(0, new Uint8Array(300))
      expect(readExcerpt(excerptOf(heads, commands))).toEqual({
        count,
        commands,
        heads: commands.map((command) => heads[command]),
        root: fromHex(slowRoot(heads)),
      })
    }),
    { numRuns: 50, examples: [[[256, [...Array(256).keys()]]], [[256, [255]]], [[1, [0]]]] },
  )
})

function outcomeOf(bytes: Uint8Array): string | undefined {
  try {
    const { count, root } = readExcerpt(bytes)
    return `${count} ${toHex(root)}`
  } catch (error) {
    return errorCode(error)
  }
}

test.each([
  ['empty', new Uint8Array(0)],
  ['truncated-head', vector.subarray(0, 8)],
  ['missing-sibling', vector.subarray(0, -32)],
  ['trailing-garbage', concatBytes(vector, Uint8Array.of(0))],
  ['repeated-command', vector.with(11, 1)],
  ['descending-commands', vector.with(11, 0)],
  ['command-beyond-count', vector.with(11, 5)],
])('readExcerpt() rejects the vector %s', (_name, bytes) => {
  expect(outcomeOf(bytes)).toBe('ERR_DECODE_VALUE')
})

test('no excerpt with a flipped bit has the same count and root', () => {
  const bytes = excerptOf(headsOf(21), [2, 3, 9, 20])
  const outcomes = [...bytes].flatMap((byte, at) =>
    [...Array(8).keys()].map((bit) => outcomeOf(bytes.with(at, byte ^ (1 << bit)))),
  )
  expect(outcomes).not.toContain(outcomeOf(bytes))
  expect(outcomes).not.toContain(undefined)
})
