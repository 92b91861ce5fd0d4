/** The text index (sqlite.org/fts5.html) of the option `search`. */
import type { Column } from './columns.ts'
import { quoted, textIndexNameOf } from './query.ts'

/** It must keep the terms of words.ts whole, so marks and emoji count as letters. */
const tokenizer = `unicode61 remove_diacritics 2 categories 'L* N* Co M* So'`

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
