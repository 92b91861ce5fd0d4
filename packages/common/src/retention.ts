/** Checks a retention as a person has typed it, in a schema or on the command line. */
import { durationMs, spellDuration, type Warning } from '@cipherlog/core'

/** A log drops every record after its retention, and `m` can be read as months. */
export function minutesWarning(namespace: string, machine: string | undefined, keep = ''): Warning | undefined {
  if (machine !== 'log' || !/^\d+m$/.test(keep)) return undefined
  const message = `With the retention ${keep}, ${namespace} drops each record after ${spellDuration(durationMs(keep)!)}. If you mean months, write days, such as 180d.`
  return { code: 'retention-in-minutes', severity: 'warning', message }
}
