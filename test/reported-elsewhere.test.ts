/** docs/internals/reported-elsewhere.md names a test for each report: it must be there, or nobody can confirm what the page says. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

const page = readFileSync(new URL('../docs/internals/reported-elsewhere.md', import.meta.url), 'utf8')
const rows = [...page.matchAll(/^\| .* \| \[[^\]]+\]\(\.\.\/(.+?)\): (.+?) +\|$/gm)].map(([, file, name]) => [
  file!,
  name!,
])

test('every report names a test', () => {
  expect(rows.length).toBe(page.match(/^\| \[/gm)!.length)
  expect(rows.length).toBeGreaterThan(0)
})

test.each(rows)('%s has the test "%s"', (file, name) => {
  expect(readFileSync(new URL(`../${file}`, import.meta.url), 'utf8')).toContain(name)
})
