/** An operator takes a client's grants, returns them and repeats that. After each step, the client tries to read and to write. */
import { byForm } from '@cipherlog/testkit/long-form'
import { ask, operating, random, sdk, startCluster } from './kit.ts'

const rights = { none: [], read: ['read'], write: ['put', 'envelope'], both: ['read', 'put', 'envelope'] }
type Right = keyof typeof rights

const choices = [undefined, { read: true }, { takeKeys: false }, { add: true }]
const drawRight = () => random.pick(Object.keys(rights) as Right[])
const sequences: Right[][] = [
  ['both', 'none', 'both', 'both'],
  ...Array.from({ length: byForm(1, 10) }, () => Array.from({ length: 5 }, drawRight)),
]

await using cluster = await startCluster(Object.fromEntries(sequences.map((_, at) => [`orders-${at}`, 'kv'])))
const { log, operator } = cluster

for (const [at, sequence] of sequences.entries()) {
  const name = `orders-${at}`
  const grantsOf = (right: Right) => (right === 'none' ? [] : [{ namespaces: name, operations: rights[right] }])
  const keyring = new sdk.Keyring()
  const request = await operating.requestToJoin(keyring, log.cluster)
  const { client, invitation } = await operator.invite(request, { label: name, grants: grantsOf('both') })
  await operating.acceptInvitation(keyring, invitation)
  await log.kv(name).put('old', 'old')

  let steps = `${name} with both`
  const take = async (step: string, call: () => Promise<unknown>): Promise<void> => {
    steps += `, ${step}`
    await ask(steps, async () => void (await call()))
    await log.kv(name).put('new', step)
    const shop = await cluster.connect(keyring)
    await ask(`${steps}: get a new value`, async () => (await shop.kv(name).get('new'))?.value)
    await ask(`${steps}: get an old value`, async () => (await shop.kv(name).get('old'))?.value)
    await ask(`${steps}: put`, async () => void (await shop.kv(name).put('own', 1)))
    await shop.close()
  }
  for (const right of sequence) {
    const options = random.pick(choices)
    await take(right + (JSON.stringify(options) ?? ''), () => operator.setGrants(client, grantsOf(right), options))
  }
}
