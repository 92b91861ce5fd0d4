import { expect, test } from 'vitest'
import { readLines, type Line } from './lines.ts'

async function* inPieces(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size)
}
async function linesOf(bytes: Uint8Array, size = 3): Promise<Line[]> {
  const lines: Line[] = []
  for await (const some of readLines(inPieces(bytes, size), 'events.log')) lines.push(...some)
  return lines
}
const text = 'Łódź 🦊\r\n\n\u2028x\ry\nlast'
const lines = ['Łódź 🦊', '', '\u2028x\ry', 'last'].map((text, i) => ({ number: i + 1, text }))

test.each([1, 2, 3, 7, 1000])('readLines() finds the same lines in pieces of %i bytes', async (size) => {
  expect(await linesOf(Buffer.from(text), size)).toEqual(lines)
  expect(await linesOf(Buffer.from(`\ufeff${text}\n`), size)).toEqual(lines)
  expect(await linesOf(Buffer.from(`\ufeff${text}`, 'utf16le'), size)).toEqual(lines)
  expect(await linesOf(Buffer.from(`\ufeff${text}`, 'utf16le').swap16(), size)).toEqual(lines)
})

test('readLines() yields no lines for empty input', async () => {
  expect(await linesOf(new Uint8Array())).toEqual([])
  expect(await linesOf(Buffer.from('a'))).toEqual([{ number: 1, text: 'a' }])
})

test('readLines() yields the valid lines, and then reports the line that is not text', async () => {
  const seen: number[] = []
  const read = async () => {
    for await (const lines of readLines(inPieces(Buffer.from('a\nb\nZürich\nd', 'latin1'), 100), 'x.log'))
      seen.push(...lines.map(({ number }) => number))
  }
  await expect(read()).rejects.toMatchObject({
    code: 'ERR_FILE',
    message: expect.stringMatching(/^x\.log, line 3: this is not UTF-8 text/) as string,
  })
  expect(seen).toEqual([1, 2])
})

test('readLines() refuses an endless line before it fills the memory', async () => {
  async function* endless(): AsyncGenerator<Uint8Array> {
    for (;;) yield new Uint8Array(1024 * 1024).fill(0x61)
  }
  const read = async () => {
    for await (const _line of readLines(endless(), 'zeros')) expect.unreachable()
  }
  await expect(read()).rejects.toThrow('zeros, line 1: it is longer than')
})
