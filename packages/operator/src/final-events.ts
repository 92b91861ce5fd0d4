/** Events that the log accepts only once. A repeated call sends nothing, but a repeated revocation still waits for the groups. */
import type { AppliedEvent, EventSender, WaitOptions } from '@cipherlog/client/internal'
import { errorCode } from '@cipherlog/core'
import type { KeyOperation } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import type { Registry } from '@cipherlog/registry'

type Revocation = Extract<KeyOperation, { type: 'revokeClient' | 'compromiseKeyVersion' }>

export type FinalOperation =
  | Revocation
  | (Extract<KeyOperation, { type: 'endKeyVersion' }> & { readonly to: typeof keyEnds.destroyed })

export function isInEffect(operation: FinalOperation, registry: Registry): boolean {
  if (operation.type !== 'endKeyVersion') return revocationIn(operation, registry) !== undefined
  return registry.keyset(operation.keyset)?.versions.get(operation.keyEpoch)?.end === keyEnds.destroyed
}

/** The number of the event that has made a revocation. */
function revocationIn(operation: Revocation, registry: Registry): number | undefined {
  if (operation.type === 'revokeClient') return registry.client(operation.client)?.revoked?.number
  return registry.keyset(operation.keyset)?.versions.get(operation.keyEpoch)?.compromised?.number
}

/** @returns undefined if another operator, or an interrupted call, has made the change. */
export async function submitOnce(
  events: EventSender,
  operation: FinalOperation,
  onGroup?: WaitOptions['onGroup'],
): Promise<AppliedEvent | undefined> {
  if (!isInEffect(operation, events.registry)) {
    try {
      return await events.submit(operation, { onGroup })
    } catch (error) {
      if (!['ERR_REGISTRY_REVOKED', 'ERR_REGISTRY_KEY_STATE'].includes(errorCode(error) ?? '')) throw error
      // A refusal is only the claim of one replica.
      if (!(await events.log.view.find(({ registry }) => isInEffect(operation, registry) || undefined))) throw error
    }
  }
  // Only a version that takes no more writes can be destroyed.
  if (operation.type !== 'endKeyVersion')
    await events.confirmInGroups(revocationIn(operation, events.registry), onGroup)
  return undefined
}
