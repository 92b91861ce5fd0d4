/**
 * A replica with faulty memory: it signs another root for its peers than its ledger computed. No peer may accept that
 * root. If fewer than a quorum do this, no replica may stop because of it.
 */
import type { NodeKeys } from '@cipherlog/format'
import { type GroupHeader, signLines } from '@cipherlog/server/pipeline'
import type { Blueprint } from '../world/blueprint.ts'

type Signatures = Extract<GroupHeader, { readonly type: 'cosignatures' }>

/** `header` with a root that is wrong by one bit, and good signatures for it. */
export function withWrongRoot(
  header: Signatures,
  { peerId, log: logKey, cosigner: cosignerKey }: NodeKeys,
  { origin, clusterName }: Pick<Blueprint, 'origin' | 'clusterName'>,
  timeSeconds: number,
): Signatures {
  const rootHash = header.rootHash.slice()
  rootHash[0]! ^= 1
  const self = { peerId, logKey, cosignerKey }
  return { ...header, ...signLines({ origin, clusterName }, self, { size: header.size, rootHash }, timeSeconds) }
}
