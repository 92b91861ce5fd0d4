/** An old trail is as valid as the newest. Only the time in the cosignatures tells them apart. */
import { formatDuration } from '@cipherlog/core'
import type { Remarks } from './report.ts'

/** Clients accept signatures that are this far ahead of their clock. */
const aheadMsMax = 60_000

/** Replicas sign an unchanged checkpoint every 20 s, so a server that shows an older one than this is behind or lies. */
export const servedAgeMsMax = 600_000

/** In milliseconds. Negative if the signatures are so far in the future that clients refuse them. */
export function checkpointAge(cosignedAtSeconds: number, now: number): number {
  const ageMs = now - cosignedAtSeconds * 1000
  return ageMs < -aheadMsMax ? ageMs : Math.max(0, ageMs)
}

export const formatAge = (ageMs: number): string => `${formatDuration(ageMs)} ${ageMs < 0 ? 'in the future' : 'ago'}`

export function checkAge(ageMs: number, ageMsMax: number, remarks: Remarks): void {
  if (ageMs >= 0 && ageMs <= ageMsMax) return
  const why = ageMs < 0 ? 'so its age cannot be checked' : `which is more than ${formatDuration(ageMsMax)}`
  const message = `A quorum signed this checkpoint ${formatAge(ageMs)}, ${why}. Fetch the trail from another node, and check the clock of this machine.${ageMs < 0 ? '' : ' To accept an older trail, raise --max-age or ageMsMax.'}`
  remarks.problem('ERR_AUDIT_STALE', 'checkpoint', message)
}
