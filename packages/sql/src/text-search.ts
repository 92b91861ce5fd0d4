/** The text index (sqlite.org/fts5.html) of the option `search`. */
import type { Column } from './columns.ts'
import { quoted, textIndexNameOf } from './query.ts'

/** Marks count as letters, which keeps the terms of words.ts whole. Symbols do not, so `Acme™` as written has the word `acme`. */
const tokenizer = `unicode61 remove_diacritics 2 categories 'L* N* Co M*'`

/** The statements that create the index of a table, and keep it current. Empty if no column is searched. */
export function textIndexOf(namespace: string, columns: readonly Column[]): string {
  const searched = columns.filter(({ isSearched }) => isSearched)
  if (searched.length === 0) return ''
  const [rows, index] = [quoted(namespace), textIndexNameOf(namespace)]
  // FTS5 reserves some names, such as rank. The written forms come first, because programs name a column by its number.
  const names = ['c', 'f'].flatMap((form) => searched.map((_, i) => `${form}${i}`)).join()
  const texts = ['_searchable', '_folded']
    .flatMap((form) => searched.map(({ name }) => `${form}(new.${quoted(name)})`))
    .join()
  return `
    create virtual table ${index} using fts5(${names}, tokenize = "${tokenizer}");
    create trigger ${quoted(`_index ${namespace}`)} after insert on ${rows}
      begin insert into ${index} (rowid, ${names}) values (new.id, ${texts}); end;
    create trigger ${quoted(`_unindex ${namespace}`)} after delete on ${rows}
      begin delete from ${index} where rowid = old.id; end`
}
