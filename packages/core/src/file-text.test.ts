import { expect, test } from 'vitest'
import { concatBytes, decodeAsciiFile, decodeFileText, lineAndColumnOf, utf8 } from './index.ts'

const utf16 = (text: string, littleEndian: boolean): Uint8Array => {
  const view = new DataView(new ArrayBuffer(2 * text.length))
  for (let i = 0; i < text.length; i++) view.setUint16(2 * i, text.charCodeAt(i), littleEndian)
  return new Uint8Array(view.buffer)
}
const text = 'Straße;Łódź\r\n7;🦊\r\n'

test.each([
  ['UTF-8', utf8(text), 'utf-8', false],
  ['UTF-8 with a mark', utf8(`\ufeff${text}`), 'utf-8', true],
  ['UTF-16, little-endian', utf16(`\ufeff${text}`, true), 'utf-16le', true],
  ['UTF-16, big-endian', utf16(`\ufeff${text}`, false), 'utf-16be', true],
] as const)('decodeFileText() reads %s, and strips the byte order mark', (_name, bytes, encoding, marked) => {
  expect(decodeFileText(bytes)).toEqual({ text, encoding, marked })
  expect(decodeFileText(Buffer.from(bytes)).text).toBe(text)
})

test('decodeFileText() strips only the first byte order mark', () => {
  expect(decodeFileText(utf8('\ufeff\ufeffa')).text).toBe('\ufeffa')
  expect(decodeFileText(new Uint8Array()).text).toBe('')
})

test.each([
  ['a letter of Windows-1252', concatBytes(utf8('name\r\nJos'), Uint8Array.of(0xe9), utf8(' Ruiz')), 'UTF-8'],
  ['a character that is cut off', utf8('🦊🦊').subarray(0, 6), 'UTF-8'],
  ['half a unit of UTF-16', utf16('\ufeffab', true).subarray(0, 5), 'UTF-16'],
  ['half a pair of UTF-16', utf16('\ufeffa\n\ud83ex', false), 'UTF-16'],
])('decodeFileText() rejects %s', (_name, bytes, encoding) => {
  expect(() => decodeFileText(bytes)).toThrow(
    expect.objectContaining({
      code: 'ERR_DECODE_VALUE',
      message: `is not text in ${encoding}; save it as UTF-8.`,
    }) as Error,
  )
})

test('decodeAsciiFile() reads UTF-16, and a file whose comment is in Windows-1252', () => {
  expect(decodeAsciiFile(utf16('\ufeffkey = 1', true))).toBe('key = 1')
  expect(decodeAsciiFile(Buffer.from('# José\nkey = 1', 'latin1'))).toBe('# Jos\ufffd\nkey = 1')
})

test('lineAndColumnOf() counts lines of every system, and characters instead of UTF-16 units', () => {
  expect(lineAndColumnOf('')).toEqual({ line: 1, column: 1 })
  expect(lineAndColumnOf('a\r\nb\rc\n🦊x')).toEqual({ line: 4, column: 3 })
})
