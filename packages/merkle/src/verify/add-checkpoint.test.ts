import { CipherlogError, utf8 } from '@cipherlog/core'
import { describe, expect, test } from 'vitest'
import {
  addCheckpointBytesMax,
  addCheckpointHashesMax,
  formatAddCheckpoint,
  parseAddCheckpoint,
} from './add-checkpoint.ts'

const hash = (byte: number): Uint8Array => new Uint8Array(32).fill(byte)
const note = 'log.example\n0\n47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=\n\n\u2014 log.example AAAAAAA=\n'

/** The example of the specification, with the signatures left out. */
const example = `old 20852014
PlRNCrwHpqhGrupue0L7gxbjbMiKA9temvuZZDDpkaw=
jrJZDmY8Y7SyJE0MWLpLozkIVMSMZcD5kvuKxPC3swk=
5+pKlUdi2LeF/BcMHBn+Ku6yhPGNCswZZD1X/6QgPd8=
/6WVhPs2CwSsb5rYBH5cjHV/wSmA79abXAwhXw3Kj/0=

example.com/behind-the-sofa
20852163
CsUYapGGPo4dkMgIAUqom/Xajj7h2fB2MPA3j2jxq2I=
`

function codeOf(request: string | Uint8Array): string | undefined {
  try {
    parseAddCheckpoint(typeof request === 'string' ? utf8(request) : request)
    return undefined
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    return error.code
  }
}

describe('a request to a witness (c2sp.org/tlog-witness)', () => {
  test('is read as the specification writes it', () => {
    const { oldSize, proof, checkpoint } = parseAddCheckpoint(utf8(example))
    expect([oldSize, proof.length]).toEqual([20_852_014, 4])
    expect(checkpoint).toMatch(/^example\.com\/behind-the-sofa\n20852163\n/)
    expect(formatAddCheckpoint({ oldSize, proof, checkpoint })).toBe(example)
  })

  test.each([0, 1, addCheckpointHashesMax])('comes back unchanged with %i hashes', (count) => {
    const request = { oldSize: 7, proof: Array.from({ length: count }, (_, i) => hash(i)), checkpoint: note }
    expect(parseAddCheckpoint(utf8(formatAddCheckpoint(request)))).toEqual(request)
  })

  test.each([
    ['no size', `old\n\n${note}`],
    ['a leading zero', `old 07\n\n${note}`],
    ['a sign', `old -1\n\n${note}`],
    ['a size above 2^53', `old 9007199254740993\n\n${note}`],
    ['another word', `new 7\n\n${note}`],
    ['Windows line ends', `old 7\r\n\r\n${note}`],
    ['no blank line', 'old 7\n'],
    ['a hash of 31 bytes', `old 7\n${'A'.repeat(41)}A=\n\n${note}`],
    ['a hash without padding', `old 7\n${'A'.repeat(43)}\n\n${note}`],
    ['64 hashes', `old 7\n${`${'A'.repeat(43)}=\n`.repeat(64)}\n${note}`],
    ['bytes that are no text', Uint8Array.of(0x6f, 0xff, 0x0a, 0x0a)],
  ])('is refused with %s', (_, request) => expect(codeOf(request)).toBe('ERR_DECODE_ADD_CHECKPOINT'))

  test('is refused above its largest size, before it is read', () => {
    expect(codeOf(new Uint8Array(addCheckpointBytesMax + 1))).toBe('ERR_DECODE_LIMIT')
  })

  test('cannot be built from values that a witness would reject', () => {
    expect(() => formatAddCheckpoint({ oldSize: -1, proof: [], checkpoint: note })).toThrow(RangeError)
    expect(() => formatAddCheckpoint({ oldSize: 1, proof: [new Uint8Array(31)], checkpoint: note })).toThrow(RangeError)
    const proof = Array.from({ length: 64 }, () => hash(0))
    expect(() => formatAddCheckpoint({ oldSize: 1, proof, checkpoint: note })).toThrow(RangeError)
  })
})
