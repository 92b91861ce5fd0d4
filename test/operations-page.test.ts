/** docs/internals/testing.md names a test for each procedure of docs/OPERATIONS.md, so that a new procedure cannot go without. */
import { existsSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

const page = (name: string): string => readFileSync(new URL(`../docs/${name}`, import.meta.url), 'utf8')

test('every section of the page about operations has a test', () => {
  const sections = [...page('OPERATIONS.md').matchAll(/^##+ (.+)$/gm)].map(([, heading]) => heading!)
  const [, table] = page('TESTING.md').split('## Procedures of OPERATIONS.md')
  const rows = [...table!.split('\n## ')[0]!.matchAll(/^\| (.+?) \| (.+) \|$/gm)].slice(2)
  expect(rows.map(([, section]) => section)).toEqual(sections)
  for (const [, section, tests] of rows) {
    const files = [...tests!.matchAll(/\]\(\.\.\/([^)]+\.test\.ts)\)/g)].map(([, file]) => file!)
    expect(files, section).not.toEqual([])
    for (const file of files) expect(existsSync(new URL(`../${file}`, import.meta.url)), file).toBe(true)
  }
})
