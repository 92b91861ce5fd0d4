import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { sourceValues } from './source-values.ts'

async function read(text: string, nullTexts?: string[]) {
  const values: unknown[] = []
  const notes: string[] = []
  const options = { columns: [], nullTexts, onNote: (note: string) => void notes.push(note) }
  for await (const batch of sourceValues(Readable.from([Buffer.from(text)]), 'ages.csv', options)) {
    values.push(...batch.map(({ value }) => value))
  }
  return { values, notes }
}

test.each([
  ['\nage\n7\n\n""\n" "\n\n', [{ age: '7' }, { age: null }, { age: '' }, { age: ' ' }, { age: null }]],
  ['age\r\n\r\n7\r\n', [{ age: null }, { age: '7' }]],
  [',\nage,town\n\n,""\n\n', [{ age: null, town: '' }]],
])('if the empty text is null, the rows without values of %j are records', async (text, values) => {
  expect(await read(text, [''])).toEqual({ values, notes: [] })
})

test.each(['age\n7\n\n""\n8\n', 'age,town\n7,Lund\n,\n"",""\n8,Bern\n'])(
  'otherwise one note says that those of %j are left out',
  async (text) => {
    expect(await read(text)).toMatchObject({
      values: [{ age: '7' }, { age: '8' }],
      notes: [expect.stringMatching(/line 3.*--null ''/)],
    })
  },
)

test('a blank line in a table of several columns needs no note', async () => {
  expect(await read('\nage,town\n\n7,Lund\n  \n')).toEqual({ values: [{ age: '7', town: 'Lund' }], notes: [] })
})
