/**
 * The parts of an event as the viewer shows them.
 *
 * Invariant: other people have written them, so each text is one line without control or invisible characters.
 */
import { isFields } from '@cipherlog/client/fields'
import type { Value } from '@cipherlog/client/verify'
import { valueText, visibleText } from '@cipherlog/client/verify/disclosure-text'
import { countText } from '../../shell/text.ts'

/** Longer bytes are shown by their size. */
const bytesShownMax = 64

/** A value that is not an object counts as one field. */
export const fieldsOf = (value: Value): { readonly [name: string]: Value } => (isFields(value) ? value : { value })

/** Shows the type too: a text has quotation marks. */
export const exactText = (value: Value): string =>
  valueText(value, (bytes) => (bytes.length > bytesShownMax ? `<${countText(bytes.length)} bytes>` : valueText(bytes)))

export const plainText = (value: Value): string => (typeof value === 'string' ? visibleText(value) : exactText(value))

export const shortened = (text: string, lengthMax: number): string =>
  text.length <= lengthMax ? text : `${text.slice(0, lengthMax).replace(/[\ud800-\udbff]$/, '')}…`

/**
 * The form in which a search compares texts. Lower case alone would tell ß from SS, ı from I, and the two forms of Σ apart.
 * Of İ it leaves a dot behind.
 */
export const searchForm = (text: string): string =>
  text.toLowerCase().toUpperCase().replaceAll('I\u0307', 'I').normalize()

/** A word has a second form if it needs escapes inside an object or an array, as a Windows path does. */
export const formsOfWord = (word: string): string[] => [
  ...new Set([plainText(word), exactText(word).slice(1, -1)].map(searchForm)),
]
