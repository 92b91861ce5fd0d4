/**
 * The partition and the tags in the head of an append (docs/reference/protocol.md "Partitions and tags of appends"). Nodes
 * and readers select appends by them, with the same function.
 */
import { emptyBytes, equalBytes, tryDecode } from '@cipherlog/core'
import { commandArguments } from './command-arguments.ts'
import type { CommandHead } from './command-bundle.ts'
import { erasesPartition, partitionOfKey } from './partition-erasure.ts'

export const appendOperation = 'append'

const selectedOperations = [appendOperation, 'put', 'delete', 'erase']

/** The appends of one partition that have all of these tags. */
export interface AppendSelection {
  /** The partition id. Empty for the appends that have no partition. */
  readonly partition: Uint8Array
  readonly tags: readonly Uint8Array[]
}

/** Empty if the command has no tags. The head may be that of a rejected command, with any bytes as its arguments. */
export function blindedTagsOf({ op, args }: Pick<CommandHead, 'op' | 'args'>): readonly Uint8Array[] {
  if (op !== appendOperation || args === undefined) return []
  return tryDecode(commandArguments, args)?.tags ?? []
}

/**
 * A selection also has the erasures of its partition, and in a `kv` namespace the commands on the partition's names.
 * The caller checks the namespace and the verdict.
 */
export function isSelected(head: CommandHead, { partition, tags }: AppendSelection): boolean {
  const id = head.op === appendOperation ? (head.key ?? emptyBytes) : partitionOfKey(head.key)
  if (id === undefined || !selectedOperations.includes(head.op) || !equalBytes(id, partition)) return false
  if (erasesPartition(head)) return true
  const own = tags.length === 0 ? [] : blindedTagsOf(head)
  return tags.every((tag) => own.some((each) => equalBytes(each, tag)))
}
