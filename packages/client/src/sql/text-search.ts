/** The text index of the option `search`, and the FTS5 query (sqlite.org/fts5.html) that takes a user's words as text. */
import type { Column } from './columns.ts'
import { quoted, textIndexNameOf } from './query.ts'

/** Scripts that put no spaces between words. Each character is a token, so that a phrase finds any part of a text. */
const unspaced = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]\p{M}*/gu
/** By default a mark ends a token, which would drop the vowels of Indian scripts. */
const tokenizer = `unicode61 remove_diacritics 2 categories 'L* N* Co M*'`

/** The form in which both the records and the words of a search reach the tokenizer. */
export const searchable = (text: string): string =>
  text
    .replaceAll(/[\p{Variation_Selector}\xad]/gu, '')
    // Normalization takes quadratic time on a run of marks, and no script has more than 30 (UAX #15, "Stream-Safe Text Format").
    .replaceAll(/(\p{M}{30})\p{M}+/gu, '$1')
    .normalize('NFC')
    .replaceAll(unspaced, '|$&|')

/** A query for the rows that have all the words. Each word is a quoted phrase, so none is an operator. */
export function allWords(text: string): string {
  const words = new Set(searchable(text).replaceAll('\0', ' ').split(/\s+/))
  return [...words].map((word) => `"${word.replaceAll('"', '""')}"`).join(' ')
}

/** The statements that create the index of a table, and keep it current. Empty if no column is searched. */
export function textIndexOf(namespace: string, columns: readonly Column[]): string {
  const searched = columns.filter(({ isSearched }) => isSearched)
  if (searched.length === 0) return ''
  const [rows, index] = [quoted(namespace), textIndexNameOf(namespace)]
  // FTS5 reserves some names, such as rank.
  const names = searched.map((_, i) => `c${i}`).join()
  const texts = searched.map(({ name }) => `_searchable(new.${quoted(name)})`).join()
  return `
    create virtual table ${index} using fts5(${names}, tokenize = "${tokenizer}");
    create trigger ${quoted(`_index ${namespace}`)} after insert on ${rows}
      begin insert into ${index} (rowid, ${names}) values (new.id, ${texts}); end;
    create trigger ${quoted(`_unindex ${namespace}`)} after delete on ${rows}
      begin delete from ${index} where rowid = old.id; end`
}
