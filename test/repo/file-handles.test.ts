/** Yarn's Plug'n'Play replaces the file handles of node:fs/promises. Its own lack some methods, and read nothing without a length. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { globSync } from '../support/glob.ts'

test('the sources use only those calls of a file handle that Yarn implements', () => {
  const lacking = /\.(sync|datasync|utimes|readv|readableWebStream)\(|\.read\(.*, null, |await using .* open\(/
  const users = globSync(join(import.meta.dirname, '../../packages/*/src/**/*.ts'))
    .filter((path) => !/\.(test|fixture)\.ts$/.test(path))
    .map((path) => ({ path, text: readFileSync(path, 'utf8') }))
    .filter(({ text }) => /\bopen\b[^{}]*\} from 'node:fs\/promises'/.test(text))
  expect(users).not.toEqual([])
  expect(users.filter(({ text }) => lacking.test(text)).map(({ path }) => path)).toEqual([])
})
