/** Administers a cluster without a change on its log. */
import type { Cipherlog } from '@cipherlog/client'
import type { ClusterAdmin } from '../../cluster/members/admin.ts'
import { listNodes } from '../../cluster/layout.ts'
import { withAdmin } from '../../cluster/members/replica-rows.ts'
import type { Context } from '../../context.ts'
import { ofAnyAge, whateverThereIs, withGuest, withReadOnlyLog } from '../../session.ts'

/**
 * Runs a command that changes nothing on the log, even without a quorum. It uses the key of a local node, so that it
 * need not ask for a passphrase. Without a local node it uses the operator in the keyring.
 */
export async function asGuest<T>(
  context: Context,
  use: (admin: ClusterAdmin, log: Cipherlog) => Promise<T>,
): Promise<T> {
  const withIt = (log: Cipherlog): Promise<T> => withAdmin(context, log, (admin) => use(admin, log))
  const isHere = (await listNodes(context.directory)).length > 0
  return isHere ? withGuest(context, withIt, whateverThereIs) : withReadOnlyLog(context, withIt, ofAnyAge)
}
