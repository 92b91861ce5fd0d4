/** Each security advisory has an id of its own, a severity, its versions, and a row in the index that says the same. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'

const read = (path: string): string => readFileSync(join(import.meta.dirname, '../..', path), 'utf8')
const page = read('docs/reference/advisories.md')
const changelog = read('CHANGELOG.md')

/** The newest comes first. Releases that share a number are named with their commits. */
const releases = [...changelog.matchAll(/^## .*?(\d+\.\d+\.\d+)( \(\w+\))?/gm)].map(([, number, commit], _, all) =>
  all.filter((other) => other[1] === number).length > 1 ? `${number}${commit}` : number!,
)

const advisories = page
  .split(/^### /m)
  .slice(1)
  .map((section) => {
    const [title = '', facts = '', text = ''] = section.split('\n\n')
    const [, id, severity, affected = '', fixed = ''] =
      /^\*\*(CLSA-\d{3})\*\* · severity: (.+) · affected: (.+) · fixed in: (.+)$/.exec(facts) ?? []
    const anchor = title
      .toLowerCase()
      .replaceAll(/[^\w -]/g, '')
      .replaceAll(' ', '-')
    return { title, anchor, id, severity, affected, fixed, text }
  })

describe('the advisories', () => {
  test('count down to 1, so that no id is repeated or left out', () => {
    expect(advisories.length).toBeGreaterThanOrEqual(45)
    const ids = advisories.map((_, i) => `CLSA-${String(advisories.length - i).padStart(3, '0')}`)
    expect(advisories.map(({ id }) => id)).toEqual(ids)
  })

  test.for(advisories)('$id has a text, a known severity, and ends with the release before its fix', (advisory) => {
    expect(advisory.text).not.toBe('')
    expect(['high', 'medium', 'low']).toContain(advisory.severity)
    const affected = advisory.affected.replace(/^up to /, '').split(' to ')
    expect(releases).toEqual(expect.arrayContaining([...affected, advisory.fixed]))
    expect(affected.at(-1)).toBe(releases[releases.indexOf(advisory.fixed) + 1])
  })

  test('are in the index with the same facts', () => {
    const rows = advisories.map(
      ({ id, title, anchor, severity, affected, fixed }) =>
        `| ${id} | [${title}](#${anchor}) | ${severity} | ${affected} | ${fixed} |`,
    )
    expect(page.match(/^\| CLSA-.*/gm)).toEqual(rows)
  })

  test('keep the anchors that the security policy had', () => {
    const earlier = [...read('SECURITY.md').matchAll(/<a id="(.+?)">/g)].map(([, anchor]) => anchor)
    expect(earlier).toHaveLength(32)
    expect(advisories.map(({ anchor }) => anchor)).toEqual(expect.arrayContaining(earlier))
  })
})
