/** A problem of a cluster and its remedy, in the form that nodes report at `GET /findings`. */
import { z } from 'zod'

const severities = ['critical', 'warning', 'info'] as const
export type Severity = (typeof severities)[number]

export interface Finding {
  /** Stable, such as `clock-off`. */
  readonly code: string
  readonly severity: Severity
  /** The subject of the finding, such as `replica 93bb…`. */
  readonly subject: string
  /** A sentence without capital and full stop, as is `action`. */
  readonly says: string
  /** Undefined if the problem resolves itself. */
  readonly action?: string | undefined
  /** Milliseconds since the Unix epoch. */
  readonly since?: number | undefined
  /** Signed notes that anybody can check. */
  readonly evidence?: readonly string[] | undefined
}

const count = z.number().nonnegative()

/** The answer of a node. Newer ones may say more. */
export const findingsSchema = z.object({
  peerId: z.string(),
  findings: z
    .array(
      z.object({
        code: z.string().max(100),
        severity: z.enum(severities),
        subject: z.string().max(1000),
        says: z.string().max(10_000),
        action: z.string().max(10_000).optional(),
        since: z.number().optional(),
        evidence: z.array(z.string()).optional(),
      }),
    )
    .max(10_000),
  settings: z.record(z.string().max(100), z.number()).optional(),
  trails: z
    .object({
      leaves: count,
      missingLeaves: count,
      scrubbedLeaves: count,
      // The last time that a date can have.
      scrubbedAt: count.max(8.64e15).optional(),
      scrubbedBytes: count,
      repairedFiles: count,
      damagedTiles: count,
    })
    .optional(),
})

/** Merges duplicate findings, keeping the worst severity and the earliest time. The worst come first. */
export function merged(findings: readonly Finding[]): Finding[] {
  const facts = new Map<string, Finding>()
  for (const finding of findings) {
    const key = `${finding.code} ${finding.subject}`
    const known = facts.get(key)
    if (known === undefined) facts.set(key, finding)
    else {
      const worse = rank(finding) < rank(known) ? finding : known
      const since = Math.min(known.since ?? Infinity, finding.since ?? Infinity)
      facts.set(key, { ...worse, ...(since === Infinity ? {} : { since }) })
    }
  }
  return [...facts.values()].toSorted((a, b) => rank(a) - rank(b) || (a.since ?? Infinity) - (b.since ?? Infinity))
}

const rank = ({ severity }: Finding): number => severities.indexOf(severity)
