/** The finding `log-time-ahead`. Once all clocks are right again, nothing else shows that they have left log time in the future. */
import { equalBytes, formatDuration, toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import type { Problem } from '../../problem.ts'

/** Clocks that count as right differ by less. */
const aheadMsMax = 60_000
/** The deadline of a client's new session, which it counts from its clock or from the root log's time. */
const openingMsMax = 600_000

export function timeAheadProblems({ group, logTime, hasEnded, registry }: Ledger, now: number): Problem[] {
  const aheadMs = logTime - now
  if (aheadMs <= aheadMsMax) return []
  const ahead = `log time is ${formatDuration(aheadMs)} ahead of the clocks`
  const problem: Problem = {
    code: 'log-time-ahead',
    severity: 'warning',
    subject: 'cluster',
    says: `${ahead}, and nothing expires until they reach it`,
    action: 'correct the clocks if they are behind; otherwise wait, or follow "Clocks" in docs/operating/deploy.md',
  }
  if (equalBytes(group, group0)) return [problem]
  // Its successors have its time.
  if (hasEnded) return []
  const subject = `group ${toHex(group)}`
  // Even a new attestation of the root log is then too old for the group, or every new session too late.
  if (aheadMs > Math.min(registry.groups!.registryAgeMsMax, openingMsMax)) {
    return [{ ...problem, subject, severity: 'critical', says: `${subject}: ${ahead}, so the group rejects writes` }]
  }
  return [{ ...problem, subject, says: `${subject}: ${problem.says}` }]
}
