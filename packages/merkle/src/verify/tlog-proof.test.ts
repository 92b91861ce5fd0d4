import { errorCode, toBase64, utf8 } from '@cipherlog/core'
import { describe, expect, test } from 'vitest'
import { buildLog, signedNote } from '../log.fixture.ts'
import { recursivePath } from '../recursive-twin.fixture.ts'
import { formatTlogProof, parseTlogProof, proofExtraBytesMax, type TlogProof } from './tlog-proof.ts'

const log = buildLog(13)
const checkpoint = signedNote(log.checkpointAt(13))
const proof: TlogProof = { index: 5, proof: recursivePath(5, log.leaves), checkpoint }
const file = formatTlogProof(proof)

function codeOf(run: () => unknown): string | undefined {
  try {
    run()
    return 'ok'
  } catch (error) {
    return errorCode(error)
  }
}

describe('.tlog-proof', () => {
  test('consists of header, index, hashes, a blank line and the verbatim checkpoint', () => {
    expect(file).toBe(
      `c2sp.org/tlog-proof@v1\nindex 5\n${proof.proof.map((h) => toBase64(h) + '\n').join('')}\n${checkpoint}`,
    )
    expect(parseTlogProof(file)).toEqual(proof)
    expect(parseTlogProof(utf8(file))).toEqual(proof)
  })

  test('carries extra bytes in a line before the index', () => {
    const extra = utf8('age-v1.2.1')
    const withExtra = formatTlogProof({ ...proof, extra })
    expect(withExtra.split('\n')[1]).toBe('extra YWdlLXYxLjIuMQ==')
    expect(parseTlogProof(withExtra)).toEqual({ ...proof, extra })
  })

  test('has no hash lines for a tree of one leaf', () => {
    const note = signedNote(log.checkpointAt(1))
    const one = formatTlogProof({ index: 0, proof: [], checkpoint: note })
    expect(one).toBe(`c2sp.org/tlog-proof@v1\nindex 0\n\n${note}`)
  })

  const rejected: Record<string, string> = {
    empty: '',
    'other-version': file.replace('@v1', '@v2'),
    'no-header': file.slice(file.indexOf('index')),
    'no-index': file.replace('index 5\n', ''),
    'index-twice': file.replace('index 5\n', 'index 5\nindex 5\n'),
    'leading-zero-index': file.replace('index 5', 'index 05'),
    'negative-index': file.replace('index 5', 'index -5'),
    'index-2^53': file.replace('index 5', 'index 9007199254740992'),
    'empty-extra': file.replace('index', 'extra \nindex'),
    'extra-after-index': file.replace('index 5\n', 'index 5\nextra AAAA\n'),
    'lenient-extra': file.replace('index', 'extra AAB\nindex'),
    'short-hash': formatTlogProof(proof).replace(toBase64(proof.proof[0]!), toBase64(new Uint8Array(31))),
    'no-blank-line': file.slice(0, file.indexOf('\n\n') + 1),
    'carriage-returns': file.replaceAll('\n', '\r\n'),
    'lone-surrogate': file + '\ud800',
  }
  test.each(Object.entries(rejected))('rejects %s', (_name, text) => {
    expect(codeOf(() => parseTlogProof(text))).toBe('ERR_DECODE_TLOG_PROOF')
  })

  test('rejects bytes that are not UTF-8, and a checkpoint that is not a note', () => {
    expect(codeOf(() => parseTlogProof(new Uint8Array([0xff])))).toBe('ERR_DECODE_TLOG_PROOF')
    expect(codeOf(() => parseTlogProof(file.slice(0, -1)))).toBe('ERR_DECODE_NOTE')
    expect(codeOf(() => formatTlogProof({ ...proof, checkpoint: 'x' }))).toBe('ERR_DECODE_NOTE')
  })

  test('accepts at most 63 hashes and 64 KiB of extra data', () => {
    const hash = new Uint8Array(32)
    const extra = new Uint8Array(proofExtraBytesMax)
    const largest = { extra, index: 5, proof: Array.from({ length: 63 }, () => hash), checkpoint }
    expect(parseTlogProof(formatTlogProof(largest)).proof).toHaveLength(63)
    expect(() => formatTlogProof({ ...largest, proof: [...largest.proof, hash] })).toThrow(RangeError)
    expect(() => formatTlogProof({ ...largest, extra: new Uint8Array(proofExtraBytesMax + 1) })).toThrow(RangeError)
    const tooMany = file.replace('index 5\n', 'index 5\n' + (toBase64(hash) + '\n').repeat(60))
    expect(codeOf(() => parseTlogProof(tooMany))).toBe('ERR_DECODE_LIMIT')
    const longExtra = toBase64(new Uint8Array(proofExtraBytesMax + 1))
    expect(codeOf(() => parseTlogProof(file.replace('index', `extra ${longExtra}\nindex`)))).toBe('ERR_DECODE_LIMIT')
    expect(codeOf(() => parseTlogProof('x'.repeat(1_000_000)))).toBe('ERR_DECODE_LIMIT')
    expect(codeOf(() => parseTlogProof(new Uint8Array(1_000_000)))).toBe('ERR_DECODE_LIMIT')
  })
})
