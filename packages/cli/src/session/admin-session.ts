/** Runs commands that administer the members of a cluster, and shows their progress. */
import type { Cipherlog } from '@cipherlog/client'
import { listNodes } from '@cipherlog/cluster/layout'
import type { ClusterAdmin } from '@cipherlog/cluster/members/admin'
import type { Progress } from '@cipherlog/cluster/members/change-members'
import { anyRegistryAge } from '@cipherlog/cluster/registry-age'
import { progressBar } from '../terminal/progress-bar.ts'
import type { Context } from './context.ts'
import { bestEffort, withAnonymousClient, withLog, withReadOnlyLog } from './session.ts'

/**
 * Changes need the operators' signature on the log and the leader. Until a new cosigner has signed, there may be no new
 * checkpoint, and the command that starts this cosigner must still connect. An event that was signed with an outdated
 * view is refused.
 */
export function changeCluster<T>(
  context: Context,
  use: (log: Cipherlog, admin: ClusterAdmin, progress: Progress) => Promise<T>,
): Promise<T> {
  return withLog(
    context,
    (log) => withAdmin(context, log, (admin) => use(log, admin, showProgress(context))),
    anyRegistryAge,
  )
}

const steps = {
  list: 'Adding the replica to the cosigners …',
  learn: 'Making it a learner …',
  'catch-up': 'Catching up',
  trail: 'Waiting for members to fetch their data',
  vote: 'Making it a voter …',
  publish: 'Waiting for it to publish',
  unlist: 'Removing it from the cosigners …',
  leave: 'Removing it from the cluster …',
} as const

export function showProgress({ output }: Context): Progress {
  const start = performance.now()
  return (step, done, total) =>
    output.progress(
      done === undefined || total === undefined
        ? steps[step]
        : `${steps[step]} ${progressBar(done, total, performance.now() - start)}`,
    )
}

/**
 * Runs a command that changes nothing on the log, even without a quorum. It uses the key of a local node, so that it
 * need not ask for a passphrase. Without a local node it uses the operator in the keyring.
 */
export async function withAnonymousAdmin<T>(
  context: Context,
  use: (admin: ClusterAdmin, log: Cipherlog) => Promise<T>,
): Promise<T> {
  const withIt = (log: Cipherlog): Promise<T> => withAdmin(context, log, (admin) => use(admin, log))
  const isHere = (await listNodes(context.directory)).length > 0
  return isHere ? withAnonymousClient(context, withIt, bestEffort) : withReadOnlyLog(context, withIt, anyRegistryAge)
}

/**
 * Opens the administration with the keys of a node in this directory. @throws CipherlogError `ERR_DIRECTORY` if there
 * is none
 */
export async function withAdmin<T>(
  context: Context,
  log: Cipherlog,
  use: (admin: ClusterAdmin) => Promise<T>,
): Promise<T> {
  const { openAdmin } = await import('@cipherlog/cluster/members/local-members')
  const admin = await openAdmin(context.directory, log)
  try {
    return await use(admin)
  } finally {
    admin.close()
  }
}
