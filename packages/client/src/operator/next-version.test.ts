/** Two programs rotate one keyset, and share one keyring file. */
import { expect, test } from 'vitest'
import { Keyring } from '../keyring.ts'
import { testWorld } from '../test-world.fixture.ts'
import { Operator } from './operator.ts'

async function sharedFile() {
  const world = await testWorld()
  world.keyring.add({ type: 'operator', cluster: world.testLog.genesis.cluster, ...world.testLog.genesis.operator })
  let file = world.keyring.toBytes()
  const open = () => {
    let known = file
    const save = (bytes: Uint8Array) => Promise.resolve(void (file = known = bytes))
    const keyring = Keyring.fromBytes(file, save, () => Promise.resolve(known === file ? undefined : (known = file)))
    return world.connect({ keyring })
  }
  const rotate = (log: Awaited<ReturnType<typeof open>>, operator = new Operator(log)) =>
    operator.rotateKey({ keyset: world.keyset, readers: [log.keyring], graceMs: 0 })
  return { open, rotate }
}

test('a program that has not seen the last rotation keeps its secret', async () => {
  const { open, rotate } = await sharedFile()
  const [first, second] = [await open(), await open()]
  await rotate(first)
  await first.kv('orders').put('a', 'under version 2')
  expect((await rotate(second)).keyEpoch).toBe(3)
  expect((await (await open()).kv('orders').get('a'))?.value).toBe('under version 2')
})

test('the loser of a race for one epoch leaves the secret of the winner', async () => {
  const { open, rotate } = await sharedFile()
  const [winner, loser] = [await open(), await open()]
  const operator = new Operator(loser)
  const propose = operator.propose.bind(operator)
  operator.propose = async (...args) => {
    operator.propose = propose
    await rotate(winner)
    await winner.kv('orders').put('b', 'under version 2')
    return propose(...args)
  }
  expect((await rotate(loser, operator)).keyEpoch).toBe(3)
  expect((await (await open()).kv('orders').get('b'))?.value).toBe('under version 2')
})
