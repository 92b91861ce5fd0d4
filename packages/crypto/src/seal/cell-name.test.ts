import { bytes, concatBytes, encode, systemRandom, tuple, utf8 } from '@cipherlog/core'
import { describe, expect, test } from 'vitest'
import { elgamalIdentity } from '../evaluate/elgamal/index.ts'
import { hmacSha256 } from '../hash/index.ts'
import {
  agreeWithReaders,
  agreeWithWriter,
  cellNameKeyOf,
  generateElgamalKey,
  openCellName,
  sealCellName,
} from './index.ts'
import { aesGcmOpen, aesGcmSeal } from '#symmetric'

const { secretKey, publicKey } = generateElgamalKey(systemRandom)
const clientKey = systemRandom.bytes(32)
const writer = agreeWithReaders(publicKey, clientKey)
const reader = agreeWithWriter(secretKey, writer.ephemeral)
const key = new Uint8Array(33).fill(1)
const [nonce, aad] = [new Uint8Array(12), new Uint8Array(0)]
const keyOfName = hmacSha256(
  writer.shared,
  concatBytes(utf8('cipherlog/v1/cell-name\0'), encode(tuple(bytes(64), bytes(33)), [writer.ephemeral, key])),
)

test.each([
  ['', 64],
  ['north', 64],
  ['\0 \uFEFFends with zeros\0\0', 64],
  ['n'.repeat(64), 64],
  ['ü'.repeat(33), 128],
  ['n'.repeat(1024), 1024],
])('a reader can open a name, and its sealed length reveals only a range (%#)', (name, padded) => {
  const sealed = sealCellName(writer, key, name)
  expect(sealed).toHaveLength(padded + 16)
  expect(openCellName(reader, key, sealed)).toBe(name)
})

test('the bytes are those that docs/reference/formats describes', () => {
  const plaintext = aesGcmOpen(keyOfName, nonce, aad, sealCellName(writer, key, 'north'))
  expect(plaintext).toEqual(concatBytes(utf8('north'), new Uint8Array(59).fill(0xff)))
})

test("a sealed name opens only for its own cell, and only with a reader's key", () => {
  const sealed = sealCellName(writer, key, 'north')
  expect(openCellName(reader, key.with(5, 2), sealed)).toBeUndefined()
  const other = generateElgamalKey(systemRandom)
  expect(openCellName(agreeWithWriter(other.secretKey, writer.ephemeral), key, sealed)).toBeUndefined()
  expect(openCellName(reader, key, sealed.with(3, sealed[3]! ^ 1))).toBeUndefined()
  expect(openCellName(reader, key, new Uint8Array(3))).toBeUndefined()
  expect(openCellName(reader, key, aesGcmSeal(keyOfName, nonce, aad, new Uint8Array(64).fill(0x80)))).toBeUndefined()
})

test('a client uses one ephemeral key for all names that it seals to a key version', () => {
  expect(agreeWithReaders(publicKey, clientKey)).toEqual(writer)
  const others = [
    agreeWithReaders(publicKey, systemRandom.bytes(32)),
    agreeWithReaders(generateElgamalKey(systemRandom).publicKey, clientKey),
  ]
  for (const { ephemeral } of others) expect(ephemeral).not.toEqual(writer.ephemeral)
})

test('a longer name is a RangeError', () => {
  expect(() => sealCellName(writer, key, 'ü'.repeat(513))).toThrow(RangeError)
})

describe('agreeWithWriter()', () => {
  test.each([
    ['the identity', elgamalIdentity.slice(0, 64)],
    ['a point of order 2', concatBytes(new Uint8Array(32), publicKeyOfOrderTwo())],
    ['other bytes', new Uint8Array(64).fill(7)],
    ['too few bytes', new Uint8Array(63)],
  ])('refuses %s, which would leak information about the secret key', (_what, ephemeral) => {
    expect(() => agreeWithWriter(secretKey, ephemeral)).toThrow(
      expect.objectContaining({ name: 'DecodeError' }) as Error,
    )
  })
})

test('cellNameKeyOf() gives the holder of a secret key of any length one key pair for names', () => {
  const [large, other] = [systemRandom.bytes(16_000), systemRandom.bytes(32)]
  const pair = cellNameKeyOf(large)
  const secret = hmacSha256(large, concatBytes(utf8('cipherlog/v1/cell-name\0'), Uint8Array.of(0x80)))
  expect(pair.secretKey).toEqual(secret.with(0, secret[0]! & 3))
  expect(cellNameKeyOf(other).publicKey).not.toEqual(pair.publicKey)
  const sender = agreeWithReaders(pair.publicKey, clientKey)
  expect(openCellName(agreeWithWriter(pair.secretKey, sender.ephemeral), key, sealCellName(sender, key, 'a'))).toBe('a')
})

/** y = −1. */
function publicKeyOfOrderTwo(): Uint8Array {
  const order = 21888242871839275222246405745257275088548364400416034343698204186575808495617n
  return Uint8Array.from({ length: 32 }, (_, i) => Number(((order - 1n) >> BigInt(8 * (31 - i))) & 255n))
}
