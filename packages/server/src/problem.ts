/**
 * The problems that a node can detect. Each part of the server reports its own, and `/findings`, `/readyz`, the status
 * and the metrics all show the same list, so that they cannot disagree.
 */
import type { Readiness } from './node-api.ts'

/**
 * The codes of all problems. The table in docs/operating/monitoring.md explains each. A code never changes its meaning.
 */
export const problemCodes = [
  // This replica in its group.
  'joining',
  'removed',
  'in-doubt',
  'stopped',
  'applying-paused',
  'applying-behind',
  'replaying',
  'catching-up',
  'no-leader',
  'publishing-stalled',
  'trail-incomplete',
  'trail-damaged',
  'trail-unchecked',
  'values-lost',
  'backups-cut',
  'erasure-unfinished',
  'erasure-waits',
  'log-damaged',
  'follower-behind',
  'other-root',
  // The members of groups.
  'state-missing',
  'history-missing',
  'member-gone',
  'move-slow',
  // The machines and the network.
  'node-down',
  'node-moved',
  'node-cloned',
  'link-cut',
  'isolated',
  'clock-wrong',
  'clocks-differ',
  'log-time-ahead',
  'disk-full',
  'disk-full-soon',
  'waiting-for-space',
  'disk-slow',
  'disk-decays',
  'files-few',
  'swapped',
  'clock-free',
  'keys-readable',
  // Outside witnesses.
  'witness-silent',
  'witness-differs',
  // Other services that a replica uses.
  'archive-fails',
  'archive-left',
  'mirror-fails',
  'token-fails',
  // Expiries.
  'key-due',
  'certificate-ends',
  'grant-ends',
  'backup-late',
  'backup-behind',
] as const

export type ProblemCode = (typeof problemCodes)[number]

/**
 * `critical`: the service is down or in danger. `warning`: a person has to act in time. `info`: it resolves by itself.
 */
export type Severity = 'critical' | 'warning' | 'info'

export interface Problem {
  readonly code: ProblemCode
  readonly severity: Severity
  /**
   * The subject, as pairs of a kind and an id in hex: `replica ID`, `replica ID replica ID` for a link between two
   * replicas, `replica ID group ID`, `group ID`, `keyset ID`, `witness ID`; or `cluster`. Nodes that find the same
   * problem name the same subject.
   */
  readonly subject: string
  /**
   * The description, in lowercase and without a full stop, like a line of the log. `this replica` means the reporting
   * node.
   */
  readonly says: string
  /** The advice to an operator, in the same form. Undefined if the problem resolves by itself. */
  readonly action?: string | undefined
  /** Clients should go to another replica while it lasts. */
  readonly isUnready?: boolean | undefined
  /** It is a finding at once, although others with its code must last a while. */
  readonly isPrompt?: boolean | undefined
  /** Evidence that anyone can verify, such as signed notes. */
  readonly evidence?: readonly string[] | undefined
}

/** A problem that has lasted, as `/findings` shows it. */
export interface Finding extends Omit<Problem, 'isUnready' | 'isPrompt'> {
  /** When this node saw it first, in milliseconds since the Unix epoch. */
  readonly since: number
}

/** The subject for the link between two replicas. Both name it in the same order. */
export const subjectOfTwo = (a: string, b: string): string => `replica ${[a, b].sort().join(' replica ')}`

/** @param api - base URL; empty if unknown. */
export const replicaName = (peerId: string, api: string): string => `replica ${peerId}${api === '' ? '' : ` (${api})`}`

export function sentenceOf({ says, action }: Pick<Problem, 'says' | 'action'>): string {
  return action === undefined ? says : `${says}; ${action}`
}

export function readinessOf(problems: readonly Problem[]): Readiness {
  return { ok: !problems.some(({ isUnready }) => isUnready), reasons: problems.map(sentenceOf) }
}
