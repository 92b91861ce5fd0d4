/** Hands the leadership of the root log to another replica. */
import type { ClusterAdmin } from './admin.ts'

/** @returns the new leader, and whether it is the old one although another was requested. */
export async function transfer(
  admin: Pick<ClusterAdmin, 'status' | 'transferLeadership'>,
  to: string | undefined,
): Promise<{ leaderId: string; before: boolean }> {
  const { role, peerId } = await admin.status()
  if (role === 'leader' && peerId === to) return { leaderId: peerId, before: true }
  return { leaderId: await admin.transferLeadership(to), before: false }
}
