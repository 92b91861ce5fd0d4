/** Finds the character that separates the fields of a table, from its first lines. It refuses to guess between two. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { nameAmong } from '@cipherlog/value/fields'

const separators = [',', ';', '\t', '|']
/** Rows in which the names of the columns are looked for. */
export const headerRowsMax = 20

/** The value of `--separator`. @throws UsageError unless it is `tab` or one character that can separate fields. */
export function parseSeparator(text: string): string {
  if (text === 'tab' || text === '\\t') return '\t'
  if (/^[^"\r\n]$/u.test(text)) return text
  throw new UsageError(`--separator takes one character, such as ';', or the word tab; not ${JSON.stringify(text)}.`)
}

/**
 * @param begin - the first lines of the table.
 * @param name - the name of the source, for errors.
 * @param needed - columns that the table must have.
 * @throws UsageError if two separators fit equally well.
 */
export function separatorOf(begin: string, name: string, needed: readonly string[]): string {
  const linesOf = (text: string): string[] => text.split(/\r\n|\r|\n/).slice(0, headerRowsMax)
  const lines = linesOf(begin.replaceAll(/"[^"]*"/g, ''))
  const regularity = (separator: string): number => {
    const counts = lines.map((line) => line.split(separator).length - 1).filter((count) => count > 0)
    return Math.max(0, ...counts.map((count) => counts.filter((other) => other === count).length))
  }
  const givesNeeded = (separator: string): boolean =>
    linesOf(begin.replaceAll('"', '')).some((line) => {
      const names = line.split(separator)
      return names.length > 1 && needed.every((column) => nameAmong(names, column) !== undefined)
    })
  let candidates = separators.filter((separator) => regularity(separator) > 0)
  /** Evidence that rules out every candidate says nothing. */
  const prefer = (fits: (separator: string) => boolean): void => {
    if (candidates.some(fits)) candidates = candidates.filter(fits)
  }
  if (needed.length > 0) prefer(givesNeeded)
  const best = Math.max(...candidates.map(regularity))
  prefer((separator) => regularity(separator) === best)
  if (/\.(?:tsv|tab)$/i.test(name)) prefer((separator) => separator === '\t')
  if (arePadding(lines)) prefer((separator) => separator !== '\t')
  if (areDecimalCommas(lines)) prefer((separator) => separator !== ',')
  if (candidates.length <= 1) return candidates[0] ?? ','
  const shown = candidates.map((separator) => (separator === '\t' ? 'tab' : `'${separator}'`))
  throw new UsageError(
    `${name} can be split at ${shown.join(' or at ')} equally well. Name the separator, such as --separator ${shown[0]}.`,
  )
}

/** Whether every tab is beside another separator, or at the end of a line. */
function arePadding(lines: readonly string[]): boolean {
  return lines.every((line) => line.split(/[,;|]/).every((field) => !field.trim().includes('\t')))
}

/** Whether commas are only punctuation in the first line that has one, and only within numbers below it. */
function areDecimalCommas(lines: readonly string[]): boolean {
  const [first = '', ...others] = lines.filter((line) => line.includes(','))
  const isNumber = (field: string): boolean => /^[^\d,]*\d[\d. ]*,\d+[^\d,]*$/.test(field)
  const fields = others.flatMap((line) => line.split(/[;\t|]/)).filter((field) => field.includes(','))
  return !/,(?! )/.test(first) && fields.length > 0 && fields.every(isNumber)
}
