/** Sets up a test cluster as the `cipherlog` command sets up a real one. */
import { Cipherlog, Keyring } from '@cipherlog/client'
import { suites, type TrustPolicy } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import type { OperatorSigner } from '@cipherlog/registry'

/**
 * Creates namespaces in a new test cluster, and connects as a client that may read, write and erase all of them. For other namespaces,
 * act as the operator with `new Operator(log, { signers: [cluster.operator] })`.
 * @param namespaces - the machine of each namespace, as in `{ orders: 'kv', revenue: 'counter' }`.
 */
export async function connectToNewCluster(
  cluster: {
    readonly endpoints: readonly string[]
    readonly trustPolicy: TrustPolicy
    readonly operator: OperatorSigner
  },
  namespaces: Readonly<Record<string, 'kv' | 'log' | 'counter'>>,
): Promise<Cipherlog> {
  const { endpoints, trustPolicy } = cluster
  const keyring = new Keyring()
  keyring.addNameKey(trustPolicy.cluster)
  const setup = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  try {
    // The keys of a test need no backup.
    const operator = new Operator(setup, { signers: [cluster.operator], onWarning: () => undefined })
    for (const [name, machine] of Object.entries(namespaces)) {
      const suite = machine === 'counter' ? suites.elgamalBjj : suites.hpkeXwing
      const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
      await operator.createNamespace({ name, machine, suite, keyset })
    }
    const operations = ['put', 'delete', 'append', 'add', 'adjust', 'rekey', 'envelope', 'read', 'erase', 'transact']
    await operator.addClient({ grants: [{ namespaces: '*', operations }], keyring })
  } finally {
    await setup.close()
  }
  return Cipherlog.connect({ endpoints, trustPolicy, keyring })
}
