import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { silentLogger } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { expect, onTestFinished, test } from 'vitest'
import { stopsMax } from '../../../../packages/server/src/pipeline/apply/apply-guard.ts'
import { NodeCluster } from '../../../../packages/server/src/host/cluster.fixture.ts'
import { openApplyMarker } from '../../../../packages/server/src/host/data/marker-files.ts'
import { nodeVersion } from '../../../../packages/server/src/host/node.ts'

test('a replica stays paused under the version that stopped, and retries an entry at which 0.1.0 stopped', async () => {
  const cluster = await NodeCluster.create(1)
  onTestFinished(() => cluster.stop())
  const place = cluster.places[0]!
  const { member } = await cluster.start(place)
  await expect.poll(() => member.replica.status().publishedSize).toBeGreaterThan(0)
  await cluster.addLeaves(1)
  const entries = await member.replicator.committed(1, 1 << 20, new AbortController().signal)
  const { index, digest } = entries.find(({ kind }) => kind === entryKinds.keyEvent)!

  /** Starts the node with a state from before the entry, and the marker file of a version that has paused there. */
  async function startAfter(software: string) {
    await cluster.halt(place)
    const { dataDir } = cluster.config(place)
    await rm(join(dataDir, 'state'), { recursive: true })
    const marker = await openApplyMarker(join(dataDir, 'apply-note'), silentLogger)
    await marker.write({ version: 1, from: 0, ended: true, entry: { index, digest, stops: stopsMax, software } })
    return cluster.start(place)
  }

  const same = await startAfter(nodeVersion)
  await expect.poll(() => same.replica.status().paused).toMatchObject({ index })
  expect(same.replica.status().appliedIndex).toBe(index - 1)

  const upgraded = await startAfter('0.1.0')
  await expect.poll(() => upgraded.replica.status().appliedIndex).toBeGreaterThan(index)
  expect([upgraded.replica.status().paused, cluster.faults]).toEqual([undefined, []])
})
