/** Prepares a new replica of a restored cluster with the help of the others, because it cannot begin with the genesis. */
import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError, pollUntil, systemClock } from '@cipherlog/core'
import type { ClusterAdmin } from './admin.ts'

const firstBatchSize = 2

/** A restore keeps the modules of state machines in the folders of its nodes, so a new node gets them from those. */
export async function copyModules({ view }: Cipherlog, admin: ClusterAdmin, nodeFolder: string): Promise<void> {
  if (view.current.policy.generation === 0) return
  const { filesOfNamespace, findFiles, giveModules, replicaSource } = await import('../named-files.ts')
  const modules = view.current.registry.namespaces().flatMap(filesOfNamespace)
  if (modules.length === 0) return
  const sources = (await admin.replicas()).map((each) => replicaSource(() => Promise.resolve([each])))
  const { found, lacking } = await findFiles(modules, sources)
  if (lacking.length > 0) {
    const message = `No node has offered the module of ${lacking.join(', ')}, without which a new replica cannot run; check \`cipherlog cluster status\`.`
    throw new CipherlogError('ERR_UNAVAILABLE', message)
  }
  await giveModules(nodeFolder, found)
}

/**
 * The new replica begins with a snapshot, and a restored log takes its first one when it gets a leaf. That must not be the leaf
 * which lists the replica, because a snapshot after it may wait for the replica's signature.
 */
export async function ensureSnapshot(log: Cipherlog): Promise<void> {
  const hasLeaf = async (): Promise<boolean> => (await log.view.refresh()).checkpoint.size > firstBatchSize
  if ((await log.view.refresh()).policy.generation === 0 || (await hasLeaf())) return
  // With many logs, the root log soon records its groups.
  if (!log.view.logs.areMany) await log.lowLevel.openSession()
  if (await pollUntil(systemClock, { msMax: 90_000, pollMs: 100 }, hasLeaf)) return
  throw new CipherlogError(
    'ERR_TIMEOUT',
    'The restored cluster publishes no checkpoint; check `cipherlog cluster status`.',
  )
}
