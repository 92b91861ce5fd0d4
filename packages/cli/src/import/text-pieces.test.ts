import { expect, test } from 'vitest'
import { textPieces } from './text-pieces.ts'

async function textOf(bytes: Uint8Array, length: number): Promise<string> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += length) yield bytes.subarray(at, at + length)
  }
  let text = ''
  for await (const piece of textPieces(chunks(), 'usage.csv')) text += piece
  return text
}

const text = 'name\r\nStraße 🦊;\ufeff\n'

test.each([1, 2, 3, 4, 5, 1000])(
  'textPieces() decodes UTF-8, and UTF-16 with a byte order mark, in chunks of %d bytes',
  async (length) => {
    for (const bytes of [
      Buffer.from(text),
      Buffer.from(`\ufeff${text}`),
      Buffer.from(`\ufeff${text}`, 'utf16le'),
      Buffer.from(`\ufeff\ufeff${text}`, 'utf16le'),
      Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
    ]) {
      expect(await textOf(bytes, length)).toBe(text)
    }
  },
)

test.each([1, 4, 1000])('textPieces() names the line that is not UTF-8 (chunks of %d bytes)', async (length) => {
  const latin1 = Buffer.from('name\nRuiz\nJosé;1\n', 'latin1')
  await expect(textOf(latin1, length)).rejects.toThrow('usage.csv, line 3: this is not UTF-8 text')
  for (const end of ['\r', '\r\n'])
    await expect(textOf(Buffer.from(`name${end}Ruiz${end}José;1`, 'latin1'), length)).rejects.toThrow('line 3: ')
  await expect(textOf(Buffer.from('name\nJosé').subarray(0, 9), length)).rejects.toThrow('usage.csv, line 2: ')
})

test.each([
  ['a gzip file', [0x1f, 0x8b, 0x08, 0x00], 'is compressed'],
  ['a workbook', [0x50, 0x4b, 0x03, 0x04, 0x14], 'is a workbook'],
  ['UTF-32', [0xff, 0xfe, 0x00, 0x00, 0x61], 'is in UTF-32'],
  ['UTF-16 without a mark', [0x61, 0x00, 0x2c, 0x00], 'is in UTF-16 without a byte order mark'],
])('textPieces() says how to get the text out of %s', async (_what, bytes, says) => {
  await expect(textOf(Uint8Array.from(bytes), 1000)).rejects.toThrow(`usage.csv ${says}`)
})
