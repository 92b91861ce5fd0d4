import { concatBytes, encode, type Random } from '@cipherlog/core'
import { commandHead, joinBodies } from '@cipherlog/format'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { HeadTemplate } from './head-template.ts'
import { sealTogether, sizeOf, type Command } from './seal-bundle.ts'
import { sealContent, withBodies } from '../keys/seal-command.ts'
import type { SealedCommand } from './session.ts'

const filled = (length: number, seed: number) => Uint8Array.from({ length }, (_, i) => (i * 31 + seed) & 255)
const [cluster, client] = [filled(32, 1), filled(16, 2)]

/** Gives the same bytes each time it is made. */
function repeatable(): Random {
  let drawn = 0
  return { bytes: (length) => filled(length, (drawn += 7)) }
}

const byteString = (min: number, max: number) =>
  fc.tuple(fc.integer({ min, max }), fc.nat(255)).map(([length, seed]) => filled(length, seed))
const head = fc.record({
  namespace: fc.constantFrom('orders', 'a/b.c'),
  op: fc.constantFrom('put', 'append'),
  keyset: byteString(16, 16),
  keyEpoch: fc.constantFrom(1, 23, 24, 70_000),
  suite: fc.constant(1),
  valueFormat: fc.constantFrom(undefined, 2 as const),
  key: fc.option(fc.oneof(byteString(33, 33), byteString(1, 512)), { nil: undefined }),
  args: fc.option(byteString(1, 400), { nil: undefined }),
  envelope: byteString(32, 32),
})
// Sealed, these have a length of one byte, of two, and of four.
const content = fc.oneof(byteString(0, 40), byteString(150, 3000), byteString(66_000, 66_100))
const commands = fc.array(
  fc.oneof(
    { weight: 4, arbitrary: fc.record({ head, content, contentKey: byteString(32, 32), copies: fc.nat(3) }) },
    { weight: 1, arbitrary: fc.record({ head, proof: byteString(1, 200), wraps: byteString(1, 200) }) },
  ),
  { minLength: 1, maxLength: 6 },
)

test('sealTogether() gives the same heads and bodies as sealing and encoding each command separately', async () => {
  await fc.assert(
    fc.property(commands, (all) => {
      const together: Command[] = []
      let open = 0
      const twins: (() => SealedCommand)[] = []
      for (const one of all) {
        if (!('content' in one)) {
          const { proof, wraps } = one
          const sealed = withBodies({ ...one.head, commandId: filled(16, 5) }, { proof, wraps })
          together.push(sealed)
          twins.push(() => sealed)
          continue
        }
        const { head, contentKey, content } = one
        const template = new HeadTemplate(cluster, client, { ...head, commandId: filled(16, 9) })
        for (let copy = 0; copy <= one.copies; copy++) {
          // Other parts of the same lengths.
          const own = {
            ...head,
            key: head.key?.map((byte) => byte ^ copy),
            args: head.args?.map((byte) => byte ^ copy),
          }
          expect(template.fits(own)).toBe(true)
          const at = open++
          together.push({ template, key: own.key, args: own.args, contentKey, content })
          twins.push(() => {
            const entropy = { bytes: () => salts.subarray(32 * at, 32 * at + 32) }
            const commandId = ids.subarray(16 * at, 16 * at + 16)
            return sealContent({ cluster, client, head: { ...own, commandId }, contentKey, content, random: entropy })
          })
        }
      }
      const random = repeatable()
      const [ids, salts] = [random.bytes(16 * open), random.bytes(32 * open)]
      const slow = twins.map((seal) => seal())

      const { heads, body } = sealTogether(together, repeatable())
      expect(Buffer.compare(heads, concatBytes(...slow.map((command) => encode(commandHead, command.head))))).toBe(0)
      expect(Buffer.compare(body, joinBodies(slow.map(({ bodies }) => bodies)))).toBe(0)
      const sizes = together.map(sizeOf)
      expect(sizes.reduce((sum, { bodyBytes }) => sum + bodyBytes, 0)).toBe(body.length)
      expect(sizes.reduce((sum, { headBytes }) => sum + headBytes, 0)).toBeGreaterThanOrEqual(heads.length)
    }),
  )
})

test('a head template fits only commands with the same envelope and the same field lengths', () => {
  const like = { namespace: 'orders', op: 'put', keyset: filled(16, 1), keyEpoch: 1, suite: 1, envelope: filled(32, 3) }
  const template = new HeadTemplate(cluster, client, { ...like, commandId: filled(16, 0), key: filled(33, 0) })
  const { envelope } = like
  expect(template.fits({ envelope, key: filled(33, 8) })).toBe(true)
  expect(template.fits({ envelope, key: filled(32, 8) })).toBe(false)
  expect(template.fits({ envelope })).toBe(false)
  expect(template.fits({ envelope, key: filled(33, 8), args: filled(1, 1) })).toBe(false)
  expect(template.fits({ envelope: filled(32, 4), key: filled(33, 8) })).toBe(false)
})
