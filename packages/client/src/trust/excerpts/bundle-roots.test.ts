import { CipherlogError, systemRandom } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { commandTree, writeExcerpt } from '@cipherlog/format/command-tree'
import { expect, test } from 'vitest'
import type { VerifiedLeaf } from '../leaf-verifier.ts'
import { BundleRoots } from './bundle-roots.ts'

const heads = Array.from({ length: 20 }, (_, i) => new Uint8Array(40).fill(i))
const headOf = (command: number) => heads[command]!
const record = { verdicts: heads.map(() => verdicts.applied) }
const leaf = { record, heads: { encoded: headOf }, checkpoint: {} } as unknown as VerifiedLeaf
const bare = writeExcerpt(20, [7], headOf)
const withPath = writeExcerpt(20, [7], headOf, (level, index) => commandTree(heads)[level]![index]!)

test('a tag accepts its head with or without a path, and no flipped bit', () => {
  const roots = new BundleRoots(10_000, systemRandom)
  roots.add('a', 1, leaf)
  for (const excerpt of [bare, withPath])
    expect(roots.verify('a', 1, excerpt, true)?.heads.encoded(7)).toEqual(heads[7])
  expect(roots.verify('b', 1, bare, true)).toBeUndefined()
  for (let bit = 0; bit < 8 * bare.length; bit++)
    expect(() => roots.verify('a', 1, bare.with(bit >> 3, bare[bit >> 3]! ^ (1 << (bit % 8))), true)).toThrow(
      CipherlogError,
    )
})

test('roots take over once the tags do not fit, and need a path', () => {
  const roots = new BundleRoots(3000, systemRandom)
  for (const number of [1, 2, 3, 4]) roots.add('a', number, leaf)
  expect(roots.hasOnlyTags).toBe(false)
  expect(roots.verify('a', 4, bare, true)).toBeUndefined()
  expect(() => roots.verify('a', 4, bare)).toThrow(CipherlogError)
  expect(roots.verify('a', 4, withPath)?.heads.encoded(7)).toEqual(heads[7])
  for (const [at, byte] of withPath.entries())
    expect(() => roots.verify('a', 4, withPath.with(at, byte ^ 1))).toThrow(CipherlogError)
})
