/** Searches and excerpts of generated notes. A plain FTS5 table with the same notes knows the right answers. */
import { DatabaseSync } from 'node:sqlite'
import { byForm } from '@cipherlog/testkit/long-form'
import { ask, local, random, startCluster } from './kit.ts'

const words = [
  'Refund',
  'Engine',
  'Hauptstraße',
  'Ελλάδα',
  '강남구',
  'café',
  'Łódź',
  'O’Brien',
  'COVID-19',
  'Москва',
  'ﬁnal',
]
const spellings = {
  HAUPTSTRASSE: 'Hauptstraße',
  ελλαδα: 'Ελλάδα',
  lodz: 'Łódź',
  final: 'ﬁnal',
  京都: '東京都庁',
  남구: '강남구',
  CAFE: 'café',
}
const drawNote = () =>
  random
    .shuffle(words)
    .slice(0, random.between(1, 5))
    .join(random.pick([' ', ', ', ' – ', ': ', '! ']))
// Japanese text is only searched, because every package separates its characters in an excerpt.
const notes = [
  'Refund for the Engine: -1,200.50 €',
  '東京都庁',
  ...words,
  ...Array.from({ length: byForm(10, 60) }, drawNote),
]

await using cluster = await startCluster({ items: 'kv' })
await Promise.all(notes.map((note, n) => cluster.log.kv('items').put(`r${n}`, { n, note })))
const view = await cluster.log.sql(['items'], { columns: { items: { n: 'integer' } }, search: { items: ['note'] } })
await view.query('select count(*) from items')

const plain = new DatabaseSync(':memory:')
plain.exec(`create virtual table "search items" using fts5(c0, tokenize = 'unicode61 remove_diacritics 2');
  create view items as select rowid id, rowid n from "search items"`)
plain.function('words', (text) => String(text).replaceAll(/\S+/g, '"$&"'))
for (const [n, note] of notes.entries())
  plain.prepare('insert into "search items" (rowid, c0) values (?, ?)').run(BigInt(n), note)

async function askQuery(column: string, match: string, text: string): Promise<void> {
  const sql = `select ${column} found from "search items"(${match}) join items on id = "search items".rowid order by n`
  await ask(`${sql} with ${text}`, () => view.query(sql, [text], local), plain.prepare(sql).all(text))
}

const search = async (text: string) =>
  (await view.search('items', text, local)).map(({ n }) => Number(n)).toSorted((a, b) => a - b)
const notesWith = (...all: string[]) =>
  notes.flatMap((note, n) => (all.every((word) => note.includes(word)) ? [n] : []))

for (const word of words) {
  const other = random.pick(words)
  await ask(`${word} ${other}`, () => search(`${word} ${other}`), notesWith(word, other))
  await askQuery(`highlight("search items", 0, '[', ']')`, 'words(?)', word)
  await askQuery(`snippet("search items", 0, '[', ']', '…', 3)`, 'words(?)', word)
  for (const match of [`words(?) || '*'`, `'c0: ' || words(?) || '*'`])
    await askQuery(`highlight("search items", 0, '[', ']')`, match, word.slice(0, -1))
  for (const text of [
    `"${word}"`,
    `"${word.slice(0, 3)}"*`,
    `"${word}" ${random.pick(['AND', 'OR', 'NOT', '+'])} "${other}"`,
  ]) {
    await askQuery('n', '?', text)
  }
}
for (const [text, word] of Object.entries(spellings))
  await ask(`another spelling ${text}`, () => search(text), notesWith(word))
for (const text of ['HAUPTSTRASSE', 'ελλαδα', 'lodz', 'final'] as const) {
  for (const match of ['(?)', ' where c0 match ?', ' where c0 match words(?)', `('c0: ' || words(?) || '*')`]) {
    const sql = `select count(*) n from "search items"${match}`
    await ask(`another spelling in ${sql} with ${text}`, () => view.query(sql, [text], local), [
      { n: notesWith(spellings[text]).length },
    ])
  }
}
for (const length of [64, 65])
  await ask(`${length} words`, () => search(Array.from({ length }, (_, i) => `w${i}`).join(' ')))
await view.close()
