import { emptyBytes, encode } from '@cipherlog/core'
import { readPolicies, suites, verdicts } from '@cipherlog/format'
import { machineCall, toJson } from '@cipherlog/registry'
import { openMemorySnapshots } from '@cipherlog/storage'
import { FixtureCluster, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test, vi } from 'vitest'
import { LedgerDriver, ledgerOptions } from '../fixtures/ledger-driver.fixture.ts'
import { openSnapshot } from '../open-snapshot.ts'
import { createMemoryState } from '../state/state.ts'
import { machineOf } from './defined.ts'

const step = { apply: vi.fn((count?: number) => (count === 2 ? { refuse: 'full' } : { state: (count ?? 0) + 1 })) }
const machine = machineOf({ name: 'steps', version: 1, refusals: ['full'], operations: { step } }, opaque('code', 32))
const options = { ...ledgerOptions, machines: [machine] }

test('a call runs only if it carries the current state, and a snapshot keeps that state', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 2, operations: ['envelope', 'step'] })
  const driver = await LedgerDriver.fromGenesis(cluster, options)
  for (const signed of cluster.setup) await driver.apply(keyEvent(signed))
  const application = { version: 1, code: machine.code }
  const definition = { name: 'steps', machine: 'steps', suite: suites.hpkeXwing, keyset: idOf('records'), application }
  await driver.apply(
    keyEvent(cluster.event({ type: 'createNamespace', readPolicy: readPolicies.public, ...definition })),
  )
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const stepsFrom = (on: LedgerDriver, ...states: (number | undefined)[]) => {
    const calls = states.map((state) => encode(machineCall, [[toJson(state), emptyBytes], emptyBytes, emptyBytes]))
    return on.apply(
      alice.bundle(calls.map((args) => alice.put('a', envelope.id, { namespace: 'steps', op: 'step', args }))),
    )
  }
  const { applied, changed } = verdicts
  expect(await stepsFrom(driver, 1, undefined, undefined, 2)).toEqual([changed, applied, changed, changed])
  expect(step.apply.mock.calls.map(([state]) => state)).toEqual([undefined])
  const malformed = alice.put('a', envelope.id, { namespace: 'steps', op: 'step', args: Uint8Array.of(0xff) })
  expect(await driver.apply(alice.bundle([malformed]))).toEqual([verdicts.command])

  const { pairs, ...head } = driver.ledger.snapshot((await driver.mark())!)
  const confState = { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false }
  const store = await openMemorySnapshots()
  const snapshot = await store.write({ ...head, term: 1, confState }, pairs)
  const state = createMemoryState()
  for await (const [key, value] of store.pairs(snapshot.digest)) state.put(key.slice(), value.slice())
  const joined = LedgerDriver.joined(driver, state, await openSnapshot(state, snapshot, options))
  expect(await stepsFrom(joined, undefined, 1, 2)).toEqual([changed, applied, 65])
})
