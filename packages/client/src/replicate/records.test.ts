import { decodeContent, encodeContent, type Value } from '@cipherlog/value/content'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { keyLifeOf, packProposal, unpackProposal, withKeyLife, type Proposal } from './records.ts'

function appended(value: unknown): unknown {
  try {
    return decodeContent(encodeContent('', value as Value)).value
  } catch (error) {
    if (error instanceof TypeError || error instanceof RangeError) return undefined
    throw error
  }
}

test('a proposal arrives, or is refused, as it would with the general encoding', async () => {
  await fc.assert(
    fc.property(fc.anything({ withBigInt: true, withDate: true, withMap: true }), (command) => {
      const proposal: Proposal = ['propose', 'id', command]
      expect(unpackProposal(appended(packProposal(proposal)))).toEqual(appended(proposal))
    }),
    { examples: [[-0], [[undefined]], [{ '\ud800': 1 }], [{ ['__proto__']: 1, 10: 2, 9: 3 }], [Uint8Array.of(1)]] },
  )
})

test('the text of a proposal does not depend on the order of fields, or on undefined ones', () => {
  expect(packProposal(['propose', 'id', { b: 1, c: undefined, a: [null] }])).toBe('["propose","id",{"a":[null],"b":1}]')
})

test('text that propose would not write is no proposal', () => {
  for (const command of ['', '1e999', '{"b":1,"a":1}', '['.repeat(50_000) + ']'.repeat(50_000)]) {
    expect(unpackProposal(`["propose","id",${command}]`)).toBeUndefined()
  }
})

test('a record names the life of keys in its id, and otherwise means eight days', () => {
  const lives = [90_000, undefined].map((ms) => keyLifeOf(['compare', withKeyLife('0a1z', ms), 1, 0]))
  expect(lives).toEqual([90_000, 8 * 86_400_000])
})
