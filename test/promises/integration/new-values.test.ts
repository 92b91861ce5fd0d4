/** Reads of a value that was just written, through each of three real replicas. */
import { decode } from '@cipherlog/core'
import { leafConfirmation, signedLeafConfirmation } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createWorld, type World } from '../../support/world.ts'

let world: World
beforeAll(async () => {
  world = await createWorld({ nodes: 3 })
})
afterAll(() => world?.close())

test.each([0, 1, 2])(
  'replica %i serves a new value before its checkpoint, and by default with one',
  async (at) => {
    const { endpoints } = world.cluster
    const reader = await world.connect({ endpoints: [endpoints[at]!, ...endpoints] })
    const treeSizes: number[] = []
    // A checkpoint may overtake a single read.
    for (let value = 0; value < 10; value++) {
      const { position } = await world.log.kv('orders').put('a', value)
      const early = (await reader.kv('orders').get('a', { early: 'quorum' }))!
      const proven = (await reader.kv('orders').get('a'))!
      expect([early, proven]).toMatchObject([
        { value, position },
        { value, position },
      ])
      expect(proven.treeSize).toBeGreaterThan(proven.leaf)
      treeSizes.push(early.treeSize)
    }
    expect(treeSizes).toContain(0)
    await reader.close()
  },
  60_000,
)

test('each replica confirms an acknowledged leaf at once, and no leaf beyond its log', async () => {
  for (const endpoint of world.cluster.endpoints) {
    const { leaf } = await world.log.kv('orders').put('b', 1)
    const signed = await world.log.replicas.connection(endpoint).confirmLeaves([leaf, leaf + 1000])
    const { leaves } = decode(leafConfirmation, decode(signedLeafConfirmation, signed)[0])
    expect(leaves.map(([number]) => number)).toEqual([leaf])
  }
})
