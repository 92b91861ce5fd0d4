/** The result of `log.status`: the state that a client has proven, beside the claims of each replica. */
import { membersAmong } from '@cipherlog/api/members'
import { errorCode, type TimedClock } from '@cipherlog/core'
import { withDeadline, type CallOptions } from './model/deadline.ts'
import type { ReplicaStatus } from './transport/connection.ts'
import type { Replicas } from './transport/replicas.ts'
import type { RegistryView } from './trust/registry-view.ts'

/** The state of the log as the client knows it. */
export interface LogStatus {
  readonly origin: string
  /** The newest state that this client has verified. */
  readonly proven: {
    readonly treeSize: number
    readonly rootHash: Uint8Array
    /** The number of the newest key event. */
    readonly registryNumber: number
    /** When the checkpoint was cosigned, by the quorum's clocks, in milliseconds since 1970. */
    readonly cosignedAt: number
    /** The newest known log time, in milliseconds since 1970. */
    readonly logTime: number
  }
  /**
   * The status that each known endpoint reports, unverified. It is undefined if the endpoint does not answer. A stopped replica that
   * the others have removed is left out.
   */
  readonly replicas: readonly { readonly endpoint: string; readonly status: ReplicaStatus | undefined }[]
}

/** @param ofEach - limits the wait for each replica. */
export async function statusOf(
  { view, replicas, clock }: { view: RegistryView; replicas: Replicas; clock: TimedClock },
  ofEach: CallOptions,
): Promise<LogStatus> {
  const { checkpoint, batchRecord, registry } = view.current
  const { treeSize, rootHash } = view.trusted.newest!
  const claimOf = async (endpoint: string): Promise<ReplicaStatus | undefined> => {
    try {
      return await withDeadline(clock, ofEach, () => replicas.connection(endpoint).status())
    } catch (error) {
      const code = errorCode(error)
      if (code === undefined || code === 'ERR_ABORTED' || code === 'ERR_CLOSED') throw error
      return undefined
    }
  }
  await replicas.routes?.settled
  const claims = await Promise.all(
    replicas.nodeAddresses.map(async (endpoint) => ({ endpoint, status: await claimOf(endpoint) })),
  )
  const lists = claims.map(({ status }) => status?.peers ?? [])
  const addressesOf = (peers: ReplicaStatus['peers']) => new Set(peers.map((peer) => replicas.addressOf(peer)))
  const removed = addressesOf(lists.flat()).difference(addressesOf(lists.flatMap(membersAmong)))
  return {
    origin: view.trusted.origin,
    proven: {
      treeSize,
      rootHash,
      registryNumber: registry.head.number,
      cosignedAt: checkpoint.cosignedAtSeconds * 1000,
      logTime: batchRecord.logTime,
    },
    replicas: claims.filter(({ endpoint, status }) => status !== undefined || !removed.has(endpoint)),
  }
}
