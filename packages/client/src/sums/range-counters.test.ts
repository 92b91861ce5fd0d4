/** Counters with range proofs, from the SDK to the real ledger. */
import { errorCode, systemRandom } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { allOf, dialManyValues } from '../fixtures/many-values.fixture.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'
import type { SealedCommand } from '../write/session.ts'

async function worldOf(replicas = 1) {
  const world = await testWorld(await testGenesis({ replicas }))
  const suite = suites.elgamalBjj
  const { keyset } = await world.operator.createKeyset({ suite, readers: [world.keyring] })
  const create = (name: string, circuit?: string) =>
    world.operator.createNamespace({ name, machine: 'counter', suite, keyset, circuit })
  return { ...world, keyset, create }
}

test('a counter needs no circuit in the log, and takes amounts of both signs across a rekey', async () => {
  const { create, connect, operator, keyset, keyring, testLog } = await worldOf()
  await create('usage')
  expect(testLog.ledger.registry.namespace('usage')?.circuit).toBe('range-32')
  const log = await connect()
  const usage = log.counter('usage')
  await Promise.all([usage.add(2n ** 32n - 1n), usage.add(-(2n ** 31n)), usage.add(5n, { hideSign: true })])
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await usage.add(-4n)
  expect(await log.rekey(keyset)).toMatchObject({ moved: 1 })
  expect(await usage.read()).toMatchObject({ value: 2n ** 31n, count: 4 })
})

test('a counter of 16 bits accepts only proofs for 16 bits', async () => {
  const { create, connect } = await worldOf()
  await create('small', 'range-16')
  await create('large')
  const log = await connect()
  const { lowLevel } = log
  await expect(log.counter('small').add(65_536n)).rejects.toThrow(RangeError)
  await log.counter('small').add(-32_768n)
  const [good, other] = [await log.counter('small').sealAdd(1n), await log.counter('small').sealAdd(1n)]
  const large = await log.counter('large').sealAdd(65_536n)
  const verdictOf = async (command: SealedCommand) =>
    (await lowLevel.proposeBundle(await lowLevel.sealBundle([command]))).verdictNames[0]
  const forged = [
    lowLevel.replaceBodies(good, other.bodies),
    lowLevel.replaceBodies(good, { ...good.bodies, proof: systemRandom.bytes(1408) }),
    lowLevel.replaceBodies(good, large.bodies),
    { ...large, head: { ...large.head, namespace: 'small' } },
  ]
  const verdicts: unknown[] = []
  for (const command of forged) verdicts.push(await verdictOf(command).catch(errorCode))
  expect(verdicts).toEqual(['ERR_PROOF', 'ERR_PROOF', 'command', 'command'])
  expect(await log.counter('small').read()).toMatchObject({ value: -32_768n, count: 1 })
})

test('a read or list of sums at a position beyond the end of the log fails', async () => {
  const { create, connect, testLog } = await worldOf()
  await create('usage')
  const log = await connect({ dial: dialManyValues(testLog) })
  const usage = log.counter('usage')
  await usage.add(7n)
  const { position } = await log.kv('orders').put('a', 1)
  expect(await usage.read({ at: position })).toMatchObject({ value: 7n })
  const future = `${log.origin}#${testLog.size}.0`
  await expect(usage.read({ at: future })).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
  await expect(allOf(usage.contributions({ until: future }))).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
})

test('contributions that one replica lacks are fetched from another, and a read fails only if all replicas lack them', async () => {
  const { create, connect, testLog } = await worldOf(3)
  await create('usage', 'range-16')
  const log = await connect({ dial: dialManyValues(testLog), readMsMax: 60_000 })
  const usage = log.counter('usage')
  const [oldest, second] = [await usage.add(1n), await usage.add(2n), await usage.add(4n)]
  const omitAt = (address: string): void => {
    const connection = log.replicas.connection(address)
    const history = connection.history.bind(connection)
    const omitting: typeof history = async (query) => {
      const { values, ...answer } = await history(query)
      return { ...answer, values: values.filter(({ leaf }) => leaf.leaf !== oldest.leaf), next: undefined }
    }
    Object.assign(connection, { history: omitting })
  }
  omitAt(log.replicas.preferred)
  expect((await allOf(usage.contributions())).map(({ amount }) => amount)).toEqual([4n, 2n, 1n])
  omitAt(log.replicas.preferred)
  expect(await usage.read({ at: second.position })).toMatchObject({ value: 3n, count: 2 })
  log.replicas.addresses.forEach(omitAt)
  await expect(allOf(usage.contributions())).rejects.toMatchObject({ code: 'ERR_VERIFY_CONTRIBUTIONS' })
})

test.each(['sum', 'list'])('an aborted %s up to a position fetches no further contributions', async (call) => {
  const { create, connect, testLog } = await worldOf()
  await create('usage', 'range-16')
  const log = await connect({ dial: dialManyValues(testLog) })
  const usage = log.counter('usage')
  const { position } = await usage.add(1n)
  await Promise.all([2n, 3n, 4n].map((amount) => usage.add(amount)))
  const [caller, connection] = [new AbortController(), log.replicas.connection(log.replicas.preferred)]
  const history = connection.history.bind(connection)
  let pages = 0
  const oneByOne: typeof history = (query) => {
    // The first search finds the newest contribution, and the second one begins the list.
    if (++pages === 2) caller.abort()
    return history({ ...query, max: 1 })
  }
  Object.assign(connection, { history: oneByOne })
  const { signal } = caller
  const reading =
    call === 'sum' ? usage.read({ at: position, signal }) : allOf(usage.contributions({ until: position, signal }))
  await expect(reading).rejects.toMatchObject({ code: 'ERR_ABORTED' })
  // This takes longer than the rest of the aborted search would.
  const other = await connect({ dial: dialManyValues(testLog) })
  expect(await allOf(other.counter('usage').contributions())).toHaveLength(4)
  expect(pages).toBe(2)
})
