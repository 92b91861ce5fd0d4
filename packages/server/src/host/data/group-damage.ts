/** Tells damage to the files of one group from the faults that stop the whole node. */
import { CipherlogError } from '@cipherlog/core'

const damageCodes = new Set(['ERR_TRAIL_DAMAGED', 'ERR_TRAIL_SHORT', 'ERR_SIGNED_HEAD', 'ERR_SNAPSHOT_LOST'])

/**
 * @param folder - the folder of the group whose replica has failed.
 * @param isOpening - the replica has read only its own files so far, so whatever it cannot decode is damaged.
 * @returns `ERR_GROUP_DAMAGED`, or undefined for any other fault.
 */
export function groupDamageOf(cause: unknown, folder: string, isOpening = false): CipherlogError | undefined {
  if (!(cause instanceof CipherlogError)) return undefined
  const { code, details } = cause
  const isDamage =
    damageCodes.has(code) || details?.['isDamage'] === true || (isOpening && code.startsWith('ERR_DECODE_'))
  if (!isDamage) return undefined
  const message = `The files in ${folder} are damaged or missing (${code}); stop this node and run \`cipherlog node fsck\`, or replace it.`
  return new CipherlogError('ERR_GROUP_DAMAGED', message, { cause })
}
