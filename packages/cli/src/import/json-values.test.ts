import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { jsonValues } from './json-values.ts'

type Form = Parameters<typeof jsonValues>[2]

async function* inPieces(text: string, length: number): AsyncGenerator<string> {
  for (let at = 0; at < text.length; at += length) yield text.slice(at, at + length)
}

async function textsOf(text: string, form: Form = 'document', length = 3): Promise<string[]> {
  const found: string[] = []
  for await (const values of jsonValues(inPieces(text, length), 'a.json', form))
    found.push(...values.map((v) => v.text))
  return found
}

test('jsonValues() parses the output of JSON.stringify, however the text is chunked', async () => {
  const records = fc.array(fc.jsonValue({ maxDepth: 3 }), { minLength: 2, maxLength: 5 })
  await fc.assert(
    fc.property(records, fc.constantFrom(0, 2), fc.integer({ min: 1, max: 9 }), async (values, indent, length) => {
      const texts = values.map((value) => JSON.stringify({ value }, undefined, indent))
      expect(await textsOf(texts.join('\n'), 'lines', length)).toEqual(texts)
      const list = await textsOf(JSON.stringify(values, undefined, indent), 'lines', length)
      expect(list.map((text) => JSON.parse(text) as unknown)).toEqual(JSON.parse(JSON.stringify(values)))
    }),
  )
})

test('jsonValues() extracts the only list of records from an object', async () => {
  const records = ['{"id":1,"tags":["a"]}', '{"id":2,"items":[{"b":[{}]}]}']
  const around = (list: string): string => `{"next":null,"of":{"list":[{"id":0}]},"tags":["x"],"data":[${list}],"n":2}`
  expect(await textsOf(around(records.join(', ')))).toEqual(records)
  expect(await textsOf('{"Records":[]}')).toEqual([])
  await expect(textsOf('{"a":[{"id":1}],"b":[{"id":2}]}')).rejects.toThrow('several lists of records, "a" and "b"')
  // It may be one order with its items.
  await expect(textsOf(around(records[0]!), 'unknown')).rejects.toThrow('Give --format json if each item')
  expect(await textsOf(around(records[0]!), 'lines')).toEqual([around(records[0]!)])
})

test('no item of the list of records is skipped', async () => {
  expect(await textsOf('{"data":[{"a":1},7,"x",[{"b":2}]],"tags":["y"]}')).toEqual(['{"a":1}', '7', '"x"', '[{"b":2}]'])
})

test('an object without a list of records is a record, and so are several objects', async () => {
  const event = '{"user":{"groups":[{"a":1}]},"ips":["10.0.0.7"],"none":[]}'
  expect(await textsOf(event)).toEqual([event])
  const order = '{"id":1,"items":[{"id":2}]}'
  expect(await textsOf(`${order}\n${order}`)).toEqual([order, order])
  expect(await textsOf(`\n${order} {"id"`, 'unknown')).toEqual([order, '{"id"'])
})

test('an object that is too long for a record is parsed as a stream', async () => {
  const record = JSON.stringify({ note: 'x'.repeat(1024 * 1024) })
  const text = `{"Records":[${Array.from({ length: 20 }, () => record).join()}],"more":[1]}`
  expect(await textsOf(text, 'document', 65536)).toEqual(Array.from({ length: 20 }, () => record))
  await expect(textsOf(`${text.slice(0, -1)},"b":[{}]}`, 'document', 65536)).rejects.toThrow('several lists of records')
})

test('jsonValues() says where each record begins', async () => {
  const places: unknown[] = []
  for await (const values of jsonValues(inPieces('[\r\n {"a":\n1}, 7,\r"b"]', 4), 'a.json', 'document')) {
    places.push(...values.map(({ text, begin }) => [text, begin.line, begin.column]))
  }
  expect(places).toEqual([
    ['{"a":\n1}', 2, 2],
    ['7', 3, 5],
    ['"b"', 4, 1],
  ])
})

test.each([
  ['[{"id":1},{"id":2}', 'a.json, line 1: the file ends before its JSON does'],
  ['[[1]]\n[[2]]', 'a.json, line 2: more JSON follows the first list'],
  [`[{"id":"${'x'.repeat(17_000_000)}"}]`, 'a.json, line 1: the record that begins here is longer'],
])('jsonValues() refuses input that it cannot split into records (%#)', async (text, says) => {
  await expect(textsOf(text, 'document', 65536)).rejects.toThrow(says)
})
