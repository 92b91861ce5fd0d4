/**
 * Cells of an exported table (RFC 4180). No text in them runs as a formula when a spreadsheet opens the file: a tab is put
 * before its first character, as OWASP recommends, and an import of the file takes the tab away.
 */
import type { Value } from '../content.ts'
import { toStrictJson } from './json-text.ts'

/**
 * Where a spreadsheet may see the start of a formula: at the start of a text, and after a character that separates
 * cells in locales with decimal commas. Some locales also accept full-width characters. Spreadsheets drop U+0000 before they read a line.
 */
const formula = String.raw`(^|[;\r\n])([\t\0]*[=+\-@\uff1d\uff0b\uff0d\uff20])`
const [unguarded, guarded] = [new RegExp(formula, 'g'), new RegExp(formula.replace(')(', ')\\t('), 'g')]

const isNumber = (text: string): boolean => /^[-+]?\d+(?:[.,]\d+)?(?:e[-+]?\d+)?$/i.test(text)

/** Puts a tab before each formula, also if there are tabs already. */
export function withoutFormulas(text: string): string {
  return isNumber(text) ? text : text.replaceAll(unguarded, '$1\t$2')
}

/** Undoes {@link withoutFormulas}. */
export function withFormulas(cell: string): string {
  return cell.replaceAll(guarded, '$1$2')
}

/** Empty text is written as `""`, and a field that is not there as nothing. */
export function csvCell(value: Value | undefined): string {
  if (value === undefined || value === null) return ''
  const text = withoutFormulas(textOf(value))
  return /^$|^\s|\s$|[",;|\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}

function textOf(value: Value): string {
  if (typeof value === 'string') return value
  const json = toStrictJson(value)
  // Dates and bytes are text. In lists and objects, a tab before a formula would be invalid JSON.
  return json.startsWith('"') ? (JSON.parse(json) as string) : json.replaceAll(/;(?=[=+\-@])/g, '\\u003b')
}
