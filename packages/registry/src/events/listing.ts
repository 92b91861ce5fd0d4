/**
 * A listing is the signed key event of a cosigner set. A replica shows it to a peer that has not read the log that far.
 * The operators' signatures prove whose TLS keys it lists. Only the log shows that the event is on the log and the
 * newest.
 */
import type { CosignerSet, KeyQuorum } from '@cipherlog/format'
import { checkCluster, checkOperatorSet, decodeKeyEvent } from './key-event.ts'
import { checkEventSignatures } from './operator-sets.ts'
import { refuse } from '../model/refusal.ts'

/**
 * Opens a listing, which is attacker-controlled.
 * @param log - the operators that this replica knows. It accepts no replica that later operators have listed, until the
 *   log or the configuration names that replica.
 * @throws {@link RefusedError} `ERR_REGISTRY_UNDECODABLE`, `ERR_REGISTRY_CLUSTER`, `ERR_REGISTRY_OPERATOR_SET`,
 *   `ERR_REGISTRY_SIGNATURES`.
 */
export function openListing(
  signed: Uint8Array,
  log: {
    readonly cluster: Uint8Array
    readonly operators: KeyQuorum
    /** Default: the operators of the genesis. */
    readonly operatorSetVersion?: number
  },
): { readonly eventNumber: number; readonly set: CosignerSet } {
  const opened = decodeKeyEvent(signed)
  const { event } = opened
  checkCluster(event, log.cluster)
  checkOperatorSet(event, log.operatorSetVersion ?? 0)
  if (event.operation.type !== 'cosignerSet') {
    refuse('ERR_REGISTRY_UNDECODABLE', 'The key event lists no cosigners.')
  }
  checkEventSignatures(opened, { quorum: log.operators })
  return { eventNumber: event.number, set: event.operation.set }
}
