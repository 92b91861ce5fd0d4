import { Readable } from 'node:stream'
import { describe, expect, test } from 'vitest'
import { readRecords, type RecordForm } from './record-lines.ts'

async function valuesOf(text: string, form: RecordForm = {}): Promise<unknown[]> {
  const values: unknown[] = []
  for await (const records of readRecords(Readable.from([Buffer.from(text)]), 'events.jsonl', form)) {
    values.push(...records.map(({ value }) => value))
  }
  return values
}

describe('readRecords()', () => {
  test('detects JSON or text from the first line, and skips empty lines', async () => {
    expect(await valuesOf('{"a":1}\n\n  \n["b"]\r\n7')).toEqual([{ a: 1 }, ['b'], 7])
    const log = ['[INFO] started', '{"half": ', '7']
    expect(await valuesOf(log.join('\n'))).toEqual(log)
  })

  test.each([
    ['a comment', '// exported on Monday'],
    ['a code fence', '```json'],
    ['a title', 'Events of November'],
  ])('refuses JSON that follows %s, unless text is requested', async (_what, above) => {
    const file = `\n${above}\n\n{"door":4}\n`
    await expect(valuesOf(file)).rejects.toThrow('events.jsonl, line 4 is JSON, and line 2 is text. ')
    expect(await valuesOf(file, { text: true })).toEqual([above, '{"door":4}'])
  })

  test.each([
    ['a list over several lines', '[{"door":4},\n{"door":5}]', 1],
    ['an object over several lines', '{"door":4}\n{\n  "door": 5\n}', 2],
    ['records with commas between them', '{"door":4},\n{"door":5}', 1],
  ])('says how to write %s', async (_what, file, line) => {
    await expect(valuesOf(file)).rejects.toThrow(`events.jsonl, line ${line}: the JSON continues after this line.`)
  })
})
