/** What an audit could not see, in words. A gap leaves the verdict open until the user accepts that gap by its name. */
import type { AuditGap, AuditRemark } from '@cipherlog/audit'

/** `stale`: whatever is newer than an old checkpoint. */
export type Gap = AuditGap | 'stale'

interface GapWords {
  readonly says: string
  /** The button that accepts it. */
  readonly accept: string
}

const filesOnly = 'Verify only signatures and files'

export const gapWords: Readonly<Record<Gap, GapWords>> = {
  bodies: {
    says: 'The encrypted values are missing, so no proof, verdict or sum was recomputed.',
    accept: 'Accept the missing values',
  },
  generations: { says: 'The log from before a restore is missing.', accept: 'Accept the missing older log' },
  groups: { says: 'The data of some groups could not be checked.', accept: 'Accept the missing groups' },
  quarantine: {
    says: 'An entry is in quarantine, and the checkpoint does not cover that order yet.',
    accept: filesOnly,
  },
  'dropped part': { says: 'A rescue has dropped a part of a transaction.', accept: filesOnly },
  stale: { says: 'The server does not show a recent state of the log.', accept: 'Accept the old state' },
}

export function gapOf({ code, where }: Pick<AuditRemark, 'code' | 'where'>): Gap | undefined {
  return code === 'ERR_AUDIT_STALE' ? 'stale' : code === 'ERR_AUDIT_PARTIAL' ? (where as AuditGap) : undefined
}
