import { Readable } from 'node:stream'
import type { Category, StatisticsDeclaration } from '@cipherlog/client'
import { summarize } from '@cipherlog/client/test-statistics'
import { expect, test } from 'vitest'
import { sourceValues } from '../../import/source-values.ts'
import { RowReader, type RowRules } from './row-reader.ts'

const measures = { minutes: { min: -10, max: 100_000 }, cost: { min: 0, max: 100, decimals: 2 } }

/** The sums of the measures, and the rows of each category. */
async function figuresOf(declaration: StatisticsDeclaration, text: string, rules: RowRules = {}): Promise<string> {
  const reader = new RowReader(declaration, rules, () => {})
  const [measures, groups] = [Object.keys(declaration.measures), Object.keys(declaration.groups ?? {})]
  const rows: object[] = []
  const options = { columns: [...measures, ...groups], nullTexts: rules.null }
  for await (const records of sourceValues(Readable.from([text]), 'calls', options))
    rows.push(...records.map((record) => reader.read(record, record.location)))
  reader.end()
  const summary = await summarize(declaration, [rows as never[]])
  const rowsBy = (group: string) =>
    [...summary.by(group)].flatMap(([category, { rows }]) => (rows > 0 ? `${category}:${rows}` : [])).join(' ')
  return [...measures.map((name) => summary.of(name).sum), ...groups.map(rowsBy)].join(', ')
}

const calls = {
  measures,
  groups: { level: [1, 1000, '*', null], solved: [true, false, '*', null], desk: ['north', '*', null] },
}
const figures = '100011, 24.75, 1:1 1000:1 *:1 null:1, true:2 false:1 null:1, north:1 *:2 null:1'
const header = 'minutes,cost,level,solved,desk\n'
const quotedHeader = '"minutes","cost","level","solved","desk"\n'

// The first file is the clean one. pandas 3.0, R 4.6 and PostgreSQL 18 have saved it as the rows with their names.
// prettier-ignore
const forms: [program: string, text: string, needs?: RowRules, message?: string][] = [
  ['an editor', `${header}4,1.5,1,true,north\n,20.25,,false,south\n100000,,2,,\n7,3,1000,true,east\n`],
  ['pandas', `,${header}0,4.0,1.5,1.0,True,north\n1,,20.25,,False,south\n2,100000.0,,2.0,,\n3,7.0,3.0,1000.0,True,east\n`],
  ['pandas, with decimal commas', 'minutes;cost;level;solved;desk\n4,0;1,5;1,0;True;north\n;20,25;;False;south\n100000,0;;2,0;;\n7,0;3,0;1000,0;True;east\n'],
  ['pandas, with QUOTE_ALL', `${quotedHeader}"4.0","1.5","1.0","True","north"\n"NA","20.25","NA","False","south"\n"100000.0","NA","2.0","NA","NA"\n"7.0","3.0","1000.0","True","east"\n`, { null: ['NA'] }, '--null'],
  ['pandas, with QUOTE_NONNUMERIC', `${quotedHeader}4.0,1.5,1.0,True,"north"\n"NA",20.25,"NA",False,"south"\n100000.0,"NA",2.0,"NA","NA"\n7.0,3.0,1000.0,True,"east"\n`, { null: ['NA'] }, '--null'],
  ['pandas, as JSON Lines', '{"minutes":4.0,"cost":1.5,"level":1.0,"solved":true,"desk":"north"}\n{"minutes":null,"cost":20.25,"level":null,"solved":false,"desk":"south"}\n{"minutes":100000.0,"cost":null,"level":2.0,"solved":null,"desk":null}\n{"minutes":7.0,"cost":3.0,"level":1000.0,"solved":true,"desk":"east"}\n'],
  ['R, with write.csv', `"",${quotedHeader}"1",4,1.5,1,TRUE,"north"\n"2",NA,20.25,NA,FALSE,"south"\n"3",1e+05,NA,2,NA,NA\n"4",7,3,1000,TRUE,"east"\n`, { null: ['NA'] }, '--null'],
  ['R, with write.csv2', '"minutes";"cost";"level";"solved";"desk"\n4;1,5;1;TRUE;"north"\nNA;20,25;NA;FALSE;"south"\n1e+05;NA;2;NA;NA\n7;3;1000;TRUE;"east"\n', { null: ['NA'] }, '--null'],
  ['PostgreSQL', `${header}4,1.50,1.0,t,north\n,20.25,,f,south\n100000,,2.0,,\n7,3.00,1000.0,t,east\n`],
  ['PostgreSQL, as text', 'minutes\tcost\tlevel\tsolved\tdesk\n4\t1.50\t1.0\tt\tnorth\n\\N\t20.25\t\\N\tf\tsouth\n100000\t\\N\t2.0\t\\N\t\\N\n7\t3.00\t1000.0\tt\teast\n', { null: ['\\N'] }, '--null'],
  ['PostgreSQL, with FORCE_QUOTE', `${header}"4","1.50","1.0","t","north"\nNULL,"20.25",NULL,"f","south"\n"100000",NULL,"2.0",NULL,NULL\n"7","3.00","1000.0","t","east"\n`, { null: ['NULL'] }, '--null'],
  ['a spreadsheet', '\ufeffCalls,,,,\r\nMinutes,Cost,Level,Solved,Desk\r\n4,$1.50,1,TRUE,north\r\n,$20.25,,FALSE,south\r\n"100,000",,2,,\r\n7,$3.00,"1,000",TRUE,east\r\n', { decimalMark: 'point' }, '--decimal-mark'],
  ['a German spreadsheet', 'minutes;cost;level;solved;desk\n4;1,50 €;1;1;north\n;20,25 €;;0;south\n100.000;;2;;\n7;3,00 €;1.000;1;east\n', { decimalMark: 'comma' }, '--decimal-mark'],
  ['a survey tool', `${header}4,1.5,1,1,north\n-999,20.25,-999.0,0,south\n100000,-999,2,-999,-999\n7,3,1000,1,east\n`, { null: ['-999'] }, 'outside its range'],
]

test.each(forms)('a file of %s gives the same statistics, or names its problem', async (...form) => {
  const [, text, needs, message] = form
  expect(await figuresOf(calls, text, needs)).toBe(figures)
  if (needs !== undefined) await expect(figuresOf(calls, text)).rejects.toThrow(message)
})

const byDesk = (desk: Category[], text: string, rules?: RowRules) =>
  figuresOf({ measures: { n: measures.minutes }, groups: { desk } }, text, rules)

test.each<[desks: Category[], text: string, figures: string]>([
  [['*', null], '"n","desk"\n1,"NA"\n1,NA\n1,NA', '3, *:1 null:2'],
  [['*', null], '"n","desk"\n"1","NA"', '1, null:1'],
  [['*', null], '{"n":1,"desk":"NA"}', '1, null:1'],
  [['NA', null], '{"n":1,"desk":"NA"}\n{"n":"NA","desk":null}', '1, NA:1 null:1'],
  [['NA', null], '"n","desk"\n"NA","NA"', '0, NA:1'],
  [['NA', null], '"n","desk"\n1,NA', '1, null:1'],
  [['NA', null], 'n,desk\n1,NA\n1,NA\n1,"NA"', '3, NA:1 null:2'],
  [['NA', 'EU'], 'n,desk\n1,NA\nNA,EU', '1, NA:1 EU:1'],
])('under --null NA, the categories %j take %j as %s', async (desks, text, figures) => {
  expect(await byDesk(desks, text, { null: ['NA'] })).toBe(figures)
})

test.each<[desks: Category[], text: string]>([
  [['NA', null], 'n,desk\n1,NA'],
  [['NA', 'EU'], '"n","desk"\n1,NA'],
  [['*', null], '"n","desk"\n1,"NA"\n"NA","EU"'],
])('under --null NA, the categories %j refuse %j, which has two meanings', async (desks, text) => {
  await expect(byDesk(desks, text, { null: ['NA'] })).rejects.toThrow('line 2, field "desk": "NA" may be a category')
})

test('a usual marker of missing values counts among the others only if the options say which texts are markers', async () => {
  const text = 'n,desk\n1,NA'
  await expect(byDesk(['*', null], text)).rejects.toThrow("may stand for a missing value. If it does, give --null 'NA'")
  expect(await byDesk(['*', null], text, { null: [''] })).toBe('1, *:1')
  expect(await byDesk(['NA', '*', null], text)).toBe('1, NA:1')
})

test('a category that is a number is read as a measure is, and a declared text matches first', async () => {
  await expect(byDesk([1, 1000, '*'], 'n;desk\n1;1.000')).rejects.toThrow('give --decimal-mark')
  expect(await byDesk([1.234, 1234], 'n;desk\n1;1.234', { decimalMark: 'comma' })).toBe('1, 1234:1')
  expect(await byDesk([7, '007', '*'], 'n,desk\n1,007\n2,07\n4,seven\n8,Inf')).toBe('15, 7:1 007:1 *:2')
})

test('a last row with the totals of at least three rows is refused, unless it is confirmed', async () => {
  const read = (rows: string, rules?: RowRules) => figuresOf({ measures }, `minutes,cost\n${rows}`, rules)
  const above = '12,0.1\n45,0.2\n7,\n'
  for (const totals of ['64,0.30', '64,', '64,0.3\n,\n'])
    await expect(read(above + totals)).rejects.toThrow('line 5: the last row equals the sum of the rows above it')
  const withNote = figuresOf({ measures }, 'minutes,cost,note\n12,,\n45,,\n7,,\n64,,Total\n,,Source: ERP')
  await expect(withNote).rejects.toThrow('line 5: the last row equals')
  expect(await read(`${above}64,0.3`, { keepLastRow: true })).toBe('128, 0.60')
  expect(await read(`${above}64,0.4`)).toBe('128, 0.70')
  expect(await read(`${above}64,0.3\n1,1`)).toBe('129, 1.60')
  expect(await read('1,0\n2,0\n0,0\n3,0')).toBe('6, 0.00')
})
