// SPDX-License-Identifier: GPL-3.0-or-later
import { expect, test } from 'vitest'
import { brokenRule, unconstrainedLines } from './broken-rule.ts'

test('a failure names the innermost line of the application, and the lines that use it', () => {
  const source = '// template Fits\ntemplate Is_2() {\n  in === 2;\n}\ntemplate Rule() {\n  Is_2()(value[0]);\n}'
  const failure = (...frames: string[]) =>
    `Assert Failed. ${frames.map((frame) => `Error in template ${frame}\n`).join('')}`
  const frame = 'CipherlogFrame_9 line: 45'
  expect(brokenRule('two', source, failure('Fits_1 line: 1', 'Is_2_7 line: 3', 'Rule_8 line: 6', frame))).toMatchObject(
    {
      message: 'It breaks line 3 (used in line 6) of the rule two: in === 2;',
      details: { circuit: 'two', line: 3 },
    },
  )
  expect(brokenRule('two', source, failure('Fits_1 line: 1', frame))).toBeUndefined()
})

test('lines with assert or a hint are named, and comments are not', () => {
  const lines = unconstrainedLines(
    '/* assert(a);\n x <-- 1 */ a === b;\nassert (a > 1); // ok\nx <-- a; y <== x; // <--',
  )
  expect(lines.map((line) => line.split(':')[0])).toEqual(['Line 3', 'Line 4'])
})
