import { expect, test } from 'vitest'
import { csvRows, type CsvRow } from './csv-rows.ts'

type Row = Omit<CsvRow, 'cellOf'>

async function rowsOf(text: string, needed: readonly string[] = [], length = 7, separator?: string): Promise<Row[]> {
  async function* pieces(): AsyncGenerator<string> {
    for (let at = 0; at < text.length; at += length) yield text.slice(at, at + length)
  }
  const found: Row[] = []
  for await (const rows of csvRows(pieces(), 'bills.csv', needed, separator))
    found.push(...rows.map(({ line, fields }) => ({ line, fields })))
  return found
}

const table = [
  ['customer_id', 'value', 'note'],
  ['007', '1e3', 'a, "b"; c\r\nd'],
  ['', '12.50', ' =1+1 '],
]
const quoted = (cell: string): string => (/^\s|\s$|["\n,;\t]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell)
const written = (separator: string, end = '\n'): string =>
  table.map((row) => `${row.map(quoted).join(separator)}${end}`).join('')
const rows = [
  { line: 2, fields: { customer_id: '007', value: '1e3', note: 'a, "b"; c\r\nd' } },
  { line: 4, fields: { customer_id: '', value: '12.50', note: ' =1+1 ' } },
]

test.each([
  ['commas', written(',')],
  ['semicolons', written(';')],
  ['tabs', written('\t')],
  ['the line ends of Windows', written(',', '\r\n')],
  ['the line ends of old Macs', written(',', '\r')],
  ['no line end at the end', written(',').trimEnd()],
  ['rows of separators below', `${written(',')},,\n,,\n`],
  ['an empty column', written(',', ',\n')],
])('csvRows() reads a table with %s; fields stay text', async (_what, text) => {
  expect(await rowsOf(text)).toEqual(rows)
})

test('a first line can declare the separator, as in Excel', async () => {
  expect(await rowsOf(`sep=;\r\n${written(';')}`)).toEqual(rows.map((row) => ({ ...row, line: row.line + 1 })))
  expect(await rowsOf('a;b\n1,5;2,5\n1,7;3,2\n')).toMatchObject([{ fields: { a: '1,5', b: '2,5' } }, {}])
})

test.each([
  ['decimal commas', 'item;weight, kg\nnails;1.200,5\nwire;-0,25 kg\n', [], { item: 'nails', 'weight, kg': '1.200,5' }],
  ['a needed column', 'no|city,country\n7|Lund,SE\n', ['no'], { no: '7', 'city,country': 'Lund,SE' }],
  ['a needed column below a title', 'Stock, May\nno;kg, net\n7;1,5\n', ['no'], { no: '7', 'kg, net': '1,5' }],
])('if two separators fit equally well, %s decides between them', async (_what, text, needed, fields) => {
  expect((await rowsOf(text, needed))[0]!.fields).toEqual(fields)
})

test('a table that can be split in two ways is refused until its separator is named', async () => {
  const text = 'no;last,first\n7;Holm,Ida\n'
  await expect(rowsOf(text)).rejects.toThrow("can be split at ',' or at ';' equally well")
  expect(await rowsOf(text, [], 7, ';')).toMatchObject([{ fields: { no: '7', 'last,first': 'Holm,Ida' } }])
})

test('an older export is recognised even if its first field has a numeric name', async () => {
  const [row] = await rowsOf('7,cipherlog.position,team,"",phone\r\nx,o#1.0,"\t@ops",y,\r\n')
  expect(row!.fields).toEqual({ 7: 'x', 'cipherlog.position': 'o#1.0', team: '@ops', '': 'y' })
})

test('spaces around a field are dropped unless it is in quotes', async () => {
  const [row] = await rowsOf('a , b\t, c\n x , " y ",\tz\n')
  expect(row!.fields).toEqual({ a: 'x', b: ' y ', c: 'z' })
})

test('the required columns distinguish the header from a title above it', async () => {
  const report = `Report,,\nNovember,,\n\n${written(',')}`
  expect(await rowsOf(report, ['Value', 'customer_id'])).toMatchObject([{ line: 5 }, { line: 7 }])
})

test('names like __proto__ are ordinary column names', async () => {
  const [row] = await rowsOf('__proto__,constructor\na,b\n')
  expect(Object.entries(row!.fields)).toEqual([
    ['__proto__', 'a'],
    ['constructor', 'b'],
  ])
})

test.each([
  ['nothing', '\n\n', [], 'bills.csv is empty'],
  ['no names', '2026-11-02T08:07:11Z,fjord,156\n', [], 'line 1: "2026-11-02T08:07:11Z" is not a column name'],
  ['no names', 'fjord,156\n', [], 'line 1: "156" is not a column name'],
  [
    'no names',
    'fjord,156\n',
    ['value'],
    'line 1 has no column value; its columns are: fjord, 156. If these are not column names',
  ],
  [
    'a needed column that is missing',
    'a,b\n1,2\n',
    ['a', 'c', 'd'],
    'line 1 has no column c, d; its columns are: a, b.',
  ],
  ['a column that appears twice', 'id,time,id\n1,2,3\n', [], 'line 1: the column "id" appears twice'],
  ['joined files', 'id,mail\n1,a\n\ufeffMail,ID\nb,2\n', [], 'line 3 repeats the column names of line 1'],
  ['joined files with row labels', ',a,b\n0,1,2\n,a,b\n0,3,4\n', [], 'line 3 repeats the column names'],
  [
    'ditto marks between tabs',
    'id\tcity\tn\n1\tOslo\t5\n2\t"\t6\n3\t"\t7\n',
    [],
    'line 3: a quotation mark joins 2 lines',
  ],
  [
    'an inch mark after an open quote',
    'id\tnote\n1\t"Hello\n2\tx\n3\t12"\n',
    [],
    'line 2: a quotation mark joins 3 lines',
  ],
  ['a field too many', 'a,b\n1,2\n1,2,3\n', [], 'line 3: "3" is in column 3, which has no name in line 1'],
  ['a title above the names', 'Report\na,b\n1,2\n', [], 'line 2: "b" is in column 2'],
  ['a column without a name', 'a,,c\n1,,2\n1,x,2\n', [], 'line 3: "x" is in column 2'],
  ['a row that is cut off', 'a,b,c\n1,2,3\n1,2', [], 'line 3 ends before the column "c"'],
  ['a quotation mark that is not closed', 'a,b\n1,2\n1,"2\n3,4\n', [], 'behind line 2: a field begins with'],
  ['a quotation mark in a field', 'a,b\n1,2\n1,2" pipe\n', [], 'line 3: a quotation mark is inside'],
])('csvRows() refuses %s, with the line', async (_what, text, needed, says) => {
  await expect(rowsOf(text, needed)).rejects.toThrow(says)
})

test.each([
  ['R', '"","kind","cm"\n"1","fir",7\n', [], { row: '1', kind: 'fir', cm: '7' }],
  ['pandas, if the labels are needed', ',cm\nfir,7\n', ['row'], { row: 'fir', cm: '7' }],
  ['pandas, beside a column row', ',row\n0,7\n', [], { row_: '0', row: '7' }],
  ['pandas, beside two such columns', ',row,row_\n0,7,8\n', [], { row_2: '0', row: '7', row_: '8' }],
  ['a spreadsheet with an empty margin', ',kind,cm\n,fir,7\n', [], { kind: 'fir', cm: '7' }],
])('a first column without a name is taken from %s', async (_what, text, needed, fields) => {
  expect(await rowsOf(text, needed)).toEqual([{ line: 2, fields }])
})

test('a title in the second of three columns is not taken for names', async () => {
  await expect(rowsOf(',Trees,\nid,kind,cm\n1,fir,7\n')).rejects.toThrow('has no name in line 1')
})

test.each(['text\n', 'two\nlines'])('between tabs, the quoted field %j is one field', async (note) => {
  expect(await rowsOf(`id\tnote\n1\t"${note}"\n`)).toEqual([{ line: 2, fields: { id: '1', note } }])
})
