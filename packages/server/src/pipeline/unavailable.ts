/** Errors of a replica that does not serve clients. They say that another replica may. */
import { CipherlogError, toHex } from '@cipherlog/core'
import type { PausedEntry } from './apply/apply-loop.ts'

export const unavailable = (message: string): CipherlogError => new CipherlogError('ERR_UNAVAILABLE', message)

export function stopping(): CipherlogError {
  return new CipherlogError('ERR_UNAVAILABLE', 'The replica is stopping; ask another one.')
}

export function notFollowing(): CipherlogError {
  const message = 'The replica cannot follow its log, so it may lack newer entries; continue with another one.'
  return new CipherlogError('ERR_UNAVAILABLE', message, { details: { because: 'not-following' } })
}

export function pausedError(entry: PausedEntry): CipherlogError {
  return new CipherlogError('ERR_UNAVAILABLE', `Ask another replica: ${pausedBefore(entry)}.`, {
    details: { index: entry.index },
  })
}

export function pausedBefore({ index, digest }: PausedEntry): string {
  const which = digest === undefined ? '' : ` with digest ${toHex(digest)}`
  return `applying has paused before log entry ${index}${which}, at which this replica stopped three times`
}
