/**
 * Divides and folds the words of records and of searches. The runtime's Unicode tables decide, because those of SQLite end at
 * Unicode 6.1, and take every later character for a letter.
 */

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
  String.raw`${spaced}[${spaced}\p{M}]{0,${searchLengthMax}}|${letter}\p{M}*|\p{Regional_Indicator}{2}|\p{Extended_Pictographic}`,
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
  const folded = text
    .replaceAll(/\p{Variation_Selector}|\xad|\u200d|\u2060/gu, '')
    // Normalization takes quadratic time on a run of marks, and no script has more than 30 (UAX #15, "Stream-Safe Text Format").
    .replaceAll(/[\p{M}\uff9e\uff9f]{31,4096}/gu, ' ')
    // Signs such as ™ and ½ decompose into letters and digits, which must not join their neighbours.
    .replaceAll(/(?!\p{Regional_Indicator})[\p{S}¼-¾⅐-⅟]/gu, ' $& ')
    .normalize('NFKD')
    .replaceAll(/(?<=[\p{sc=Latin}\p{sc=Greek}\d])\p{M}+/gu, '')
    // The way through capitals unites ß with ss, and ı with i.
    .toLowerCase()
    .toUpperCase()
    .toLowerCase()
    .replaceAll(specialLetter, (each) => plainLetters[each]!)
    .normalize('NFC')
    // An accent that has formed no letter marks the stress.
    .replaceAll(/[\u0300-\u036f]/g, '')
  return folded.match(term) ?? []
}

/** The form in which a record reaches SQLite's tokenizer, which treats ASCII as {@link termsOf} does. */
export const searchable = (text: string): string => (/[\x80-\uffff]/.test(text) ? termsOf(text).join(' ') : text)

/**
 * The FTS5 query for the rows that have all the words. Each word is a quoted phrase, so none is an operator.
 * @throws RangeError if the text exceeds a limit.
 */
export function allWords(text: string): string {
  if (text.length > searchLengthMax)
    throw new RangeError(`a search takes at most ${searchLengthMax} characters; shorten its text`)
  const phrases = [...new Set(text.split(/[\s\0]+/).map((word) => termsOf(word).join(' ')))].filter(
    (each) => each !== '',
  )
  if (phrases.join(' ').split(' ').length > searchTermsMax)
    throw new RangeError(
      `a search takes at most ${searchTermsMax} words, or as many characters of a script without spaces; shorten its text`,
    )
  return `"${phrases.join('" "')}"`
}

/** Whether a query reads an index of the option `search`, and whether one of the application's schema. */
export interface TextIndexes {
  readonly ofSearch: boolean
  readonly ofSchema: boolean
}

/** The SQL function `words`. An index of the schema holds unfolded text, and has a tokenizer of its own. */
export function wordsFor(text: string, indexes: TextIndexes | undefined): string {
  // This also checks the limits.
  const folded = allWords(text)
  if (indexes?.ofSchema !== true) return folded
  const words = new Set(
    text
      .replaceAll(/[\p{Variation_Selector}\xad]/gu, '')
      .normalize('NFC')
      .split(/[\s\0]+/),
  )
  const written = [...words].map((word) => `"${word.replaceAll('"', '""')}"`).join(' ')
  return indexes.ofSearch && written.toLowerCase() !== folded ? `(${folded} OR ${written})` : written
}
