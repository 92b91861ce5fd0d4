/** The replicas of a running cluster, each with the leader's view of it and its own status. */
import { RefusedError } from '@cipherlog/core'
import type { ClusterAdmin, ClusterStatus, PeerStatus } from './admin.ts'

export interface ReplicaRow extends PeerStatus {
  /** The replica's own status; undefined if it does not answer. */
  readonly own: ClusterStatus | undefined
}

export async function readStatus(admin: ClusterAdmin): Promise<{ leader: ClusterStatus; replicas: ReplicaRow[] }> {
  const leader = await admin.status()
  const members = leader.peers.filter(({ voter, learner }) => voter || learner)
  const replicas = await Promise.all(
    members.map(async (peer) => ({ ...peer, own: await ownStatus(admin, leader, peer) })),
  )
  return { leader, replicas }
}

/** Another incarnation may listen at a former member's address. */
async function ownStatus(
  admin: ClusterAdmin,
  leader: ClusterStatus,
  { peerId, peers }: PeerStatus,
): Promise<ClusterStatus | undefined> {
  if (peerId === leader.peerId) return leader
  const own = peers === '' ? undefined : await admin.statusAt(peers)
  return own?.peerId === peerId ? own : undefined
}

/** @throws RefusedError `ERR_RULES_UNSUPPORTED` that names the nodes to be updated or started. */
export function requireKnown(
  replicas: readonly Pick<ReplicaRow, 'peerId' | 'api' | 'rulesVersionMax' | 'own'>[],
  rulesVersion: number,
): void {
  const behind = replicas
    .map(({ peerId, api, rulesVersionMax, own }) => ({ peerId, api, knows: own?.rulesVersionMax ?? rulesVersionMax }))
    .filter(({ knows }) => knows < rulesVersion)
  if (behind.length === 0) return
  const names = behind.map(
    ({ peerId, api, knows }) => `${peerId} (${api}) ${knows === 0 ? 'has not said what it knows' : `knows ${knows}`}`,
  )
  throw new RefusedError(
    'ERR_RULES_UNSUPPORTED',
    `Not every node knows rules ${rulesVersion}: ${names.join(', ')}; update and start each of them first.`,
    { details: { rulesVersion, nodes: behind } },
  )
}
