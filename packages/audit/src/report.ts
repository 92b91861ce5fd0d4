/**
 * The report of an audit. A *problem* makes the trail invalid and names a leaf, tile or line. A *finding* is something
 * that C2SP obliges verifiers to ignore or that could not be checked, and that a person should know.
 */
import { CipherlogError } from '@cipherlog/core'
import type { TimelineEntry } from './timeline/entries.ts'
import type { AuditWatchers } from './watch.ts'

/** Stable, like error codes. */
export type FindingCode =
  /** A line of a note by a key that the trust policy does not know. It is ignored. */
  | 'unknown signature line'
  /** A second line by the same key. Only the first counts. */
  | 'repeated signature line'
  /** A partial tile differs from the larger file that replaces it. */
  | 'redundant file differs'
  /** The file does not belong to a trail, or is not a regular file. It was not read. */
  | 'unknown file'
  /** Leaves that the checkpoint does not cover yet, so nothing proves them. Normal in a live trail. */
  | 'beyond the checkpoint'
  /** The last leaves of a log were signed by operators in a rescue, and not by its replicas. */
  | 'rescued'
  /** Operators have restored a cluster with a permanent log, or one of its groups, which may have lost events. */
  | 'restored'
  /** Sealed values were erased. Their heads and verdicts were checked, and their contents were not. */
  | 'erased'
  /** A restore has cut the term of a permanent log short. The user has accepted that, or a backup was checked. */
  | 'erased early'
  /** A value is lost, and the user of the audit has accepted its position. */
  | 'accepted loss'
  /** The user has accepted a position at which the audit has found no lost value. */
  | 'no such loss'
  /** Verdicts and sums were taken from the cosigned records, not computed again. */
  | 'bodies not available'
  /** Verdicts were not computed again, because files are damaged or the caller did not ask for it. */
  | 'not replayed'
  /** An earlier audit with the same store has replayed the first leaves. Only their files were checked again. */
  | 'replayed before'
  /** An earlier audit with the same store has seen more leaves than this trail has. */
  | 'older than the store'
  /** A newer checkpoint still lacks signatures of the outside witnesses that the trust policy demands. */
  | 'not witnessed yet'
  /**
   * Commands are recorded as quarantined, but the checkpoint does not cover the quarantine yet. Until then the cosigners
   * are trusted.
   */
  | 'quarantine not covered yet'
  /** A group was split or merged between an entry and its quarantine, which then got no leaf. The cosigners are trusted. */
  | 'group ended before quarantine'
  /** The trail of an older generation was not given, so the start of the newest one was not computed again. */
  | 'older generation not at hand'
  /** The trail of a group was not given, so nothing is known of its data. */
  | 'group not at hand'
  /** A part of a committed transaction was not applied once: operators quarantined or lost it, or its client sent none or two. */
  | 'transaction not whole'
  /** A trail that holds a part or the commit of a transaction was not given, or does not reach it yet. */
  | 'transactions not checked'
  /** Too many remarks to list. */
  | 'more remarks'

export interface AuditRemark {
  /** An error code, or a {@link FindingCode}. */
  readonly code: string
  /** The file, with leaf, slot or line. */
  readonly where: string
  readonly message: string
}

export interface AuditReport {
  /** True if nothing is wrong, and the auditor has accepted every gap; findings may remain. */
  readonly valid: boolean
  /** True if every verdict, sum and root was recomputed, so that nothing rests on trust in the cosigners. */
  readonly complete: boolean
  readonly origin: string | undefined
  readonly cluster: string | undefined
  /** Leaves of the audited tree: those under the checkpoint. */
  readonly treeSize: number
  /** Lowercase hex. */
  readonly rootHash: string | undefined
  /** Time at which the quorum had cosigned, in Unix seconds. The reader decides how old it may be. */
  readonly cosignedAt: number | undefined
  /** Leaves by kind, as recorded. This and the next three counts cover all generations of the root log, and no group. */
  readonly leaves: Readonly<Record<string, number>>
  /** Commands by verdict name, as recorded. */
  readonly verdicts: Readonly<Record<string, number>>
  /** Number of leaves whose records were computed again from the signed bytes. */
  readonly leavesReplayed: number
  readonly proofsChecked: number
  /** Number of sealed values that were erased, and can no longer be checked. */
  readonly erased: number
  /** The positions of the values that are zeros although the log requires them: all accepted ones, and up to 100,000 others. */
  readonly lostValues?: readonly string[]
  /** Who did what, in all logs that were read, oldest first. Empty if a problem leaves the leaves unproven. */
  readonly timeline: readonly TimelineEntry[]
  readonly problems: readonly AuditRemark[]
  readonly findings: readonly AuditRemark[]
  /** The groups of a cluster with many logs, in the order in which they began. */
  readonly groups?: readonly AuditedGroup[]
  /** The transactions across groups since the last restore, if there were any. */
  readonly transactions?: AuditedTransactions
}

/** Numbers of committed transactions across groups. Each one that is neither whole nor unchecked has a remark. */
export interface AuditedTransactions {
  readonly committed: number
  /** Applied in all of their groups. */
  readonly whole: number
  /** A part is in a trail that was not given, or that does not reach it yet. */
  readonly unchecked: number
}

/** The audit result of a group's trail. Its problems and findings are in the report, under the id of the group. */
export interface AuditedGroup {
  /** 32 hex digits. */
  readonly group: string
  /** Leaves of the audited tree; 0 if the trail is missing or was not accepted. */
  readonly treeSize: number
  /** Lowercase hex. */
  readonly rootHash: string | undefined
  readonly complete: boolean
  /** Leaves by kind, as recorded. */
  readonly leaves: Readonly<Record<string, number>>
  /** Commands by verdict name, as recorded. */
  readonly verdicts: Readonly<Record<string, number>>
  readonly leavesReplayed: number
  readonly proofsChecked: number
}

/** Number of remarks of each kind that are listed. */
export const remarksMax = 1000

/** Collects remarks. An audit continues after a problem as far as it makes sense. */
export class Remarks {
  readonly #problems: AuditRemark[] = []
  readonly #findings: AuditRemark[] = []
  readonly #seen = new Set<string>()
  readonly #onRemark: AuditWatchers['onRemark']
  #problemCount = 0
  #findingCount = 0

  constructor(onRemark?: AuditWatchers['onRemark']) {
    this.#onRemark = onRemark
  }

  get problemCount(): number {
    return this.#problemCount
  }

  get problems(): readonly AuditRemark[] {
    return withOmitted(this.#problems, this.#problemCount)
  }

  get findings(): readonly AuditRemark[] {
    return withOmitted(this.#findings, this.#findingCount)
  }

  /** Adds the remarks about another trail. @param prefix - identifies that trail. */
  include(other: Remarks, prefix: string): void {
    for (const { code, where, message } of other.problems) this.problem(code, `${prefix}${where}`, message)
    for (const { code, where, message } of other.findings) {
      this.finding(code as FindingCode, `${prefix}${where}`, message)
    }
  }

  problem(code: string, where: string, message: string): void {
    if (this.#record('problem', { code, where, message })) this.#problemCount++
  }

  finding(code: FindingCode, where: string, message: string): void {
    if (this.#record('finding', { code, where, message })) this.#findingCount++
  }

  /** Returns false for a repeated remark, because a file may be read twice. */
  #record(kind: 'problem' | 'finding', { code, where, message }: AuditRemark): boolean {
    const to = kind === 'problem' ? this.#problems : this.#findings
    if (to.length >= remarksMax) return true
    const remark = { code, where: printable(where), message: printable(message) }
    const key = JSON.stringify(remark)
    if (this.#seen.has(key)) return false
    this.#seen.add(key)
    to.push(remark)
    this.#onRemark?.(kind, remark)
    return true
  }

  /**
   * Runs `check`. A typed error becomes a problem at `where`, and the result is undefined. Any other error is a fault
   * of this software and is passed on.
   */
  attempt<T>(where: string, check: () => T): T | undefined {
    try {
      return check()
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      this.problem(error.code, where, error.message)
      return undefined
    }
  }
}

function withOmitted(remarks: readonly AuditRemark[], count: number): readonly AuditRemark[] {
  if (count <= remarks.length) return [...remarks]
  const code: FindingCode = 'more remarks'
  return [...remarks, { code, where: 'this report', message: `${count - remarks.length} more were left out.` }]
}

/**
 * Names of files and keys come from the trail. Control characters are escaped, because a terminal would obey them, and
 * long names are cut.
 */
function printable(text: string): string {
  const cut = text.length > 1000 ? `${text.slice(0, 1000)}…` : text
  return cut.replaceAll(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) => `\\u{${character.codePointAt(0)!.toString(16)}}`)
}

/** The error for a report that is not valid. */
export function notValid({ problems }: AuditReport): CipherlogError {
  if (problems.length > 0 && problems.every(({ code }) => code === 'ERR_AUDIT_PARTIAL')) {
    // A later checkpoint covers the quarantine, so the same audit can succeed then.
    const code = problems.every(({ where }) => where === 'quarantine') ? 'ERR_NOT_PUBLISHED' : 'ERR_AUDIT_PARTIAL'
    const details = { gaps: problems.map(({ where }) => where) }
    return new CipherlogError(code, problems.map(({ message }) => message).join(' '), { details })
  }
  const [first] = problems
  const more = problems.length > 1 ? ` and ${problems.length - 1} more` : ''
  const what = first === undefined ? 'It has no checkpoint.' : `${first.where}: ${first.message}`
  return new CipherlogError('ERR_AUDIT_INVALID', `The trail is not valid (${first?.code ?? 'empty'}${more}). ${what}`, {
    details: { problems: problems.length },
  })
}
