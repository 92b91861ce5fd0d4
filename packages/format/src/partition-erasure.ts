/**
 * Rules 7: the command that erases a whole partition (docs/reference/protocol.md "Erasure of a partition"). It names the
 * partition id as its key, which routes it, and again as its subject.
 *
 * Invariant: all older rules reject this form, so a head and its verdict say what was erased. A new argument would not do,
 * because older rules apply an erasure with unknown arguments to the single key.
 */
import { encode, equalBytes } from '@cipherlog/core'
import { commandArguments, type CommandArguments } from './command-arguments.ts'
import type { CommandHead } from './command-bundle.ts'

/** The stored key of an append is the id of its partition. A split key has at most this many bytes of a blinded key, so no split divides a partition. */
export const partitionIdBytes = 16

/** A blinded name in a partition: the partition id, the version of the name key, and a hash. */
export const partitionedNameBytes = 49

/** The arguments of the `erase` command whose key is this partition id. It can have no others. */
export const wholePartition = (partition: Uint8Array): CommandArguments => ({ subject: partition })

/** The caller checks the verdict, and that the namespace has a built-in machine. */
export function erasesPartition({ op, key, args }: Pick<CommandHead, 'op' | 'key' | 'args'>): boolean {
  if (op !== 'erase' || key?.length !== partitionIdBytes || args === undefined) return false
  return equalBytes(args, encode(commandArguments, wholePartition(key)))
}

/** The id of the partition whose erasure covers the earlier commands with this stored key, in the same namespace. */
export function partitionOfKey(key: Uint8Array | undefined): Uint8Array | undefined {
  if (key?.length === partitionedNameBytes) return key.subarray(0, partitionIdBytes)
  return key?.length === partitionIdBytes ? key : undefined
}
