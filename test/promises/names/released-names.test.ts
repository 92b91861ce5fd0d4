/**
 * Promise to those who upgrade: every name that the newest release offered is still there, with a type that fits, unless its
 * `removed.txt` and the changelog name it.
 */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { readUnreleased } from '../../released/changelog.ts'
import { newestRelease } from '../../released/releases.ts'

const root = join(import.meta.dirname, '../../..')
const { directory, version } = newestRelease
/** Each line is a kind and a name of `surface.txt`. */
const removed = readFileSync(join(directory, 'removed.txt'), 'utf8').match(/.+/g) ?? []

/** The options and subcommands of a removed command go with it. */
const covers = (line: string, problem: string): boolean =>
  problem === line || (line.startsWith('command ') && problem.replace(/^option /, 'command ').startsWith(`${line} `))

test(`everything that ${version} offered is still there, apart from the names that were removed on purpose`, async () => {
  const words = [join(root, 'test/released/names/surface.ts'), root, directory]
  const { stdout } = await promisify(execFile)(process.execPath, words)
  const problems = Object.entries(JSON.parse(stdout) as Record<string, string>)
  expect(problems.filter(([name, why]) => why !== 'is gone' || !removed.some((line) => covers(line, name)))).toEqual([])
}, 600_000)

test('the section Unreleased of the changelog has each removed name in a code span', () => {
  const spans = readUnreleased().match(/`[^`]+`/g) ?? []
  const isNamed = (line: string): boolean => {
    const name = line.startsWith('command ') ? line.replace('command cipherlog ', '') : line.split(/[ .]/).at(-1)!
    return spans.some((span) => new RegExp(`(?<![\\w-])${name}(?![\\w-])`).test(span))
  }
  expect(removed.filter((line) => !isNamed(line))).toEqual([])
})
