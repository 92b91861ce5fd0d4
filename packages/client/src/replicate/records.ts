/** The records that the instances of a machine append (docs/internals/replicated-machines.md). Any writer can append others. */
import { isCount } from './definition.ts'

/** By its `id`, an instance recognises its own record in the log. */
export type Proposal = readonly [kind: 'propose', id: string, command: unknown, idempotencyKey?: string]

/** Asks all instances to hash their states. `count` is the number of commands that the sender has seen. */
export type Request = readonly [kind: 'compare', id: string, version: number, count: number]

/** The hash of the sender's state after `count` commands. */
export type Report = readonly [kind: 'report', id: string, version: number, count: number, hash: string]

/** A tag is in the signed head, so it shows that a record was no command even after retention has removed its body. */
export const tagsOfKind = { compare: { replicate: 'compare' }, report: { replicate: 'report' } } as const

export function isProposal(value: unknown): value is Proposal {
  return begins(value, 'propose') && (value.length === 3 || (value.length === 4 && typeof value[3] === 'string'))
}

export function isRequest(value: unknown): value is Request {
  return begins(value, 'compare') && value.length === 4 && isCount(value[2], 1) && isCount(value[3])
}

export function isReport(value: unknown): value is Report {
  if (!begins(value, 'report') || value.length !== 5) return false
  return isCount(value[2], 1) && isCount(value[3]) && typeof value[4] === 'string'
}

function begins(value: unknown, kind: string): value is unknown[] {
  return Array.isArray(value) && value[0] === kind && typeof value[1] === 'string'
}
