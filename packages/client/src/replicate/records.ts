/**
 * The records that the instances of a machine append (docs/internals/design.md "Replicated machines"). Any writer can append others.
 *
 * - `['propose', id, command, key?]` is a command with its idempotency key. It is appended as JSON text if JSON can express it.
 * - `['compare', id, version, count]` requests a comparison. It makes a cut at the end of its leaf, if `count` is above that of the
 *   version's last cut.
 * - `['report', id, version, count, hash]` has the hash of the sender's state and idempotency keys at a cut.
 *
 * Every record without the tag of a request or report counts as a command, even if it is skipped. The highest version so far governs
 * a command, and the first record of that version fixes the life of the idempotency keys, so a replay repeats the same decisions.
 */
import { parseJson, toHex } from '@cipherlog/core'
import { isPlain } from '@cipherlog/value/realm'
import { isCount, keyLifeMsDefault } from './definition.ts'

/** By its `id`, an instance recognises its own record in the log. */
export type Proposal = readonly [kind: 'propose', id: string, command: unknown, idempotencyKey?: string]

/** Asks all instances to hash their states. `count` is the number of commands that the sender has seen. */
export type Request = readonly [kind: 'compare', id: string, version: number, count: number]

/** The hash of the sender's state after `count` commands. */
export type Report = readonly [kind: 'report', id: string, version: number, count: number, hash: string]

/** A tag is in the signed head, so it shows that a record was no command even after retention has removed its body. */
export const tagsOfKind = { compare: { replicate: 'compare' }, report: { replicate: 'report' } } as const

/** The partition of the files with a machine's snapshots. */
export const partitionOfSnapshots = (namespace: string, partitionId: Uint8Array): string =>
  `replicate/${namespace}/${toHex(partitionId)}`

/** Instances of 0.6.0 stop at a record with a further field, so the id of a request or report carries the life of the keys. */
export const withKeyLife = (id: string, keyLifeMs: number | undefined): string =>
  keyLifeMs === undefined ? id : `${id}/${keyLifeMs}`

export const keyLifeOf = ([, id]: Request | Report): number =>
  Number(/\/([1-9]\d{0,15})$/.exec(id)?.[1] ?? keyLifeMsDefault)

/** Deeper commands are left to the encoding of values, which has a limit and finds cycles. */
const jsonDepthMax = 16

/** The value to append. It is text if JSON keeps the command, because the general encoding takes a third of a proposal's time. */
export const packProposal = (proposal: Proposal): Proposal | string => jsonOf(proposal, 0) ?? proposal

/** Undefined if the value is no proposal. */
export function unpackProposal(value: unknown): Proposal | undefined {
  if (typeof value !== 'string') return isProposal(value) ? value : undefined
  const parsed = parseJson(value)
  return isProposal(parsed) && jsonOf(parsed, 0) === value ? parsed : undefined
}

/** Fields are sorted, so that a repetition equals the first command. Undefined if JSON would change the value. */
function jsonOf(value: unknown, depth: number): string | undefined {
  if (typeof value === 'string') return value.isWellFormed() ? JSON.stringify(value) : undefined
  if (value === null || typeof value === 'boolean') return String(value as boolean | null)
  if (typeof value === 'number') return Number.isFinite(value) && !Object.is(value, -0) ? String(value) : undefined
  if (typeof value !== 'object' || depth === jsonDepthMax) return undefined
  const isArray = Array.isArray(value)
  if (!isArray && !isPlain(value)) return undefined
  const parts: string[] = []
  for (const key of isArray ? value.keys() : Object.keys(value).sort()) {
    const item: unknown = Reflect.get(value, key)
    if (item === undefined && !isArray) continue
    const [name, text] = [jsonOf(key, depth), jsonOf(item, depth + 1)]
    if (name === undefined || text === undefined) return undefined
    parts.push(isArray ? text : `${name}:${text}`)
  }
  return isArray ? `[${parts.join()}]` : `{${parts.join()}}`
}

function isProposal(value: unknown): value is Proposal {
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
