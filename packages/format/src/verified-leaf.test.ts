import { concatBytes, encode } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { expect, test } from 'vitest'
import { commandBundle, signedCommandBundle, type CommandHead } from './command-bundle.ts'
import { erasuresOf } from './leaf-erasures.ts'
import { leafRecord } from './leaf-record.ts'
import { leafKinds, verdicts } from './numbers.ts'
import { verifyLeaf, withBestBodies } from './verified-leaf.ts'

const id = new Uint8Array(16)
const ref = (byte: number) => ({ sha256: sha256(Uint8Array.of(byte)), bytes: 1 })
const put = { namespace: 'orders', op: 'put', keyset: id, keyEpoch: 1, suite: 1, commandId: id }
/** An erasure keeps the first proof and not the second. The third command is not a sealed value. */
const heads: CommandHead[] = [
  { ...put, ciphertext: ref(1), proof: ref(2) },
  { ...put, ciphertext: ref(3), proof: ref(4) },
  { ...put, suite: 2, ciphertext: ref(5) },
  { ...put, op: 'erase', key: id },
]
const decided = [verdicts.applied, verdicts.limit, verdicts.applied, verdicts.applied]
const writer = { cluster: new Uint8Array(32), group: id, generation: 0, registry: 0, client: id, session: 1 }
const bundle = encode(commandBundle, { version: 1, ...writer, firstSequence: 1, auth: 1, heads })
const signed = encode(signedCommandBundle, [bundle, new Uint8Array(64)])
const entry = encode(leafRecord, {
  kind: leafKinds.commandBundle,
  group: id,
  logIndex: 1,
  logTime: 1,
  digest: sha256(signed),
  verdicts: decided,
})
const hash = sha256(concatBytes(Uint8Array.of(0), entry))
const bytesOf = (digits: string): Uint8Array => Uint8Array.from(digits, Number)

test.each([
  ['12345', 'intact intact intact intact'],
  ['02005', 'zeros zeros intact intact'],
  ['00000', 'damaged zeros damaged intact'],
  ['92045', 'damaged damaged intact intact'],
  ['10305', 'damaged damaged intact intact'],
  ['1234', 'damaged damaged damaged damaged'],
])('verifyLeaf() calls the bodies %s: %s', (body, states) => {
  expect(verifyLeaf({ entry, signed, body: bytesOf(body) }, hash).bodies.join(' ')).toBe(states)
})

test('verifyLeaf() rejects another verdict, and other signed bytes', () => {
  expect(() => verifyLeaf({ entry: entry.with(-1, 1), signed }, hash)).toThrow('hash in the tree')
  expect(() => verifyLeaf({ entry, signed: signed.with(-1, 1) }, hash)).toThrow('digest in its record')
})

test('withBestBodies() joins copies of which none is intact, and leaves what an erasure would for the rest', () => {
  const join = (...copies: string[]) =>
    withBestBodies(verifyLeaf({ entry, signed }, hash), copies.map(bytesOf)).body.join('')
  expect([join('193', '02945'), join('92945')]).toEqual(['12345', '02005'])
})

test("erasuresOf() ignores an operation of the same name in an application's own machine", () => {
  const leaf = verifyLeaf({ entry, signed }, hash)
  expect(erasuresOf(leaf).names).toEqual([{ namespace: 'orders', key: id, command: 3 }])
  expect(erasuresOf(leaf, () => true).names).toEqual([])
})
