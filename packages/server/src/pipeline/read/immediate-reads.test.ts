import { readExcerptHeads } from '@cipherlog/format/command-tree'
import { openMemoryTrail } from '@cipherlog/storage'
import { expect, test } from 'vitest'
import { fill } from '../trail-index/trail.fixture.ts'
import { ImmediateReads } from './immediate-reads.ts'
import { ValueCache } from './value-cache.ts'

/** A trail whose one leaf is in the kernel's cache, and a cache without room. */
async function scene() {
  const values = Array.from({ length: 30 }, (_, i) => new Uint8Array(100 + i).fill(i + 1))
  const trail = await fill(await openMemoryTrail(0), [
    values.map((value, i) => ({ namespace: 'a', key: `${i}`, value })),
  ])
  const cached = { bundle: (await trail.readSigned(0)).slice(), body: (await trail.readBody(0)).slice() }
  trail.fillAtOnce = (kind, _leaf, start, into) => (into.set(cached[kind].subarray(start, start + into.length)), true)
  const cache = new ValueCache({ layoutBytesMax: 1, valueBytesMax: 1 })
  return { values, trail, cached, cache, leaf: await cache.readLeaf(trail, 0), reads: new ImmediateReads(30) }
}

test('the values of an answer do not overwrite each other, and zeros are left to the ordinary read', async () => {
  const { values, cached, cache, leaf, reads } = await scene()
  // The cache keeps only its newest entry.
  await cache.readValues(leaf, [0])
  expect(values.map((_, command) => cache.valueAtOnce(leaf, command, reads))).toEqual(values)
  cached.body.fill(0)
  expect(cache.valueAtOnce(leaf, 3, reads)).toBeUndefined()
})

test.each(['heads', 'bareHeads'] as const)(
  'an excerpt from %s equals that of the ordinary read, unless a bit is flipped',
  async (form) => {
    const { cached, cache, leaf, reads } = await scene()
    await cache.addHeads(leaf, form)
    await cache.readValues(leaf, [0])
    const excerpt = cache.cachedExcerpt(leaf, [2, 29], form, reads)!
    expect(excerpt).toEqual(await cache.readExcerpt(leaf, [2, 29], form))
    const { heads, end } = readExcerptHeads(excerpt)
    expect(end === excerpt.length).toBe(form === 'bareHeads')
    cached.bundle[Buffer.from(cached.bundle).indexOf(heads[1]!) + 5]! ^= 4
    expect(cache.cachedExcerpt(leaf, [2, 29], form, reads)).toBeUndefined()
  },
)

test('a long answer yields after each 256 reads', async () => {
  const { trail, reads } = await scene()
  const turns = [...Array(600).keys()].filter(() => reads.range(trail, 'body', 0, 0, 1) && reads.endsTurn())
  expect(turns).toEqual([255, 511])
})
