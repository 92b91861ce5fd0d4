/**
 * How long a node needs to begin the successor of two groups: `node bench/groups/merge.ts [values]`. Meanwhile the
 * range of the right group is not served. The states are those of real logs, with more values, which expire, and as
 * many idempotency keys.
 */
import { randomFillSync } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { emptyBytes, encode } from '@cipherlog/core'
import { storedKeyUse, storedValue } from '@cipherlog/format'
import { Ledger, valueKeys } from '@cipherlog/machine'
import { routingKeyOf } from '@cipherlog/registry'
import { createLevelStateStore, joinLevelStates, type StateStore } from '@cipherlog/storage'
import { firstGroup, merge, opening, split } from '../../packages/machine/src/fixtures/groups.fixture.ts'
import { type LedgerDriver, ledgerOptions } from '../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { stateKeys } from '../../packages/machine/src/state/state-keys.ts'
import { Writer } from '@cipherlog/testkit/paper-cluster'

const [values = 1_000_000] = process.argv.slice(2).map(Number)
const batch = 50_000

/** Writes the state of a group to disk, with more values. @param first - lowest first byte of their keys. */
async function stored(
  directory: string,
  { state, ledger: { generation } }: LedgerDriver,
  first: number,
): Promise<StateStore> {
  const store = await createLevelStateStore(directory)
  for await (const [key, value] of state.iterate(emptyBytes)) store.put(key, value)
  const client = new Uint8Array(16)
  for (let i = 0; i < values; i++) {
    const key = randomFillSync(new Uint8Array(33))
    key[0] = first + (key[0]! >> 1)
    const place = { leaf: 2 + i, command: i % 256, generation }
    const time = Date.UTC(2030, 0) + i
    store.put(stateKeys.value('orders', key), encode(storedValue, { ...place, expiresAt: time }))
    store.put(stateKeys.keyUse(generation, client, 'orders', key), encode(storedKeyUse, { ...place, logTime: time }))
    if (i % batch === 0) await store.persist(store.checkpoint())
  }
  await store.persist(store.checkpoint())
  return store
}

async function timed<T>(what: string, work: () => Promise<T>): Promise<T> {
  const [start, before] = [performance.now(), process.cpuUsage()]
  const result = await work()
  const { user, system } = process.cpuUsage(before)
  const [seconds, cpu] = [(performance.now() - start) / 1000, (user + system) / 1e6]
  console.log(`${what}: ${seconds.toFixed(2)} s, ${cpu.toFixed(2)} s of CPU`)
  return result
}

const { cluster, root, group } = await firstGroup()
const halves = await split(root, group, 1, routingKeyOf('orders', Uint8Array.of(0x80)))
for (const half of halves) {
  const alice = new Writer(cluster, 'alice', half.ledger)
  await half.apply(opening(alice, half))
  await half.apply(alice.bundle([alice.envelope()]))
}
await merge(root, ...halves)
const successor = halves[0].ledger.successors[0]!

const directory = await mkdtemp(path.join(tmpdir(), 'merge-'))
const at = (name: string): string => path.join(directory, name)
const left = await stored(at('left'), halves[0], 0)
const right = await stored(at('right'), halves[1], 0x80)
console.log(`two groups with ${values} values and idempotency keys each`)
const state = await timed('the successor begins', async () => {
  await left.copyTo(at('next'))
  await joinLevelStates(at('next'), valueKeys(right, left), (folder) => right.copyTo(folder))
  const store = await createLevelStateStore(at('next'))
  await Ledger.startSuccessor(store, successor, ledgerOptions, { state: right, isJoined: true })
  await store.persist(store.checkpoint())
  return store
})
await timed('its state is copied at once, as for a split', () => state.copyTo(at('half')))
await timed('the data of the right group are copied, without a pause', async () => {
  while (await state.takeOver());
})
for (const store of [left, right, state]) await store.close()
await rm(directory, { recursive: true })
