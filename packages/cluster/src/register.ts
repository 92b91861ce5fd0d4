/** Registers the operator's own client, at the first `up` or `open`. */
import type { Cipherlog } from '@cipherlog/client'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { roles } from '@cipherlog/format'
import { everything } from '@cipherlog/format/grant-operations'
import { memberOf, Operator } from '@cipherlog/operator'
import { possessionOf } from '@cipherlog/registry'

/** Adds the log's own identity as a client, unless it is one already. @returns whether it was added now. */
export async function registerOwnClient(log: Cipherlog): Promise<boolean> {
  const { identity, cluster, view, keyring, random } = log
  const { registry } = view.current
  if (identity === undefined || registry.client(identity.client) !== undefined) return false
  await new Operator(log).submit({
    type: 'addClient',
    client: identity.client,
    publicKey: publicKeyOf(identity.secretKey),
    possession: possessionOf(identity.secretKey, roles.client, cluster),
    grants: [everything],
    label: 'me',
    ...(registry.readersChange ? { reader: await memberOf(keyring, cluster, random) } : {}),
  })
  return true
}
