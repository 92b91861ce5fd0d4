/**
 * Short positions for people. A position is `name/cluster/group/generation#leaf.command`. Its short form omits the cluster, the
 * group of the root log and its generation 0, and abbreviates other groups: `17.0`, `1#17.0`, `3fa85f64/1#17.0`.
 *
 * An omitted generation always means 0, never the current one. A saved short position therefore names the same command after a
 * restore, and the SDK can still report that the restore removed it.
 */
import { toHex } from '@cipherlog/core'
import { splitOrigin } from '@cipherlog/format'
import { UsageError } from './exit-codes.ts'

const rootGroup = '0'.repeat(32)
const groupDigits = 8
const longOrigin = /[^\s,]+\/([0-9a-f]{32})\/(\d+)#(?=\d+(\.)?)/g
/** A bare number is no position: `--from` takes it as a leaf of the current generation. */
const shortForm = /^(?:(?:([0-9a-f]{8,32})\/)?(\d+)#|(?=\d+\.))(\d+(?:\.\d+)?)$/

/** @param positions - one position, or a cursor, which has several separated by commas. */
export function shortPosition(positions: string): string {
  return positions.replaceAll(longOrigin, (_origin, group: string, generation: string, dot?: string) => {
    const prefix = group === rootGroup ? '' : `${group.slice(0, groupDigits)}/`
    return prefix === '' && generation === '0' && dot !== undefined ? '' : `${prefix}${generation}#`
  })
}

/** For options that take a position or a time. A bare number is neither, because it could be a year. */
export const isPosition = (text: string): boolean => /#|^\d+\.\d+(?:,|$)/.test(text)

/** The parts of a connection that name its logs. */
interface Cluster {
  readonly origin: string
  readonly view: { readonly logs: { readonly areMany: boolean; renew(): Promise<Directory> } }
}
type Directory = { readonly entries: readonly { readonly group: Uint8Array }[] }

/**
 * Expands the short positions in a position or cursor. Other text is left for the SDK to check.
 * @throws UsageError unless exactly one group of the cluster matches.
 */
export async function longPosition<T extends string | undefined>(log: Cluster, positions: T): Promise<T> {
  if (positions === undefined) return positions
  const expanded = await Promise.all(positions.split(',').map((position) => expand(log, position)))
  return expanded.join(',') as T
}

/** The positions of `--accept-loss`, for the option `acceptedLosses`. */
export async function longLosses(
  log: Cluster,
  positions: readonly string[] | undefined,
): Promise<string[] | undefined> {
  return positions && Promise.all(positions.map((position) => expand(log, position)))
}

async function expand(log: Cluster, position: string): Promise<string> {
  const [, prefix, generation = '0', command] = shortForm.exec(position) ?? []
  if (command === undefined) return position
  const cluster = splitOrigin(log.origin).prefix
  return `${cluster}/${prefix === undefined ? rootGroup : await groupOf(log, prefix)}/${generation}#${command}`
}

async function groupOf({ view: { logs } }: Cluster, prefix: string): Promise<string> {
  const entries = logs.areMany ? (await logs.renew()).entries : []
  const [group, ...others] = new Set(entries.map((entry) => toHex(entry.group)).filter((id) => id.startsWith(prefix)))
  if (group !== undefined && others.length === 0) return group
  throw new UsageError(
    group === undefined
      ? `This cluster has no group ${prefix}. The position belongs to another cluster, or a restore has removed its group.`
      : `Several groups have an id that begins with ${prefix}. Give the long position, which --json prints.`,
  )
}
