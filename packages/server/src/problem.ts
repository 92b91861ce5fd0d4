/**
 * What is wrong, as a node sees it. Each part of the server names its own problems, and `/findings`, `/readyz`, the status
 * and the metrics all show them, so that no two of them can differ.
 */
import type { Readiness } from './node-api.ts'

/** Everything that a node can find. The table in docs/operating/monitoring.md explains each. A code never changes its meaning. */
export const problemCodes = [
  // This replica in its group.
  ...['joining', 'removed', 'in-doubt', 'stopped', 'applying-paused', 'applying-behind', 'replaying'],
  ...['no-leader', 'publishing-stalled', 'trail-incomplete', 'log-damaged', 'follower-behind', 'other-root'],
  // The machines and what is between them.
  ...['node-down', 'link-cut', 'isolated'],
  ...['clock-wrong', 'clocks-differ', 'disk-full', 'disk-full-soon', 'disk-slow', 'disk-decays'],
  ...['files-few', 'swapped', 'clock-free', 'keys-readable'],
  // Outside witnesses.
  ...['witness-silent', 'witness-differs'],
  // Other services that a replica uses.
  ...['archive-fails', 'token-fails'],
  // What ends.
  ...['key-due', 'certificate-ends', 'grant-ends'],
  'backup-late',
] as const

export type ProblemCode = (typeof problemCodes)[number]

/** `critical`: the service is down or in danger. `warning`: a person has to act in time. `info`: it passes by itself. */
export type Severity = 'critical' | 'warning' | 'info'

export interface Problem {
  readonly code: ProblemCode
  readonly severity: Severity
  /**
   * What it is about, as pairs of a kind and an id in hex: `replica ID`, `replica ID replica ID` for what is between two,
   * `replica ID group ID`, `group ID`, `keyset ID`, `witness ID`; or `cluster`. Nodes that find the same thing name the same subject.
   */
  readonly subject: string
  /** Without capital and full stop, as a line of the log. `this replica` is the one that says it. */
  readonly says: string
  /** What a person does about it, in the same form. Undefined if it passes by itself. */
  readonly action?: string | undefined
  /** Clients should go to another replica while it lasts. */
  readonly isUnready?: boolean | undefined
  /** Bytes that prove it to anybody, such as signed notes. */
  readonly evidence?: readonly string[] | undefined
}

/** A problem that has lasted, as `/findings` shows it. */
export interface Finding extends Omit<Problem, 'isUnready'> {
  /** When this node saw it first, in milliseconds since the Unix epoch. */
  readonly since: number
}

/** What is between two replicas, in the same order for both. */
export const subjectOfTwo = (a: string, b: string): string => `replica ${[a, b].sort().join(' replica ')}`

/** @param api - base URL; empty if unknown. */
export const replicaName = (peerId: string, api: string): string => `replica ${peerId}${api === '' ? '' : ` (${api})`}`

export function sentenceOf({ says, action }: Pick<Problem, 'says' | 'action'>): string {
  return action === undefined ? says : `${says}; ${action}`
}

export function readinessOf(problems: readonly Problem[]): Readiness {
  return { ok: !problems.some(({ isUnready }) => isUnready), reasons: problems.map(sentenceOf) }
}
