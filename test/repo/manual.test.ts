/** The manual stays readable: its pages are short, its terms are defined, and its index is complete. */
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { globSync } from '../support/glob.ts'

const root = join(import.meta.dirname, '../..')
const index = 'docs/README.md'
const glossary = 'docs/reference/glossary.md'

const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const find = (...patterns: string[]): string[] => globSync(patterns, { cwd: root }).toSorted()

/** Generated pages in the folders of `reference` have an index of their own. */
const pages = find('docs/*.md', 'docs/*/*.md', 'docs/*/*/README.md')
const guide = find('docs/start.md', 'docs/{concepts,coding,operating}/*.md')
const pagesForUsers = ['README.md', index, ...guide]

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

/** Commit ids, the numbers of past releases, and older rules. */
const history =
  /[`(][0-9a-f]{7,8}[`)]|(?<![\w.:-])0\.[12]\.0\b|\brules\s+(?:[1-4]|before)\b|\b(?:under|before)\s+rules\b/gi

function mentionsOf(pattern: RegExp, among: readonly string[]): string[] {
  return among.flatMap((page) => (read(page).match(pattern) ?? []).map((words) => `${page}: ${words}`))
}

describe('the manual', () => {
  test('tells users of older releases and rules only on the page about upgrades', () => {
    expect(pagesForUsers.length).toBeGreaterThan(20)
    const upgrade = 'docs/operating/upgrade.md'
    const others = pagesForUsers.filter((page) => page !== upgrade)
    expect(read(upgrade).match(history)).toEqual(expect.arrayContaining(['rules 1', 'before rules']))
    expect(mentionsOf(history, others)).toEqual([])
  })

  test('mentions proving keys only on the pages about circuits and ceremonies', () => {
    const others = guide.filter((page) => !/\/(circuits|ceremony)\.md$/.test(page))
    expect(mentionsOf(/(?:proving|development)\s+key|ceremon/gi, others)).toEqual([])
  })

  test('makes a production cluster with each init command for operators', () => {
    const commands = mentionsOf(/^\w*\$ .*\b(?:cipherlog|cl|kubernetes) init\b.*/gm, find('docs/operating/*.md'))
    expect(commands.length).toBeGreaterThan(3)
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
    const terms = termsOf(read(glossary))
    const isDefined = (words: string) => terms.has(words) || terms.has(words.replace(/s$/, ''))
    const missing = ['README.md', ...pages].flatMap((page) =>
      italicsOf(read(page)).flatMap((words) => (isDefined(words) ? [] : [`${page}: ${words}`])),
    )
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
