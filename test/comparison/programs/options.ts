/** Calls get whole rows of an application's own tables, and demands that the library does not know. */
import { byForm } from '@cipherlog/testkit/long-form'
import { ask, operating, random, sdk, startCluster } from './kit.ts'

await using cluster = await startCluster({ orders: 'kv' })
const { log, operator } = cluster
const { bytes: receipt } = await (await log.kv('orders').put('a', 1)).receipt()
const grants = [{ namespaces: 'orders', operations: ['put', 'envelope'] }]

const calls = {
  async addClients(field: string) {
    const request = await operating.requestToJoin(new sdk.Keyring(), log.cluster)
    await operator.addClients([{ request, label: field, [field]: 7 }], { grants })
    return 'accepted'
  },
  async verifyReceipt(field: string) {
    sdk.verifyReceipt({ receipt, trustPolicy: log.trustPolicy, [field]: 7 })
    return 'accepted'
  },
}

const drawField = () =>
  random.pick(['order', 'member', 'invoice', 'created', 'phone']) +
  random.pick(['No', 'Id', 'At', 'By', 'Count', 'Date'])
const fields = [
  'memberNo',
  'orderNo',
  'age',
  'signedAt',
  'comment',
  ...Array.from({ length: byForm(3, 40) }, drawField),
]
for (const [name, call] of Object.entries(calls)) {
  for (const field of fields) await ask(`${name} with the field ${field}`, () => call(field))
}
await ask('addClients with the demand dryRun', () => calls.addClients('dryRun'))
for (const demand of ['maxAge', 'writerKey', 'requireWitness', 'expectedName', 'onlyApplied', 'minWitnesses']) {
  await ask(`verifyReceipt with the demand ${demand}`, () => calls.verifyReceipt(demand))
}
