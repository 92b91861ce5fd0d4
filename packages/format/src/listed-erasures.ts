/**
 * Rules 3: the erasures that were made after a backup. The log that is restored from the backup repeats them in its first
 * leaf. Names and subjects are blinded as in commands.
 */
import { array, bytes, record, tuple, type TypeOf } from '@cipherlog/core'
import { keyBytesMax } from './command-bundle.ts'
import { id16, namespaceName } from './common.ts'

/**
 * Largest encoded list: about 10,000 names. A group start contains it, and so does every policy chain and receipt from
 * then on. The limit is therefore lower if earlier restores had long lists.
 */
export const listedErasuresBytesMax = 524_288

export const listedErasures = record(
  'listed-erasures',
  {
    /** [namespace, key] of kv namespaces. */
    names: [1, array(tuple(namespaceName, bytes(1, keyBytesMax)), 65_536)],
    /** Subjects of envelopes, in all keysets. */
    subjects: [2, array(bytes(1, 64), 65_536)],
  },
  {
    /** [namespace, partition id]. A group start with this field raises the rules to 7, and a key event needs them. */
    partitions: [3, array(tuple(namespaceName, id16), 65_536, 1)],
  },
)
export type ListedErasures = TypeOf<typeof listedErasures>
