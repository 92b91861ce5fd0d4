/** Many instances of one client secret, against three nodes. */
import { acceptInvitation, Operator, requestToJoin } from '@cipherlog/operator'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { Cipherlog } from '../../cipherlog.ts'
import { encodeSecret } from '../client-secret.ts'
import { Keyring } from '../keyring.ts'

let cluster: TestCluster
let owner: Cipherlog
let operator: Operator
let keyset: Uint8Array
let secret: string

beforeAll(async () => {
  cluster = await startTestCluster({ nodes: 3 })
  const { endpoints, trustPolicy } = cluster
  owner = await Cipherlog.connect({ endpoints, trustPolicy, keyring: new Keyring() })
  owner.keyring.addNameKey(owner.cluster)
  operator = new Operator(owner, { signers: [cluster.operator] })
  ;({ keyset } = await operator.createKeyset({ suite: 1, readers: [owner.keyring] }))
  await operator.createNamespace({ name: 'orders', machine: 'kv', suite: 1, keyset })
  const keyring = new Keyring()
  const grants = [{ namespaces: 'orders', operations: ['put', 'envelope', 'read'] }]
  const { invitation } = await operator.invite(await requestToJoin(keyring, owner.cluster), { grants, force: true })
  await acceptInvitation(keyring, invitation)
  secret = encodeSecret({ endpoints, trustPolicy, keyring })
})
afterAll(async () => {
  await owner.close()
  await cluster.stop()
})

async function withInstance<T>(use: (log: Cipherlog) => Promise<T>): Promise<T> {
  const log = await Cipherlog.fromSecret(`${secret}\n`)
  return use(log).finally(() => log.close())
}

test('more instances than a client has sessions write at once with one secret, and each write is applied once', async () => {
  const instances = 40
  const names = Array.from({ length: instances }, (_, i) => [`${i}a`, `${i}b`])
  await Promise.all(
    names.map((own) =>
      withInstance(async (log) => {
        for (const name of own) await log.kv('orders').put(name, name)
      }),
    ),
  )
  const { entries } = await owner.read({ namespace: 'orders', limit: 1000 })
  const written = entries.flatMap(({ op, value }) => (op === 'put' ? [value] : []))
  expect(written.toSorted()).toEqual(names.flat().toSorted())
})
