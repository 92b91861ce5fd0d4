/** Checks and converts the fields of requests. Each function throws `ERR_REQUEST_INVALID` for a value out of bounds. */
import { commandsPerBundleMax, partitionIdBytes, tagsMax, type AppendSelection } from '@cipherlog/format'
import { knownLeavesMax, type BodyFilter, type GetCellRequest, type SignedReader } from '@cipherlog/api'
import { badRequest } from './api-errors.ts'

/** Each head of a bundle is compared with each of them. */
const filterNamespacesMax = 256

export function checkBytes(field: string, value: Uint8Array, min: number, max: number): void {
  if (value.length >= min && value.length <= max) return
  throw badRequest(field, `has ${value.length} bytes; allowed are ${min === max ? min : `${min} to ${max}`}`)
}

export function checkKnownLeaves(leaves: readonly number[], earlier: readonly number[] = []): void {
  if (earlier.length % 2 !== 0) throw badRequest('known_earlier_leaves', 'must have pairs of generation and leaf')
  if (leaves.length + earlier.length / 2 > knownLeavesMax)
    throw badRequest('known_leaves', `must have at most ${knownLeavesMax} leaves`)
}

export function checkWholeLeaves(pairs: readonly number[]): void {
  if (pairs.length % 2 !== 0 || pairs.length / 2 > knownLeavesMax)
    throw badRequest('whole_leaves', `must have at most ${knownLeavesMax} pairs of generation and leaf`)
}

export function checkSelection({ partition, tags }: AppendSelection): void {
  if (partition.length > 0) checkBytes('selection.partition', partition, partitionIdBytes, partitionIdBytes)
  if (tags.length > tagsMax) throw badRequest('selection.tags', `must have at most ${tagsMax} tags`)
  for (const tag of tags) checkBytes('selection.tags', tag, 16, 16)
}

export function checkBodyFilter({ namespaces = [], selection, commands = [] }: BodyFilter): void {
  checkNamespaces('bodies.namespaces', namespaces)
  if (commands.length > commandsPerBundleMax || commands.some((command) => command >= commandsPerBundleMax))
    throw badRequest(
      'bodies.commands',
      `must have at most ${commandsPerBundleMax} numbers below ${commandsPerBundleMax}`,
    )
  if (selection === undefined) return
  if (namespaces.length === 0) throw badRequest('bodies.selection', 'needs bodies.namespaces')
  checkSelection(selection)
}

/** Checks the length only. The registry checks the grammar of the name. */
export function checkNamespaces(field: string, namespaces: readonly string[]): void {
  if (namespaces.length > filterNamespacesMax) throw badRequest(field, `must have at most ${filterNamespacesMax} names`)
  for (const namespace of namespaces) checkNamespace(namespace)
}

export function checkNamespace(namespace: string): void {
  if (namespace.length < 1 || namespace.length > 128) throw badRequest('namespace', 'must have 1 to 128 characters')
}

/** Checks sizes only: a signature can be checked only together with its request. */
export function readerOf(reader: GetCellRequest['reader']): SignedReader | undefined {
  if (reader === undefined) return undefined
  const { client, time, replica, signature } = reader
  checkBytes('reader.client', client, 16, 16)
  checkBytes('reader.signature', signature, 64, 64)
  if (replica.length > 0) checkBytes('reader.replica', replica, 32, 32)
  return {
    client,
    time: safeNumber('reader.time', time),
    replica: replica.length === 0 ? undefined : replica,
    signature,
  }
}

export const generationOf = (generation: bigint | undefined): number | undefined =>
  generation === undefined ? undefined : safeNumber('generation', generation)

export function safeNumber(field: string, value: bigint): number {
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw badRequest(field, 'is above 2^53-1')
  return Number(value)
}
