/** Whether the groups of a cluster can work, for health checks. */
import { CipherlogError, toHex } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import type { ReplicaStatus } from './connection.ts'

/**
 * A sleeping group does not notice that it has lost its majority, so this counts the connected nodes instead of asking
 * groups.
 * @param status - the status of a replica of the root log, in which every node takes part.
 * @throws CipherlogError `ERR_UNAVAILABLE` if that replica reaches too few members of a group that serves data.
 */
export function requireMajorities(entries: readonly GroupEntry[], { peers }: Pick<ReplicaStatus, 'peers'>): void {
  const connected = new Set(peers.flatMap((peer) => (peer.connected ? peer.peerId : [])))
  for (const { group, successors, members } of entries) {
    const down = members.members.map(({ peerId }) => toHex(peerId)).filter((peer) => !connected.has(peer))
    if (successors !== undefined || members.members.length - down.length >= members.quorum) continue
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      `Group ${toHex(group)} has no majority; start node ${down.join(', ')}, or repair the network.`,
      { details: { group: toHex(group), nodes: down } },
    )
  }
}
