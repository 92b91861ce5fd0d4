/**
 * Divides and folds the words of records and of searches. The runtime's Unicode tables decide, because those of SQLite end at
 * Unicode 6.1, and take every later character for a letter.
 *
 * A text has two forms: as written, for excerpts and direct FTS5 queries, and folded. The folded form of a word finds all its spellings.
 */
import { normalized, utf8 } from '@cipherlog/core'

/** In UTF-16 units. It bounds the work before the terms can be counted. */
const searchLengthMax = 1024
/** FTS5 reads the index once for each term. With many more, its ranking would dominate, which takes quadratic time. */
const searchTermsMax = 64

const letter = String.raw`[\p{L}\p{N}\p{Co}]`
/**
 * These scripts put no spaces between words, or none before particles. Each character is a term, so that a phrase finds any part of
 * a text. Script extensions include shared characters, such as the long-vowel mark ー.
 */
const unspaced = `[${['Han', 'Hiragana', 'Katakana', 'Hangul', 'Thai', 'Lao', 'Khmer', 'Myanmar'].map((name) => `\\p{scx=${name}}`).join('')}]`
const spaced = `[${letter}--${unspaced}]`
const term = new RegExp(
  String.raw`${spaced}[${spaced}\p{M}]{0,${searchLengthMax}}|${letter}\p{M}*|\p{Regional_Indicator}{2}|[\p{Extended_Pictographic}--[\p{Sm}\p{P}]]`,
  'gv',
)

/** Unicode does not decompose these letters, but people type them so. */
const plainLetters: Readonly<Record<string, string>> = {
  ø: 'o',
  đ: 'd',
  ð: 'd',
  ł: 'l',
  ħ: 'h',
  ŧ: 't',
  æ: 'ae',
  œ: 'oe',
  þ: 'th',
  ς: 'σ',
  ʼ: "'",
}
const specialLetter = new RegExp(`[${Object.keys(plainLetters).join('')}]`, 'g')

function termsOf(text: string): string[] {
  const spaced = text
    .replaceAll(/\p{Variation_Selector}|\xad|\u200d|\u2060/gu, '')
    // No script has more than 30 marks in a row (UAX #15, "Stream-Safe Text Format").
    .replaceAll(/[\p{M}\uff9e\uff9f]{31,4096}/gu, ' ')
    // Signs such as ™ and ½ decompose into letters and digits, which must not join their neighbours.
    .replaceAll(/(?!\p{Regional_Indicator})[\p{S}¼-¾⅐-⅟]/gu, ' $& ')
  const folded = normalized(spaced, 'NFKD')
    .replaceAll(/(?<=[\p{sc=Latin}\p{sc=Greek}\d])\p{M}+/gu, '')
    // The way through capitals unites ß with ss, and ı with i.
    .toLowerCase()
    .toUpperCase()
    .toLowerCase()
    .replaceAll(specialLetter, (each) => plainLetters[each]!)
  // An accent that has formed no letter marks the stress.
  return (
    normalized(folded)
      .replaceAll(/[\u0300-\u036f]/g, '')
      .match(term) ?? []
  )
}

/** Programs read the written form, so it must stay as it is, although this list is shorter than {@link unspaced}. */
const setApart = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]\p{M}*/gu

export function writtenForm(text: string): string {
  if (!/[\x80-\uffff]/.test(text)) return text
  const kept = text
    .replaceAll(/[\p{Variation_Selector}\xad]/gu, '')
    // As in termsOf, a long run of marks is no part of a word.
    .replaceAll(/(?<=\p{M}{30})\p{M}{1,4096}/gu, '')
  return normalized(kept).replaceAll(setApart, '|$&|')
}

/** SQLite's tokenizer drops most emoji. So each is followed by its bytes as variation selectors, which are invisible, and form a token. */
const withToken = (emoji: string): string =>
  emoji + String.fromCodePoint(...Array.from(utf8(emoji), (byte) => 0xe0100 + byte - 0x80))

const foldedForm = (text: string): string =>
  termsOf(text)
    .join(' ')
    .replaceAll(/\p{So}+/gu, withToken)

/** The listed characters are common ones for which SQLite's tokenizer gives the same terms from both forms. */
const needsFolding = /[[^\0-\x7f\xa0-§«°»¿-žЀ-џẠ-ỹ‐-‧€、。ぁ-ゖァ-ヺ一-鿌][ÆÐØÞßæðøþĐđĦħıĲĳĿ-łŉŒœŦŧ]]/v

/** The folded form, or null if the written form is known to have the same terms. */
export function furtherForm(text: string): string | null {
  if (!needsFolding.test(text)) return null
  const folded = foldedForm(text)
  return folded === writtenForm(text) ? null : folded
}

const phraseOf = (text: string): string => `"${text.replaceAll('"', '""')}"`

export type WordForm = 'folded' | 'either'

/**
 * The FTS5 query for the rows that have all the words. Each word is a quoted phrase, so none is an operator.
 * @throws RangeError if the text exceeds a limit.
 */
export function allWords(text: string, form: WordForm = 'either'): string {
  if (text.length > searchLengthMax)
    throw new RangeError(`a search takes at most ${searchLengthMax} characters; shorten its text`)
  const words = text.split(/[\s\0]+/)
  const spellings = new Map(words.map((word) => [foldedForm(word), word]))
  spellings.delete('')
  if ([...spellings.keys()].join(' ').split(' ').length > searchTermsMax)
    throw new RangeError(
      `a search takes at most ${searchTermsMax} words, or as many characters of a script without spaces; shorten its text`,
    )
  // SQLite takes a recent sign, such as ₿, for a word.
  if (spellings.size === 0) return phraseOf(writtenForm(words.slice(0, searchTermsMax).join(' ')))
  const parts = [...spellings].map(([folded, word]) => {
    if (form === 'folded' || furtherForm(word) === null) return phraseOf(folded)
    return `(${phraseOf(writtenForm(word))} OR ${phraseOf(folded)})`
  })
  // FTS5 implies AND only between phrases.
  return parts.join(parts.some((part) => part.startsWith('(')) ? ' AND ' : ' ')
}

/** For each word whose two forms can have different terms, its folded and its written phrase. */
export const phrasePairsOf = (text: string): [folded: string, written: string][] =>
  text
    .split(/[\s\0]+/)
    .filter((word) => furtherForm(word))
    .map((word) => [phraseOf(foldedForm(word)), phraseOf(writtenForm(word))])

/**
 * A query that may join the result of `words` to other text gets only folded phrases, because `*`, `^` and `NEAR` take no parentheses.
 * both-forms.ts adds the written ones to the joined text.
 */
export const wordFormIn = (sql: string): WordForm => (/\|\||concat|printf|format/i.test(sql) ? 'folded' : 'either')

/** Whether a query reads an index of the option `search`, and whether one of the application's schema. */
export interface TextIndexes {
  readonly ofSearch: boolean
  readonly ofSchema: boolean
}

/** The SQL function `words`. An index of the schema holds unfolded text, and has a tokenizer of its own. */
export function wordsFor(text: string, indexes: TextIndexes | undefined, form: WordForm): string {
  // This also checks the limits.
  const forSearch = allWords(text, form)
  if (indexes?.ofSchema !== true) return forSearch
  const words = new Set(normalized(text.replaceAll(/[\p{Variation_Selector}\xad]/gu, '')).split(/[\s\0]+/))
  const written = [...words].map(phraseOf).join(' ')
  return indexes.ofSearch && written.toLowerCase() !== forSearch ? `(${forSearch} OR ${written})` : written
}
