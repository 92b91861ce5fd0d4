/**
 * The gaps of an audit: what it lacked to check everything. The audited host decides what it withholds, so each gap is the
 * problem `ERR_AUDIT_PARTIAL`, unless the auditor accepts it by name.
 */
import type { Remarks } from '../report.ts'

/** The `where` of a problem `ERR_AUDIT_PARTIAL`. */
export type AuditGap = 'bodies' | 'generations' | 'groups' | 'quarantine' | 'dropped part'

export interface AcceptedGaps {
  /** Accepts a trail without ciphertext and proofs, such as a mirror. Verdicts and sums then rest on the cosigners. */
  readonly allowMissingBodies?: boolean | undefined
  /** Accepts that a trail from before a restore is missing. No later leaf can be replayed then. */
  readonly allowMissingGenerations?: boolean | undefined
  /** Accepts that groups cannot be checked, because their trails or those of an older generation are missing. */
  readonly allowMissingGroups?: boolean | undefined
}

const accepting = (name: string): string =>
  `To accept this gap, pass --allow-missing-${name.toLowerCase()} or \`allowMissing${name}\`.`

const remedies: Readonly<Record<AuditGap, string>> = {
  bodies: `To check proofs, verdicts and sums, audit a backup. ${accepting('Bodies')}`,
  generations: `Audit a backup, or give every older trail. ${accepting('Generations')}`,
  groups: `Audit a backup, or a node that reaches all groups. ${accepting('Groups')}`,
  quarantine: 'Audit a newer trail, or check only the files.',
  'dropped part': 'Keep the trail. To check the rest, check only the files.',
}

export class Gaps {
  readonly #found = new Map<AuditGap, string>()

  /** @param what - a sentence. The first one of each gap is reported. */
  see(gap: AuditGap, what: string): void {
    if (!this.#found.has(gap)) this.#found.set(gap, what)
  }

  get lacksLogs(): boolean {
    return this.#found.has('generations') || this.#found.has('groups')
  }

  /** @param accepted - with `replay: false` the auditor asks for no verdicts, and so needs no bodies, but still every log. */
  report(remarks: Remarks, accepted: AcceptedGaps & { readonly replay?: boolean }): void {
    const isFilesOnly = accepted.replay === false
    const isAccepted: Record<AuditGap, boolean | undefined> = {
      bodies: isFilesOnly || accepted.allowMissingBodies,
      generations: accepted.allowMissingGenerations,
      groups: accepted.allowMissingGroups,
      quarantine: isFilesOnly,
      'dropped part': isFilesOnly,
    }
    for (const [gap, what] of this.#found)
      if (isAccepted[gap] !== true) remarks.problem('ERR_AUDIT_PARTIAL', gap, `${what} ${remedies[gap]}`)
  }
}
