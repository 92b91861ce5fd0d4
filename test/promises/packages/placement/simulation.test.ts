import { hashRing, jumpHash, type Choice } from '@cipherlog/placement/choices'
import { Prng } from '@cipherlog/testkit'
import { describe, expect, test } from 'vitest'
import { runPlacementSeed, Simulator } from '../../../../packages/placement/src/driver/simulator.fixture.ts'

// More seeds: `node test/simulation/placement.ts --seeds 500`.
describe('the driver keeps groups intact, gives a group one order at a time, and converges', () => {
  test.each([1, 2, 3, 4, 5, 6])('seed %i', (seed) => {
    const counts = runPlacementSeed(seed, undefined, { disturbed: 1, settling: 1.5, resting: 0.5 })
    expect(counts['move ordered']).toBeGreaterThan(0)
  })

  const random = new Prng(1)
  const byChance: Choice = (nodes) => () =>
    nodes
      .map((node) => ({ node, draw: random.float() }))
      .sort((a, b) => a.draw - b.draw)
      .map(({ node }) => node)

  test.each([
    ['the hash ring', hashRing(8)],
    ['jump hashing', jumpHash],
    ['a choice that ranks by chance', byChance],
  ])('with %s, while an operator cancels moves', (_, choice) => {
    const cluster = { nodes: 9, groups: 30, zones: 3, settings: { zonesMin: 2, choice }, cancelChance: 0.3 }
    const counts = runPlacementSeed(1, cluster, { disturbed: 2, settling: 1.5, resting: 0.5 })
    expect(counts['move cancelled']).toBeGreaterThan(5)
  })

  test.each([1, 2, 3])('while disks fill, seed %i', (seed) => {
    const counts = runPlacementSeed(
      seed,
      { nodes: 12, groups: 30, zones: 3, fillChance: 0.02 },
      { disturbed: 1, settling: 2, resting: 0.5 },
    )
    expect(counts['move off a filling disk']).toBeGreaterThan(0)
  })

  test('100 nodes and 1,000 groups', () => {
    const cluster = { nodes: 100, groups: 1000, zones: 3, settings: { zonesMin: 2 } }
    const counts = runPlacementSeed(1, cluster, { disturbed: 0.5, settling: 0.75, resting: 0.25 })
    expect(counts['move ordered']).toBeGreaterThan(20)
  })
})

test('three nodes grow to six: within 70 s each carries its share, with at most two moves per group', () => {
  const groups = 12
  const simulator = new Simulator(1, { nodes: 3, groups, zones: 3, weights: [1] })
  for (const group of simulator.groups.values()) Object.assign(group, { load: 0.12, measured: 0.12, stateBytes: 1e8 })
  for (let i = 0; i < 60; i++) simulator.step()
  const before = simulator.counts['move ordered'] ?? 0
  for (let i = 0; i < 3; i++) simulator.addNode()
  for (let i = 0; i < 7; i++) simulator.step()
  const shares = [...simulator.nodes.keys()].map((id) => simulator.loadOf(id))
  const average = shares.reduce((sum, share) => sum + share) / shares.length
  for (const share of shares) expect(Math.abs(share / average - 1)).toBeLessThan(0.3)
  expect(simulator.counts['move ordered']! - before).toBeLessThanOrEqual(2 * groups)
})
