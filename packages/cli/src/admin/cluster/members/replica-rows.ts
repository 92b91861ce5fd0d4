/** The replicas of a running cluster, each with the leader's view of it and its own status. */
import type { Cipherlog } from '@cipherlog/client'
import type { Context } from '../../../context.ts'
import type { ClusterAdmin, ClusterStatus, PeerStatus } from './admin.ts'

/**
 * Opens the administration with the keys of a node in this directory. @throws CipherlogError `ERR_DIRECTORY` if there
 * is none
 */
export async function withAdmin<T>(
  context: Context,
  log: Cipherlog,
  use: (admin: ClusterAdmin) => Promise<T>,
): Promise<T> {
  const { openAdmin } = await import('./local-members.ts')
  const admin = await openAdmin(context.directory, log)
  try {
    return await use(admin)
  } finally {
    admin.close()
  }
}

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
