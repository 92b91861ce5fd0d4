/**
 * Opens the state of a log. A damaged state makes room for an empty one, which the replica fills from a snapshot and its log.
 *
 * Invariant: a damaged state is deleted only once the replica has another. Until then it may be the only copy of some keys.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { rename } from '@cipherlog/core/rename'
import {
  createFileDisk,
  createLevelStateStore,
  opening,
  type StateStore,
  type WalGroupContents,
} from '@cipherlog/storage'
import type { NodeContext } from '../node-context.ts'

export const damagedStateName = 'state.damaged'

/** @param folder - the folder of the log. @param isFreshCopy - as for `createLevelStateStore`. */
export async function openState(
  { logger, diskDamage }: Pick<NodeContext, 'logger' | 'diskDamage'>,
  folder: string,
  { holes, recovery }: WalGroupContents,
  isFreshCopy = false,
): Promise<StateStore> {
  const path = join(folder, 'state')
  try {
    return await createLevelStateStore(path, { isFreshCopy })
  } catch (error) {
    if (errorCode(error) !== 'ERR_STATE_DAMAGED') throw error
    // A rebuild cuts the trail back, and the trail may now be the only copy of what the log has lost.
    if (holes.length > 0 || recovery !== undefined) {
      const message = `Both ${path} and the write-ahead log are damaged. If the other replicas have a quorum, run \`cipherlog cluster replace\`; otherwise rescue this disk with \`cipherlog backup --node\`.`
      throw new CipherlogError('ERR_STATE_DAMAGED', message, { cause: error, details: { isDamage: true } })
    }
    logger.warn({ err: error }, 'the state is damaged: it is being rebuilt')
    diskDamage.found(1)
  }
  await removeDamagedState(folder)
  await opening(path, async () => {
    await rename(path, join(folder, damagedStateName))
    await createFileDisk(folder).syncDirectory('')
  })
  return createLevelStateStore(path)
}

/** No erasure reaches a damaged state, so it must not stay. */
export function removeDamagedState(folder: string): Promise<void> {
  const path = join(folder, damagedStateName)
  return opening(path, () => rm(path, { recursive: true, force: true }))
}
