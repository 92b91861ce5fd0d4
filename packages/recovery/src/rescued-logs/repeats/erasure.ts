/** One erasure, as a restore finds it in a trail or a list. Its names are blinded, as on the log. */
import { toHex } from '@cipherlog/core'
import type { ListedErasures } from '@cipherlog/format'

/** One name, one partition or one subject. */
export interface Erasure {
  readonly name?: { readonly namespace: string; readonly key: Uint8Array }
  readonly partition?: { readonly namespace: string; readonly partition: Uint8Array }
  readonly subject?: Uint8Array
  /** Where a command has erased the subject, and whose it was. Absent: in all keysets. */
  readonly scope?: { readonly namespace: string; readonly keyset: Uint8Array; readonly client: Uint8Array } | undefined
  /**
   * Leaf 0 stands for the restore that has begun the log, whichever leaf carries the erasure.
   * Absent in a list that was written by hand: the erasure is newer than any backup.
   */
  readonly position?: { readonly origin: string; readonly leaf: number } | undefined
  /** In milliseconds. Only trails have it. */
  readonly logTime?: number | undefined
  /** A list states only the time up to which its log was searched. */
  readonly logTimeMax?: number | undefined
  /** The kind of leaf in which a restore has repeated the erasure. Only trails have it. */
  readonly carrier?: 'list' | 'settle' | undefined
}

/** The target of an erasure, as a line of a list names it. */
export function targetOf({ name, partition, subject }: Erasure): string {
  if (partition !== undefined) return `partition ${partition.namespace} ${toHex(partition.partition)}`
  return name === undefined ? `subject ${toHex(subject!)}` : `name ${name.namespace} ${toHex(name.key)}`
}

export const erasuresInList = ({ names, subjects, partitions = [] }: ListedErasures): Erasure[] => [
  ...partitions.map(([namespace, partition]) => ({ partition: { namespace, partition } })),
  ...names.map(([namespace, key]) => ({ name: { namespace, key } })),
  ...subjects.map((subject) => ({ subject })),
]
