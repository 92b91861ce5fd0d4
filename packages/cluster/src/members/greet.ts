/** Finds out whether a replica runs that is not listed yet. Once it is listed, new checkpoints may need it. */
import { errorCode, pollUntil, systemClock, systemRandom, type PollOptions } from '@cipherlog/core'
import { connectCluster, parseAddress, type ClusterClientOptions } from '@cipherlog/server'
import { tunnelOf } from '../helm/tunnel.ts'
import type { NewMember } from './change-members.ts'

/** Resolves if a replica runs at `peers` and has this TLS key. Throws as `connectCluster`. */
export async function greet(
  { tlsKey }: NewMember['member'],
  peers: string,
  tunnel?: ClusterClientOptions['tunnel'],
): Promise<void> {
  // The replica does not know these keys, but it presents its own before it checks them.
  const keys = { peerId: systemRandom.bytes(16), tls: systemRandom.bytes(32) }
  const client = await connectCluster({ address: parseAddress(peers)!, keys, accept: [tlsKey], tunnel })
  client.close()
}

/** Whether the replica answers in time. Throws as {@link greet} for any other reason than silence. */
export async function comesUp(
  directory: string,
  member: NewMember['member'],
  peers: string,
  limits: PollOptions,
): Promise<boolean> {
  const tunnel = await tunnelOf(directory)
  const isRunning = await pollUntil(systemClock, limits, async () => {
    try {
      await greet(member, peers, tunnel)
      return true
    } catch (error) {
      if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
      return false
    }
  })
  return isRunning === true
}
