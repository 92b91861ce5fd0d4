/** Each security advisory has one row, with an id of its own, a severity, its releases, the fault, and what to do. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'

const read = (path: string): string => readFileSync(join(import.meta.dirname, '../..', path), 'utf8')
const page = read('docs/reference/advisories.md')
const changelog = read('CHANGELOG.md')

/** The newest comes first, and may be unreleased. Releases that share a number are named with their commits. */
const releases = [...changelog.matchAll(/^## (?:Unreleased\s+This will be )?(\d+\.\d+\.\d+)( \(\w+\))?/gm)].map(
  ([, number, commit], _, all) =>
    all.filter((other) => other[1] === number).length > 1 ? `${number}${commit}` : number!,
)

const advisories = page
  .split(/^## Fixed in /m)
  .slice(1)
  .flatMap((section) =>
    (section.match(/^\| CLSA-.*/gm) ?? []).map((row) => {
      const [id, severity, since = '', ...texts] = row.slice(2, -2).split(' | ')
      return { id, severity, since: since.replace(/^`(\w+)`$/, '0.1.0 ($1)'), fixed: section.split('\n')[0]!, texts }
    }),
  )

describe('the advisories', () => {
  test('count down to 1, so that no id is repeated or left out', () => {
    expect(advisories.length).toBeGreaterThanOrEqual(153)
    const ids = advisories.map((_, i) => `CLSA-${String(advisories.length - i).padStart(3, '0')}`)
    expect(advisories.map(({ id }) => id)).toEqual(ids)
  })

  test.for(advisories)('$id has a fault, a remedy, a known severity, and begins before its fix', (advisory) => {
    expect(advisory.texts).toEqual([expect.stringMatching(/\S\.$/), expect.stringMatching(/\S\.$/)])
    expect(['high', 'medium', 'low']).toContain(advisory.severity)
    expect(releases).toContain(advisory.fixed)
    expect(['any', ...releases.slice(releases.indexOf(advisory.fixed) + 1)]).toContain(advisory.since)
  })

  test('are ordered by the release of their fix', () => {
    const order = advisories.map(({ fixed }) => releases.indexOf(fixed))
    expect(order).toEqual(order.toSorted((a, b) => a - b))
  })

  test('are the only ids that the page and the changelog cite', () => {
    const cited = new Set(`${page}${changelog}`.match(/CLSA-\d+/g))
    expect(cited).toEqual(new Set(advisories.map(({ id }) => id)))
  })
})
