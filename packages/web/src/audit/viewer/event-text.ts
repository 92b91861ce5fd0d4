/**
 * The parts of an event as the viewer shows them.
 *
 * Invariant: other people have written them, so a control or invisible character is spelt out unless its effect can be seen.
 */
import { normalized } from '@cipherlog/core'
import { isFields } from '@cipherlog/value/fields'
import type { Value } from '@cipherlog/verify'
import { valueText, visibleText } from '@cipherlog/verify/disclosure/disclosure-text'
import { countText } from '../../shell/text.ts'

/** Longer bytes are shown by their size. */
const bytesShownMax = 64

const virama = String.raw`[\u094d\u09cd\u0a4d\u0acd\u0b4d\u0bcd\u0c4d\u0ccd\u0d4d\u0dca]`
const arabic = String.raw`[\p{Script=Arabic}&&\p{L}]`
/** The Arabic letters that join the next one. After the others, a joiner changes nothing. */
const joining = String.raw`[${arabic}--[\u0621-\u0625\u0627\u0629\u062f-\u0632\u0648\u0671-\u0677\u0688-\u0699\u06c0\u06c3-\u06cb\u06cd\u06cf\u06d2-\u06d5]]`
/** The sequences in which invisible characters shape a text: emoji, and about the contexts of RFC 5892, appendices A.1 and A.2. */
const shaped = new RegExp(
  `(${[
    String.raw`(?=\p{Extended_Pictographic}|[#*0-9]\ufe0f)\p{RGI_Emoji}`,
    String.raw`(?<=${virama})[\u200c\u200d]`,
    String.raw`(?<=\p{L})\u200d(?=${virama})`,
    String.raw`(?<=${joining}\p{Mn}?)(?:\u200c(?=${arabic})|\u200d(?!\p{Mn}?${arabic}))`,
  ].join('|')})`,
  'v',
)

/** `split` puts the matches at the odd places. */
const marked = (line: string): string =>
  line
    .split(shaped)
    .map((part, i) => (i % 2 === 1 ? part : visibleText(part)))
    .join('')

const bytesText = (bytes: Uint8Array): string =>
  bytes.length > bytesShownMax ? `<${countText(bytes.length)} bytes>` : valueText(bytes)

/** A text has quotation marks, so that it looks like no other type. Nothing is marked yet. */
export function typedText(value: Value): string {
  if (typeof value === 'string') return `"${value.replaceAll(/["\\]/g, '\\$&')}"`
  if (Array.isArray(value)) return `[${(value as readonly Value[]).map(typedText).join(', ')}]`
  if (!isFields(value)) return valueText(value, bytesText)
  const fields = Object.entries(value).map(([name, inner]) => `${typedText(name)}: ${typedText(inner)}`)
  return `{${fields.join(', ')}}`
}

/** Line breaks stay only between visible characters, because elsewhere nobody would notice them. */
export function shownText(value: Value, lengthMax: number, linesMax = 1): string {
  // Marking never shortens a text, so only its beginning is needed. The margin holds the longest emoji.
  const start = (typeof value === 'string' ? value : typedText(value)).slice(0, 2 * lengthMax + 32)
  const from = start.length - start.trimStart().length
  const to = Math.max(from, start.trimEnd().length)
  const lines = linesMax === 1 ? [start.slice(from, to)] : start.slice(from, to).split(/\r?\n/)
  const end = lines.length > linesMax ? '…' : marked(start.slice(to))
  const text = marked(start.slice(0, from)) + lines.slice(0, linesMax).map(marked).join('\n') + end
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax).replace(/[\ud800-\udbff]$/, '')}…`
}

/** The values at any depth, without the names of their fields. */
export function valuesText(value: Value): string {
  if (typeof value === 'string') return value
  if (Array.isArray(value) || isFields(value)) return (Object.values(value) as Value[]).map(valuesText).join('\n')
  return typedText(value)
}

/** Accents, the optional vowels of Hebrew and Arabic, and invisible characters. The marks of other scripts spell other words. */
const ignored = /[\u0300-\u036f]|[\u0591-\u05bd]|[\u064b-\u0652]|\p{Default_Ignorable_Code_Point}/gu
/** Unicode does not take these apart. */
const plainLetters: Readonly<Record<string, string>> = { Ø: 'O', Ł: 'L', Đ: 'D', Ħ: 'H', Æ: 'AE', Œ: 'OE' }

/** The form in which a search compares texts. Lower case alone would tell ß from SS, ı from I, and the two forms of Σ apart. */
export function searchForm(text: string): string {
  const letters = normalized(text.toLowerCase().toUpperCase(), 'NFD').replaceAll(ignored, '')
  return normalized(letters.replaceAll(/[ØŁĐĦÆŒ]/g, (letter) => plainLetters[letter]!))
}

const unquoted = (word: string): string => word.replaceAll(/\\(["\\])|^[[{]*["“]|["”][\]},:]*$/g, '$1') || word

/** A word has a second form if it was copied from a quoted text, with its quotation marks or with the escapes of a Windows path. */
export const formsOfWord = (word: string): string[] => [...new Set([word, unquoted(word)].map(searchForm))]
