/** A cluster takes writes while its nodes change from the newest release to this version and back, in every order. */
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, test } from 'vitest'
import { newestRelease } from '../released/releases.ts'
import { MixedCluster, orders } from '../support/mixed-cluster.ts'

let mixed: MixedCluster | undefined
afterEach(() => mixed?.close())

test(`upgrades from ${newestRelease.version} and downgrades, in every order, cause no loss or outage (seed ${seed})`, async () => {
  mixed = await MixedCluster.start(seed)
  for (const [a, b, c] of orders) {
    for (const node of [a, b, c]) await mixed.change(node!)
    // The last one leads, and goes first: over all orders every way back is taken too.
    for (const node of [c, a, b]) await mixed.change(node!)
  }
  await mixed.finish()
}, 1_200_000)

test(`a node of ${newestRelease.version} starts from a snapshot of this version, and vice versa (seed ${seed})`, async () => {
  mixed = await MixedCluster.start(seed, true)
  for (const node of [1, 2, 3, 3, 2, 1]) await mixed.changeAfterSnapshot(node)
  await mixed.finish()
}, 600_000)
