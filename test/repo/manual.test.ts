/** The manual stays readable: its pages are short, its terms are defined, and its index is complete. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'

const root = join(import.meta.dirname, '../..')
const index = 'docs/README.md'
const glossary = 'docs/concepts/glossary.md'

/** A longer page covers more than one task. Split it. */
const wordsMax = 1_500
/** Messages of released versions name these files, so each remains as a pointer to its new pages. */
const pointers = ['docs/KEYS.md', 'docs/MONITORING.md', 'docs/OPERATIONS.md']

const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const find = (...patterns: string[]): string[] => globSync(patterns, { cwd: root }).toSorted()

/** Generated pages in the folders of `reference` have an index of their own. */
const pages = find('docs/*.md', 'docs/*/*.md', 'docs/*/*/README.md')
const pagesForUsers = find('README.md', 'docs/{README,start}.md', 'docs/{concepts,coding,operating}/*.md')

/** Counts code too, but not the punctuation of tables and lists. */
function countWords(text: string): number {
  return text.split(/\s+/).filter((word) => /[\p{L}\p{N}]/u.test(word)).length
}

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

describe('the manual', () => {
  test(`has no page for users with more than ${wordsMax} words`, () => {
    expect(pagesForUsers.length).toBeGreaterThan(20)
    const tooLong = pagesForUsers
      .filter((page) => page !== glossary)
      .map((page) => ({ page, words: countWords(read(page)) }))
      .filter(({ words }) => words > wordsMax)
    expect(tooLong).toEqual([])
  })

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
    expect(pages.filter((page) => ![index, ...pointers, ...linked].includes(page))).toEqual([])
  })
})

test('italicsOf() finds terms across lines, and ignores labels, bold text and code', () => {
  const text =
    'A *Key\nevent*, a _leaf_, *Why:* **bold**, `*code*`, 2 * 3 * 4 and snake_case_name.\n```\n*block*\n```\n'
  expect(italicsOf(text)).toEqual(['key event', 'leaf'])
})
