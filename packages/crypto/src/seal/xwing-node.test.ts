import { createHash } from 'node:crypto'
import { toHex } from '@cipherlog/core'
import { XWing } from '@hpke/hybridkem-x-wing'
import { expect, test } from 'vitest'
import { xwingDecapsulate } from './xwing-node.ts'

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
