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
/** Each line is a kind and a name of `surface.txt`. After a colon, it may say how the members of that name have changed. */
const removed = (readFileSync(join(directory, 'removed.txt'), 'utf8').match(/.+/g) ?? []).map(
  (line) => line.split(': ') as Entry,
)

/** A kind with a name, and what has happened to it. */
type Entry = [name: string, why?: string]

function covers([name, change]: Entry, [found, why]: Entry): boolean {
  if (change !== undefined) return why === change && found.startsWith(`${name}.`)
  // The options and subcommands of a removed command go with it.
  const isBelow = name.startsWith('command ') && found.replace(/^option /, 'command ').startsWith(`${name} `)
  return why === 'is gone' && (found === name || isBelow)
}

test(`everything that ${version} offered is still there, apart from the names that were removed on purpose`, async () => {
  const words = [join(root, 'test/released/names/surface.ts'), root, directory]
  const { stdout } = await promisify(execFile)(process.execPath, words)
  const problems = Object.entries(JSON.parse(stdout) as Record<string, string>)
  expect(problems.filter((problem) => !removed.some((entry) => covers(entry, problem)))).toEqual([])
  expect(removed.filter((entry) => !problems.some((problem) => covers(entry, problem)))).toEqual([])
}, 600_000)

test('the section Unreleased of the changelog has each removed name in a code span', () => {
  const spans = readUnreleased().match(/`[^`]+`/g) ?? []
  const isNamed = (line: string): boolean => {
    const name = line.startsWith('command ') ? line.replace('command cipherlog ', '') : line.split(/[ .]/).at(-1)!
    return spans.some((span) => new RegExp(`(?<![\\w-])${name}(?![\\w-])`).test(span))
  }
  expect(removed.filter(([line]) => !isNamed(line))).toEqual([])
})
