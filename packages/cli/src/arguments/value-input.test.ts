import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { testIo } from '../streams.fixture.ts'
import { readValue, type ValueForm } from './value-input.ts'

let folder: string
beforeAll(async () => (folder = await mkdtemp(join(tmpdir(), 'cipherlog-value-'))))
afterAll(() => rm(folder, { recursive: true }))

const utf16 = (text: string): Uint8Array => Buffer.from(`\ufeff${text}`, 'utf16le')

async function seal(name: string, content: string | Uint8Array, form: ValueForm = {}) {
  const file = join(folder, name)
  await writeFile(file, content)
  return readValue(`@${file}`, form, testIo())
}
const problemOf = async (name: string, content: string | Uint8Array, form: ValueForm = {}): Promise<string> =>
  seal(name, content, form).then(
    ({ taken }) => taken,
    (error: { code: string; message: string }) => `${error.code}: ${error.message.replace(`${folder}/`, '')}`,
  )

describe('readValue() reports how it interpreted a value', () => {
  test.each<[string, ValueForm, unknown, string]>([
    ['hello', {}, 'hello', 'Sealed as text.'],
    ['{"city":"Graz"}', {}, { city: 'Graz' }, 'Sealed as JSON.'],
    ['{"city":"Graz"}', { text: true }, '{"city":"Graz"}', 'Sealed as text.'],
    ['true', {}, true, 'Sealed as JSON (a boolean).'],
    ['null', {}, null, 'Sealed as JSON (null).'],
    ['12', {}, 12, 'Sealed as JSON (a number).'],
    ['2.50', {}, 2.5, 'Sealed as the number 2.5; --text keeps 2.50 as it is written.'],
    ['7e3', {}, 7000, 'Sealed as the number 7000; --text keeps 7e3 as it is written.'],
  ])('%s with %j', async (argument, form, value, taken) => {
    expect(await readValue(argument, form, testIo())).toEqual({ value, taken })
  })

  test('binary data on standard input', async () => {
    const io = { ...testIo(), stdin: testIo({}, '').stdin }
    expect(await readValue('-', { bytes: true }, io)).toEqual({ value: new Uint8Array(), taken: 'Sealed as 0 bytes.' })
    const { value, taken } = await seal('photo', Uint8Array.of(0x89, 0x50, 0xff))
    expect([value, taken]).toEqual([
      Uint8Array.of(0x89, 0x50, 0xff),
      'Sealed as 3 bytes: the content is not UTF-8 text.',
    ])
  })
})

describe('readValue() reads a file as it was saved', () => {
  test.each<[string, string | Uint8Array, ValueForm, unknown]>([
    ['notes.txt', 'first\r\nsecond\r\n', {}, 'first\r\nsecond\r\n'],
    ['invoice.csv', '\ufeffitem;price\r\n', {}, '\ufeffitem;price\r\n'],
    ['invoice.csv', '\ufeffitem;price\r\n', { text: true }, '\ufeffitem;price\r\n'],
    ['config.json', '\ufeff{"port": 80}\r\n', {}, { port: 80 }],
    ['config.json', '\ufeff{"port": 80}\r\n', { text: true }, '\ufeff{"port": 80}\r\n'],
    ['config.json', utf16('{"city": "Łódź"}\r\n'), {}, { city: 'Łódź' }],
    ['notes.txt', utf16('Łódź\r\n'), {}, 'Łódź\r\n'],
    ['config.json', utf16('{}'), { bytes: true }, Uint8Array.of(0xff, 0xfe, 0x7b, 0, 0x7d, 0)],
    ['app.log', '[INFO] started\n[INFO] ended\n', {}, '[INFO] started\n[INFO] ended\n'],
    ['app.log', '[2026-11-02 08:00] started\n', {}, '[2026-11-02 08:00] started\n'],
    ['letter.rtf', '{\\rtf1\\ansi Dear}', {}, '{\\rtf1\\ansi Dear}'],
  ])('%s %j with %j', async (name, content, form, value) => {
    expect((await seal(name, content, form)).value).toEqual(value)
  })
})

describe('readValue() refuses input that would not survive a round trip', () => {
  test.each<[string, string | Uint8Array, ValueForm, string | RegExp]>([
    [
      'order',
      '{\n  "id": 7,\n}',
      {},
      /^ERR_USAGE: This looks like JSON but is not valid \(order, line 3, column 1: a name in double quotes belongs here\)\. .*--text/,
    ],
    ['order.json', 'id: 7', {}, /^ERR_USAGE: .*order\.json, line 1, column 1: .*--text/],
    ['order', '{"id": NaN}', {}, /line 1, column 8: JSON knows only/],
    ['order', '{"id": 7} // new', {}, /line 1, column 11: JSON has no comments/],
    ['orders.jsonl', '{"id": 7}\n{"id": 8}\n', {}, /line 2, column 1: the JSON ends before this/],
    [
      'order',
      '{"id": 7, "at": {"id": 1}, "id": 8}',
      {},
      'ERR_USAGE: order, line 1, column 28: the name "id" appears twice in one object, and one would be lost.',
    ],
    [
      'rates',
      '[1.25,\n 0.98765432109876543210]',
      {},
      /^ERR_USAGE: rates, line 2, column 2: the number 0\.98765432109876543210 would become 0\.9876543210987654; put it in quotes/,
    ],
    [
      'order.json',
      Buffer.from('{"city": "Zürich"}', 'latin1'),
      {},
      /^ERR_USAGE: order\.json is not text in UTF-8; save it as UTF-8\. With --bytes/,
    ],
    ['order', Buffer.from('{"city": "Zürich"}', 'latin1'), {}, /^ERR_USAGE: order is not text in UTF-8/],
    [
      'notes',
      Buffer.from('Zürich', 'latin1'),
      { text: true },
      /^ERR_USAGE: notes is not text in UTF-8; .* With --bytes/,
    ],
    ['notes', utf16('Zürich'), { text: true }, /^ERR_USAGE: notes is in UTF-16; .*--bytes/],
    ['notes', '', { text: true, bytes: true }, /^ERR_USAGE: Give --text or --bytes/],
  ])('%s %j with %j', async (name, content, form, says) => {
    expect(await problemOf(name, content, form)).toEqual(
      typeof says === 'string' ? says : (expect.stringMatching(says) as string),
    )
  })

  test('--bytes without a file', async () => {
    await expect(readValue('00ff', { bytes: true }, testIo())).rejects.toThrow('--bytes takes a file')
  })
})
