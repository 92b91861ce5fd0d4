/** Events that the log accepts only once. A repeated call sends nothing, but waits for the groups as the first one does. */
import { errorCode } from '@cipherlog/core'
import type { KeyOperation } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import type { Registry } from '@cipherlog/registry'
import type { AppliedEvent, WaitOptions } from './calls/call-types.ts'
import type { EventSender } from './event-sender.ts'

export type FinalOperation =
  | Extract<KeyOperation, { type: 'revokeClient' | 'compromiseKeyVersion' }>
  | (Extract<KeyOperation, { type: 'endKeyVersion' }> & { readonly to: typeof keyEnds.destroyed })

export function isInEffect(operation: FinalOperation, registry: Registry): boolean {
  if (operation.type === 'revokeClient') return registry.client(operation.client)?.revoked !== undefined
  const version = registry.keyset(operation.keyset)?.versions.get(operation.keyEpoch)
  return operation.type === 'endKeyVersion' ? version?.end === keyEnds.destroyed : version?.compromised !== undefined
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
  await events.confirmInGroups(onGroup)
  return undefined
}
