/**
 * Lets an application's own FTS5 query (sqlite.org/fts5.html, section 3) reach both forms of a text (words.ts).
 *
 * `words` cannot do that alone: FTS5 intersects nested column filters, and `*`, `^` and `NEAR` take no parentheses. So the SQL
 * function `_both_forms` gets each whole FTS5 query for an index of the option `search`.
 */
import { foldCase, type DeclaredColumns } from './columns.ts'
import { tokensOf, unquoted } from './tokens.ts'

interface IndexInQuery {
  /** As the query spells it. */
  readonly name: string
  readonly alias: string
  readonly searchedCount: number
}

const endsCondition =
  /^(?:[),;]|and|or|where|group|having|window|order|limit|union|intersect|except|join|inner|left|right|full|cross|natural)$/

/** Passes each FTS5 query in `sql` through `_both_forms`. `c0 match` becomes a match of the whole index, with a column filter. */
export function withBothForms(sql: string, columns: DeclaredColumns): string {
  if (!/["`[]search /i.test(sql)) return sql
  const searchedCounts = new Map(
    [...columns].map(([table, all]) => [`search ${foldCase(table)}`, all.filter((each) => each.isSearched).length]),
  )
  const tokens = tokensOf(sql)
  const texts = tokens.map(({ text }) => foldCase(text))
  const names = texts.map((text) => (text.startsWith("'") ? text : unquoted(text)))
  const pieces = tokens.map(({ start }, at) => sql.slice(start, tokens[at + 1]?.start))
  const wrap = (first: number, column = 'null'): void => {
    const last = endOf(texts, first) - 1
    if (last < first) return
    pieces[first] = ` _both_forms(${column}, cast(${pieces[first]}`
    // The piece can end with a comment.
    const { start, text } = tokens[last]!
    const tail = sql.slice(start + text.length, tokens[last + 1]?.start)
    pieces[last] = `${pieces[last]!.slice(0, pieces[last]!.length - tail.length)} as text))${tail}`
  }
  // For each open parenthesis, the indexes that its select reads.
  const scopes: IndexInQuery[][] = [[]]
  for (const [at, text] of texts.entries()) {
    const scope = scopes.at(-1) ?? []
    if (text === '(') scopes.push(scope)
    if (text === ')') scopes.pop()
    if (text === 'select') scopes.splice(-1, 1, [])
    const searchedCount = searchedCounts.get(names[at]!) ?? 0
    const next = texts[at + 1] ?? ''
    if (searchedCount > 0 && /^(?:\(|match|==?)$/.test(next)) wrap(at + 2)
    if (searchedCount > 0 && /^(?:from|join|[,.])$/.test(texts[at - 1] ?? '') && !/^(?:\.|match|==?)$/.test(next)) {
      const after = next === '(' ? endOf(texts, at + 2) + 1 : at + 1
      scope.push({ name: tokens[at]!.text, alias: names[texts[after] === 'as' ? after + 1 : after]!, searchedCount })
    }
    if (next !== 'match' || !/^c\d+$/.test(names[at]!)) continue
    const column = names[at]!.slice(1)
    const qualifier = texts[at - 1] === '.' ? names[at - 2] : undefined
    const index = scope.find(
      (each) =>
        Number(column) < each.searchedCount &&
        [undefined, each.alias, foldCase(unquoted(each.name))].includes(qualifier),
    )
    if (index === undefined) continue
    pieces[at] = `${index.name} `
    wrap(at + 2, column)
  }
  return pieces.join('')
}

/** The index of the token after the expression that begins at `first`. */
function endOf(texts: readonly string[], first: number): number {
  let [at, depth] = [first, 0]
  for (; at < texts.length; at++) {
    const text = texts[at]!
    // Some keywords can also name a column.
    const isName = /^\w/.test(text) && (at === first || texts[at - 1] === '.' || texts[at - 1] === '||')
    if (depth === 0 && !isName && endsCondition.test(text)) break
    if (text === '(' || text === 'case') depth++
    if (text === ')' || (text === 'end' && !isName && depth > 0)) depth--
  }
  return at
}

const ftsString = '(?:"[^"]*"?)+'
const bareword = String.raw`[\w\x1a\x80-\uffff]+`
const columnFilter = new RegExp(String.raw`(\{[^{}]*\}|${ftsString}|${bareword})(\s*:)?`, 'g')
const ftsToken = new RegExp(String.raw`NEAR\s*\((?:"[^"]*"|[^"()])*\)|${ftsString}|${bareword}|.`, 'gs')
const ftsOperator = /^(?:AND|OR|NOT|[()])$/

/**
 * The SQL function `_both_forms`. A filter for a column of written text also gets its folded column.
 * @param column - the number of the only column to search.
 * @param writtenPhrases - the written form of each folded phrase that `words` has returned to this statement.
 */
export function inBothForms(
  column: number | undefined,
  query: string,
  writtenPhrases: ReadonlyMap<string, string>,
): string {
  let [result, phrases, depth] = ['', '', 0]
  // Adjacent phrases stay together, because FTS5 implies AND only between phrases.
  const endPhrases = (): void => {
    const written = phrases.replaceAll(new RegExp(ftsString, 'g'), (each) => writtenPhrases.get(each) ?? each)
    result += written === phrases ? phrases : `(${written} OR ${phrases})`
    phrases = ''
  }
  for (const token of query.match(ftsToken) ?? []) {
    if (!ftsOperator.test(token)) {
      phrases += token
      continue
    }
    endPhrases()
    result += token
    if (token === '(') depth++
    // This query would escape the column filter. FTS5 refuses it as it is.
    if (token === ')' && --depth < 0) return query
  }
  endPhrases()
  return (column === undefined ? result : `c${column}: (${result})`).replaceAll(
    columnFilter,
    (whole, names: string, colon?: string) => {
      const numbers = colon === undefined ? null : names.match(/(?<=\bc)\d+\b/gi)
      return numbers === null ? whole : `{${names.replaceAll(/[{}]/g, '')} f${numbers.join(' f')}}:`
    },
  )
}
