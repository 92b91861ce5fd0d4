/**
 * Lets an application's own FTS5 query (sqlite.org/fts5.html, section 3) reach both forms of a text (words.ts).
 *
 * `words` cannot do that alone: FTS5 intersects nested column filters, and `*`, `^` and `NEAR` take no parentheses. So the SQL
 * function `_both_forms` gets each whole FTS5 query for an index of the option `search` (parameters/matches.ts).
 */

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
