/**
 * Decides whether a dropped trust policy becomes the user's.
 *
 * Invariant: evidence never supplies its own trust. The sender of a trail or an export can put a policy beside it.
 */
import { equalBytes } from '@cipherlog/core'
import type { Found } from './thread-api.ts'

export interface DroppedPolicy {
  readonly path: string
  readonly bytes: Uint8Array
  /** It came inside a folder, or among the files of a trail, so the user has not picked it. */
  readonly isEnclosed: boolean
}

/**
 * @param loaded - the policy that the user has given before. Only a policy that is dropped by itself replaces it.
 * @param fileCount - the number of all files of the drop.
 */
export function choosePolicy(
  dropped: readonly DroppedPolicy[],
  loaded: Uint8Array | undefined,
  fileCount: number,
): Pick<Found, 'policy' | 'ignoredPolicies'> {
  const [first, ...others] = dropped.filter(({ isEnclosed }) => !isEnclosed)
  const isUnambiguous = first !== undefined && others.every(({ bytes }) => equalBytes(bytes, first.bytes))
  const policy = isUnambiguous && (loaded === undefined || fileCount === 1) ? first.bytes : undefined
  const active = policy ?? loaded
  const ignored = dropped.filter(({ bytes }) => active === undefined || !equalBytes(bytes, active))
  return { ...(policy && { policy }), ignoredPolicies: ignored.map(({ path }) => path) }
}
