import { createHash } from 'node:crypto'
import { toHex } from '@cipherlog/core'
import { XWing } from '@hpke/hybridkem-x-wing'
import { expect, test } from 'vitest'
import { xwingDecapsulate, xwingEncapsulate } from './xwing-node.ts'

const library = new XWing()
const derived = (name: string, outputLength: number) =>
  new Uint8Array(createHash('shake256', { outputLength }).update(name).digest())

test('xwingDecapsulate() agrees with the library on valid and altered input, also when the seed is overwritten', async () => {
  const seed = new Uint8Array(32)
  for (let i = 0; i < 8; i++) {
    seed.set(derived(`seed ${i}`, 32))
    const { publicKey, privateKey } = await library.generateKeyPairDerand(seed.slice())
    const valid = new Uint8Array(
      (await library.encap({ recipientPublicKey: publicKey, ekm: derived(`ekm ${i}`, 64).buffer })).enc,
    )
    for (const enc of [
      valid,
      valid.with(i, valid[i]! ^ 1),
      valid.with(-1, valid.at(-1)! | 0x80),
      derived(`enc ${i}`, 1120),
    ]) {
      const expected = await library.decap({ recipientKey: privateKey, enc: enc.buffer })
      expect(toHex(xwingDecapsulate(seed, enc)!)).toBe(toHex(new Uint8Array(expected)))
    }
  }
})

test('xwingDecapsulate() falls back to the library for a low-order point or a wrong length', () => {
  expect(xwingDecapsulate(derived('seed', 32), new Uint8Array(1120))).toBeUndefined()
  expect(xwingDecapsulate(derived('seed', 32), derived('enc', 1119))).toBeUndefined()
})

test('the library decapsulates what xwingEncapsulate() makes, also when the public key is overwritten', async () => {
  const bytes = new Uint8Array(1216)
  const parts = new Set<string>()
  for (let i = 0; i < 8; i++) {
    const { publicKey, privateKey } = await library.generateKeyPairDerand(derived(`seed ${i % 3}`, 32))
    bytes.set(new Uint8Array(await library.serializePublicKey(publicKey)))
    const { sharedSecret, enc } = xwingEncapsulate(bytes)!
    const expected = await library.decap({ recipientKey: privateKey, enc: new Uint8Array(enc).buffer })
    expect(toHex(sharedSecret)).toBe(toHex(new Uint8Array(expected)))
    parts.add(toHex(enc.subarray(0, 1088))).add(toHex(enc.subarray(1088)))
  }
  expect(parts.size).toBe(16)
})
