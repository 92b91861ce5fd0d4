/** All operations, by the names that steps have. */
import { cluster } from './cluster.ts'
import { erasing } from './erasing.ts'
import { following } from './following.ts'
import { keys } from './keys.ts'
import { machines } from './machines.ts'
import { type Operation } from './operation.ts'
import { polls } from './polls.ts'
import { reads } from './reads.ts'
import { rules } from './rules.ts'
import { transactions } from './transactions.ts'
import { writes } from './writes.ts'

export const operations: Readonly<Record<string, Operation>> = {
  ...{ ...writes, ...reads, ...following },
  ...{ ...erasing, ...keys, ...cluster, ...polls },
  ...{ ...rules, ...transactions, ...machines },
}
