/** A running node acknowledges an erasure a moment before the files of its trail have it. */
import { existsSync } from 'node:fs'
import { pollUntil, systemClock } from '@cipherlog/core'
import { rootTrailName } from '@cipherlog/storage/backup-folder'
import { checkpointIfValid } from '../rescued-logs/index.ts'
import { replicaOf } from '../backup/replicas.ts'
import { Nodes, type Claim } from '../follow/nodes.ts'

const limits = { msMax: 30_000, pollMs: 200 }

/**
 * Waits until some node has published each leaf that was acknowledged before the call.
 * @param configFiles - those of nodes that may run.
 * @returns the folder of a trail that stays behind.
 */
export async function untilPublished(configFiles: readonly string[]): Promise<string | undefined> {
  const connect = async () =>
    (await Promise.all(configFiles.filter(existsSync).map(replicaOf))).filter((node) => node !== undefined)
  // A node that stops answering counts as stopped, and the caller then searches its write-ahead log.
  const nodes = new Nodes(connect, () => {})
  const trailsOf = (claims: readonly Claim[]) => claims.flatMap(({ trails }) => trails)
  try {
    await nodes.connect()
    let behind: Claim['trails'] = []
    let unconfirmed: string | undefined
    await pollUntil(systemClock, limits, async () => {
      behind = trailsOf(await nodes.claims())
      const confirmed = new Set(behind.filter(({ mayLag }) => mayLag !== true).map(({ folder }) => folder))
      const isStarting = behind.length === 0 && nodes.all.length > 0
      unconfirmed = isStarting ? rootTrailName : behind.find(({ folder }) => !confirmed.has(folder))?.folder
      return unconfirmed === undefined
    })
    for (const node of nodes.all) await nodes.request(node, '/follow/publish', { method: 'POST' })
    await pollUntil(systemClock, limits, async () => {
      const now = Map.groupBy(trailsOf(await nodes.claims()), ({ folder }) => folder)
      behind = behind.filter(({ folder, size }) =>
        now.get(folder)?.every(({ checkpoint }) => (checkpointIfValid(checkpoint)?.size ?? 0) < size),
      )
      return behind.length === 0
    })
    return unconfirmed ?? behind[0]?.folder
  } finally {
    await nodes.close()
  }
}
