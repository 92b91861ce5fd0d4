/** The manual stays readable: it keeps its budgets, its terms are defined, and its index is complete. */
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { nodeVersion } from '@cipherlog/server'
import { describe, expect, test } from 'vitest'
import { releases } from '../released/releases.ts'
import { globSync } from '../support/glob.ts'

const root = join(import.meta.dirname, '../..')
const index = 'docs/README.md'
const glossary = 'docs/reference/glossary.md'

const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const find = (...patterns: string[]): string[] => globSync(patterns, { cwd: root }).toSorted()

/** Generated pages in the folders of `reference` have an index of their own. */
const pages = find('docs/*.md', 'docs/*/*.md', 'docs/*/*/README.md')
const guide = find('docs/start.md', 'docs/{concepts,coding,operating}/*.md')
const upgrade = 'docs/operating/upgrade.md'

/** These pages are generated, or are specifications, and nobody reads them from start to end. */
const forLookingUp = find(
  'docs/ERRORS.md',
  'docs/reference/{agent,commands,configuration,protocol,telemetry,verification,warnings}.md',
  'docs/reference/{api,formats}/*.md',
)
const handWritten = ['README.md', ...find('docs/**/*.md').filter((page) => !forLookingUp.includes(page))]
const security = find('docs/reference/{threat-model,audit-scope,advisories}.md')

/** In words, which are what `wc -w` counts. The parts may not all use their room, because the whole has less. */
const budgets: readonly (readonly [part: string, pages: string[], wordsMax: number])[] = [
  ['what a new user must read', find('README.md', 'docs/start.md', 'docs/concepts/*.md'), 4_500],
  ['the guide for applications', find('docs/coding/*.md'), 20_000],
  ['the pages for operators', find('docs/operating/*.md'), 16_500],
  ['the reference', handWritten.filter((page) => /reference/.test(page) && !security.includes(page)), 14_500],
  ['the pages on security', security, 15_000],
  ['the internals', find('docs/internals/*.md'), 12_000],
  ['the whole manual', handWritten, 80_000],
  ['the changelog', ['CHANGELOG.md'], 5_000],
]

/** A label that ends with a colon, such as the "Why:" before a reason, is not a term. */
function italicsOf(text: string): string[] {
  const prose = text.replaceAll(/^ *```[^]*?^ *```$/gm, '').replaceAll(/`[^`]*`/g, 'code')
  const italics = prose.matchAll(/(?<![\w*\\])([*_])(\p{L}[^*_]*?)(?<![\s:])\1(?![\w*])/gu)
  return [...italics].map(([, , words]) => words!.replaceAll(/\s+/g, ' ').toLowerCase())
}

/** The first cell of each row of a table names one term, or several with commas between them. */
function termsOf(text: string): Set<string> {
  const cells = [...text.matchAll(/^\| (.+?) \|/gm)].map(([, cell]) => cell!.toLowerCase())
  return new Set(cells.flatMap((cell) => cell.split(', ')))
}

const releaseNames = releases.flatMap(({ name, version }) => [name, version]).filter((name) => name !== nodeVersion)
const pastRelease = new RegExp(`(?<![\\w.:-])(?:${releaseNames.map(RegExp.escape).join('|')})(?!\\.?\\d)`, 'g')
const olderRules = /\brules\s+(?:[1-7]|before)\b|\b(?:under|before)\s+rules\b/gi

function mentionsOf(pattern: RegExp, among: readonly string[]): string[] {
  return among.flatMap((page) => (read(page).match(pattern) ?? []).map((words) => `${page}: ${words}`))
}

describe('the manual', () => {
  test.for(budgets)('keeps %s within its budget', ([, among, wordsMax]) => {
    expect(among).not.toEqual([])
    expect(mentionsOf(/\S+/g, among).length).toBeLessThanOrEqual(wordsMax)
  })

  test('names past releases only in the upgrade, the advisories and the formats', () => {
    const others = find('README.md', 'docs/**/*.md').filter(
      (page) => !/\/(upgrade.md|advisories.md|formats\/)/.test(page),
    )
    expect(read(upgrade).match(pastRelease)).toContain('0.6.0')
    expect(mentionsOf(pastRelease, others)).toEqual([])
  })

  test('tells users of older rules only on the page about upgrades', () => {
    const others = ['README.md', index, ...guide].filter((page) => page !== upgrade)
    expect(read(upgrade)).toMatch(olderRules)
    expect(mentionsOf(olderRules, others)).toEqual([])
  })

  test('mentions proving keys only on the page about circuits', () => {
    const others = guide.filter((page) => !page.endsWith('/circuits.md'))
    expect(mentionsOf(/(?:proving|development)\s+key|ceremon/gi, others)).toEqual([])
  })

  test('makes a production cluster with each init command for operators', () => {
    const commands = mentionsOf(/^\w*\$ .*\b(?:cipherlog|cl|kubernetes) init\b.*/gm, find('docs/operating/*.md'))
    // On hosts, in containers, and on Kubernetes.
    expect(commands).toHaveLength(3)
    expect(commands.filter((command) => command.includes('--mode'))).toEqual([])
  })

  test.for(['client', 'server', 'cluster', 'recovery', 'cli'])(
    'lists the folders of %s on the architecture page',
    (name) => {
      const table = read('docs/internals/architecture.md').split(`| folder of [${name}/src]`)[1]!.split('\n\n')[0]!
      const listed = [...termsOf(table)].flatMap((cell) => /^`(.+)\/`$/.exec(cell)?.[1] ?? [])
      // A table that names one subfolder of a folder must name all of them.
      const parents = new Set(['.', ...listed.map((folder) => dirname(folder))])
      const folders = [...parents].flatMap((parent) =>
        readdirSync(join(root, 'packages', name, 'src', parent), { withFileTypes: true })
          .filter((entry) => entry.isDirectory())
          .map((entry) => join(parent, entry.name)),
      )
      const expected = folders.filter((folder) => !parents.has(folder) && !/\b(fixtures|long)$/.test(folder))
      expect(listed.toSorted()).toEqual(expected.toSorted())
    },
  )

  test('defines in its glossary each term that it sets in italics', () => {
    const missing = ['README.md', ...pages].flatMap((page) => {
      // The protocol has a table of further terms.
      const terms = termsOf(read(glossary) + (page.endsWith('/protocol.md') ? read(page) : ''))
      const isDefined = (words: string) => terms.has(words) || terms.has(words.replace(/s$/, ''))
      return italicsOf(read(page)).flatMap((words) => (isDefined(words) ? [] : [`${page}: ${words}`]))
    })
    expect(missing).toEqual([])
  })

  test('links every page from its index', () => {
    const linked = [...read(index).matchAll(/\]\(([^)#]+)/g)].map(([, target]) => join('docs', target!))
    expect(pages.filter((page) => ![index, ...linked].includes(page))).toEqual([])
  })
})

test('italicsOf() finds terms across lines, and ignores labels, bold text and code', () => {
  const text =
    'A *Key\nevent*, a _leaf_, *Why:* **bold**, `*code*`, 2 * 3 * 4 and snake_case_name.\n```\n*block*\n```\n'
  expect(italicsOf(text)).toEqual(['key event', 'leaf'])
})
