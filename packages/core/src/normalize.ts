/**
 * Unicode normalization (UAX #15) in bounded time. The runtime orders the combining marks of a letter by insertion, so 100 kB of them
 * block a process for seconds. Long runs of marks are therefore sorted here first. No other source may normalize text.
 *
 * Invariant: the result is that of the runtime for every text, because stored names, tokens and keys are made from it.
 */

type Form = 'NFC' | 'NFD' | 'NFKC' | 'NFKD'

/** No script has more than 30 marks in a row (UAX #15, "Stream-Safe Text Format"). Two half-width letters decompose into marks. */
const longRun = /[\p{M}\uff9e\uff9f]{31}/u
/** The runtime is fast enough for any text of this length, in UTF-16 units. */
const shortLengthMax = 256

let ranks: ReadonlyMap<string, number> | undefined

/** As `text.normalize(form)`, and safe for text from outside. */
export function normalized(text: string, form: Form = 'NFC'): string {
  const isSlow = text.length > shortLengthMax && longRun.test(text)
  return (isSlow ? decomposed(text, form.startsWith('NFK') ? 'NFKD' : 'NFD') : text).normalize(form)
}

/** Decomposes each character alone, and sorts each run of marks by class. The sort is stable, as the canonical order requires. */
function decomposed(text: string, form: Form): string {
  const rankOf = (ranks ??= rankMarks())
  const forms = new Map<string, string[]>()
  const done: string[] = []
  /** The marks since the last letter, by their rank. */
  const run: string[] = []
  for (const character of text) {
    if (!forms.has(character)) forms.set(character, Array.from(character.normalize(form)))
    for (const part of forms.get(character)!) {
      const rank = rankOf.get(part)
      if (rank === undefined) done.push(run.splice(0).join('') + part)
      else run[rank] = (run[rank] ?? '') + part
    }
  }
  return done.join('') + run.join('')
}

/** Numbers the combining classes in their order. JavaScript shows them only by how it reorders marks. */
function rankMarks(): Map<string, number> {
  const isReordered = (marks: string): boolean => marks.normalize('NFD') !== marks
  const marks: string[] = []
  // The planes above these two have no mark with a class.
  for (let code = 0x300; code < 0x20000; code++) {
    const mark = String.fromCodePoint(code)
    // The neighbours have the highest and the lowest class, and change places unless a character without one divides them.
    if (/\p{M}/u.test(mark) && !isReordered(mark) && isReordered(`\u0345${mark}\u0334`)) marks.push(mark)
  }
  const sorted = Array.from(marks.join('').normalize('NFD'))
  let rank = 0
  return new Map(sorted.map((mark, i) => [mark, i > 0 && isReordered(mark + sorted[i - 1]!) ? ++rank : rank]))
}
