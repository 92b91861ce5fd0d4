/** A sealed cluster that has many logs, each with an equal part of the names. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { GroupInfo } from '@cipherlog/operator'
import { compareBytes, equalBytes, fromHex } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { namespace, type SealedCluster } from '../sealed.ts'
import { checkout, type Software } from '../size/software.ts'

type Cluster = Pick<SealedCluster, 'log' | 'profile'> & { readonly software?: Software }

/** Far more than a group takes to end and its successors to begin. */
const changeMsMax = 300_000
const pollMs = 50
/** Longer than the election timeout. */
const pauseMs = 3_000
const electionsMax = 20

/** The groups that serve data now. */
export async function servingGroups({ log, software = checkout }: Cluster): Promise<GroupInfo[]> {
  return (await software.operator.listGroups(log)).filter(({ successors }) => successors.length === 0)
}

/**
 * Enables groups, and splits them until there are `count`, a power of two up to 256. Names are hashes, so each group
 * gets an equal share.
 */
export async function haveGroups(cluster: Cluster, count: number): Promise<void> {
  const { log } = cluster
  if ((await servingGroups(cluster)).length === 0) {
    await new (cluster.software ?? checkout).operator.Operator(log).enableGroups()
    await (await log.kv(namespace).put('first', null)).receipt()
  }
  for (let half = 128; ; half /= 2) {
    const places = Array.from({ length: 128 / half }, (_, i) => placeAt(cluster, (2 * i + 1) * half))
    if (2 * places.length > count) return
    await splitAt(cluster, places)
  }
}

/** The first name whose hash begins with a byte. The version of the name key precedes the hash. */
export function placeAt({ log }: Cluster, byte: number): Uint8Array {
  return routingKeyOf(namespace, Uint8Array.of(log.keyring.nameKey(log.cluster)!.version, byte))
}

/** Resolves once the directory has all halves. A routing key at which a group already begins is skipped. */
export async function splitAt(cluster: Cluster, places: readonly Uint8Array[]): Promise<void> {
  const groups = await servingGroups(cluster)
  const admin = await (cluster.software ?? checkout).cluster.openAdmin(cluster.profile.directory, cluster.log)
  try {
    for (const place of places) {
      if (groups.some(({ from }) => equalBytes(from, place))) continue
      const { group } = groups.findLast(({ from, to }) => isIn(place, from, to))!
      await admin.splitGroup(fromHex(group), place)
    }
  } finally {
    admin.close()
  }
  await untilServing(cluster, (now) => places.every((place) => now.some(({ from }) => equalBytes(from, place))))
}

/**
 * Gives each of the cluster's two groups and its root log a leader on a node of its own, as placement does under load. Leaders
 * that share a node also share syncs, so the luck of elections would otherwise decide a comparison.
 */
export async function spreadLeaders(cluster: SealedCluster): Promise<void> {
  if (cluster.nodes.length < 3) return
  const peerIds = await Promise.all(
    cluster.endpoints.map(async (address) => (await cluster.log.replicas.connection(address).status()).peerId),
  )
  const admin = await cluster.software.cluster.openAdmin(cluster.profile.directory, cluster.log)
  try {
    for (let attempt = 0; attempt < electionsMax; attempt++) {
      await untilServing(cluster, (groups) => groups.length === 2)
      const leaders = (await servingGroups(cluster)).map(({ leaderId }) => leaderId)
      if (leaders.includes(undefined)) continue
      if (leaders[0] !== leaders[1]) {
        const free = peerIds.find((peerId) => !leaders.includes(peerId))!
        if ((await admin.status()).peerId !== free) await admin.transferLeadership(free)
        return
      }
      // No call names the leader of a group. A pause causes elections, and unlike a restart it keeps the compiled code.
      const pid = cluster.pids[peerIds.indexOf(leaders[0]!)]!
      process.kill(pid, 'SIGSTOP')
      await sleep(pauseMs).finally(() => process.kill(pid, 'SIGCONT'))
      await sleep(pauseMs / 4)
    }
    throw new Error(`both groups still have the same leader after ${electionsMax} elections`)
  } finally {
    admin.close()
  }
}

/** Merges the cluster's only two groups. Resolves once the new one has a leader. */
export async function mergeAll(cluster: Cluster): Promise<void> {
  const [left, right] = await servingGroups(cluster)
  const admin = await (cluster.software ?? checkout).cluster.openAdmin(cluster.profile.directory, cluster.log)
  try {
    await admin.mergeGroups(fromHex(left!.group), fromHex(right!.group))
  } finally {
    admin.close()
  }
  await untilServing(cluster, (now) => now.length === 1)
}

/** Waits until the groups are as they were ordered, and each has a leader. */
export async function untilServing(cluster: Cluster, isDone: (groups: readonly GroupInfo[]) => boolean): Promise<void> {
  const deadline = performance.now() + changeMsMax
  for (;;) {
    const groups = await servingGroups(cluster)
    if (isDone(groups) && groups.every(({ leaderId }) => leaderId !== undefined)) return
    if (performance.now() > deadline) throw new Error('a group has an order and does not follow it')
    await sleep(pollMs)
  }
}

function isIn(place: Uint8Array, from: Uint8Array, to: Uint8Array | undefined): boolean {
  return compareBytes(from, place) <= 0 && (to === undefined || compareBytes(place, to) < 0)
}
