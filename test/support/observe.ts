/** Observes a cluster of processes from outside, for tests of faults. */
import { setTimeout as sleep } from 'node:timers/promises'
import { auditTrail } from '@cipherlog/audit'
import { openAdmin, peerIdOf, readTrustPolicy } from '@cipherlog/cluster'
import type { ReplicaStatus } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { expect } from 'vitest'
import { openTrails } from '../../packages/auditor/src/trails.ts'
import type { ProcessCluster } from '../integration/processes.ts'

/** The status of a node; undefined if it does not answer within a second. */
export async function statusOf({ log, profile }: ProcessCluster, node: number): Promise<ReplicaStatus | undefined> {
  const asked = log.replicas.connection(profile.endpoints[node - 1]!).status()
  return Promise.race([asked.catch(() => undefined), sleep(1000).then(() => undefined)])
}

/**
 * Waits until one of `among` leads and all of them report it as the leader.
 * @returns its number.
 * @throws after 20 s.
 */
export async function waitForLeader(cluster: ProcessCluster, among: readonly number[]): Promise<number> {
  const deadline = Date.now() + 20_000
  for (;;) {
    const statuses = await Promise.all(among.map((node) => statusOf(cluster, node)))
    const leads = statuses.findIndex((status) => status?.role === 'leader')
    const leader = statuses[leads]
    if (leader !== undefined && statuses.every((status) => status?.leaderId === leader.peerId)) return among[leads]!
    if (Date.now() > deadline) throw new Error(`nobody leads nodes ${among.join(', ')}`)
    await sleep(50)
  }
}

/**
 * Makes `node` the leader. A leader abandons a transfer after one election timeout, because it takes no writes
 * meanwhile, and a node that is still catching up may need longer. So this tries again, as the error tells operators to.
 */
export async function transferLeadership(cluster: ProcessCluster, node: number): Promise<void> {
  const everyone = cluster.nodes.map(({ number }) => number)
  const successor = await peerIdOf(cluster.nodes[node - 1]!)
  const admin = await openAdmin(cluster.directory, cluster.log)
  const attempt = async (): Promise<unknown> => {
    if ((await waitForLeader(cluster, everyone)) === node) return successor
    return admin.transferLeadership(successor).catch((error: unknown) => error)
  }
  let outcome: unknown
  try {
    const code = async () => errorCode((outcome = await attempt()))
    await expect.poll(code, { interval: 200 }).not.toBe('ERR_TRANSFER_FAILED')
    expect(outcome).toBe(successor)
  } finally {
    admin.close()
  }
}

/** Waits until a node has applied all that anybody has committed by now. */
export async function caughtUp(cluster: ProcessCluster, node: number, timeoutMs = 20_000): Promise<void> {
  const everyone = cluster.nodes.map(({ number }) => number)
  const statuses = await Promise.all(everyone.map((each) => statusOf(cluster, each)))
  const goal = Math.max(...statuses.map((status) => status?.commitIndex ?? 0))
  const applied = async (): Promise<number> => (await statusOf(cluster, node))?.appliedIndex ?? 0
  await expect.poll(applied, { timeout: timeoutMs }).toBeGreaterThanOrEqual(goal)
}

/** Waits until every node has published all that it has recorded, and as much as the others. @throws after 20 s. */
export async function allPublished(cluster: ProcessCluster): Promise<void> {
  const sizes = async (): Promise<Set<number | undefined>> => {
    const statuses = await Promise.all(cluster.nodes.map(({ number }) => statusOf(cluster, number)))
    return new Set(statuses.flatMap((status) => [status?.treeSize, status?.publishedSize]))
  }
  await expect.poll(async () => (await sizes()).size).toBe(1)
}

/** Stops the cluster and audits every trail. @returns the root hash of each. */
export async function expectCleanAudits(cluster: ProcessCluster): Promise<(string | undefined)[]> {
  await cluster.stopNodes()
  const trustPolicy = await readTrustPolicy(cluster.profile.trustPolicyFile)
  const roots: (string | undefined)[] = []
  for (const { number, trailDirectory: directory } of cluster.nodes) {
    const { trail, groups } = await openTrails({ trail: directory }, trustPolicy)
    const report = await auditTrail(trail, { trustPolicy, groups })
    expect(report.problems, `node ${number}`).toEqual([])
    roots.push(report.rootHash)
  }
  return roots
}
