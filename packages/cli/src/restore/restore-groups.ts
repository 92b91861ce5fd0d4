/** The groups of a restored cluster. Each goes on from a group of the backup, on the new replicas of the root log. */
import type { RebuiltGroup } from '@cipherlog/audit'
import { Ledger, takeRootRegistry, type LedgerOptions, type State } from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import type { RestoredGroup } from '@cipherlog/server'

/** A start adds nothing to a sum. */
export const ledgerOptions: LedgerOptions = {
  evaluator: { add: () => Promise.reject(new Error('nothing is added while a cluster is restored')) },
  rootOfBatch,
}

/**
 * Begins the groups that follow those of the backup.
 * @param root - the restored root log, which names them.
 * @param rootState - its state.
 */
export async function beginGroups(
  root: Ledger,
  rootState: State,
  groups: readonly RebuiltGroup[],
): Promise<RestoredGroup[]> {
  const begun: RestoredGroup[] = []
  for (const [i, { state }] of groups.entries()) {
    const successor = await takeRootRegistry(state, rootState, root.successors[i]!)
    begun.push({ state, started: await Ledger.startSuccessor(state, successor, ledgerOptions) })
  }
  return begun
}
