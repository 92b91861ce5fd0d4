/** A rekey in a cluster with groups. */
import { fromHex, systemRandom } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { routingKeyOf } from '@cipherlog/registry'
import { beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../cipherlog.ts'
import { Keyring } from '../../keys/keyring.ts'
import { testGenesis, TestLog } from '../../fixtures/test-log.fixture.ts'
import { circuits, prover } from '../../fixtures/test-prover.fixture.ts'
import { everything } from '../../fixtures/test-world.fixture.ts'

const circuit = 'sealed-amount-32'

let testLog: TestLog
let operator: Operator
let log: Cipherlog
let keyring: Keyring
let keyset: Uint8Array

beforeEach(async () => {
  testLog = await TestLog.create(await testGenesis({ replicas: 1, circuits }))
  keyring = new Keyring()
  keyring.addNameKey(testLog.trustPolicy.cluster, systemRandom)
  operator = new Operator(await testLog.connect({ keyring }), { signers: [testLog.genesis.operator] })
  await operator.addClient({ grants: [everything], keyring })
  const suite = suites.elgamalBjj
  keyset = (await operator.createKeyset({ suite, readers: [keyring] })).keyset
  for (const name of ['revenue', 'costs']) {
    await operator.createNamespace({ name, machine: 'counter', suite, keyset, circuit })
  }
  log = await testLog.connect({ keyring, prover })
})

const rotate = () => operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })

describe('rekey()', () => {
  test('moves the sums of all groups, which can then merge', async () => {
    const counter = log.counter('revenue')
    const cells = Array.from({ length: 10 }, (_, i) => `${i}`)
    for (const cell of cells) await counter.add(1n, { cell })
    await operator.enableGroups()
    await counter.add(1n, { cell: '0' })
    const [first] = (await counter.page()).entries
    await testLog.groups[0]!.split(routingKeyOf('revenue', Uint8Array.of(fromHex(first!.cursor)[0]!, 0x80)))
    await testLog.groups[0]!.record()
    await rotate()
    const [, lower, upper] = testLog.groups
    for (const group of [lower, upper]) await group!.follow()
    expect(await log.rekey(keyset)).toEqual({ keyEpoch: 2, moved: 10, left: [] })
    await lower!.merge(upper!)
    await lower!.record()
    expect(await log.sumsUnder(keyset, 1)).toEqual([])
    expect(await counter.total(cells)).toMatchObject({ value: 11n, count: 11 })
  })
})
