import { decode, encode, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  commandArguments,
  keyEnvelope,
  readPolicies,
  suites,
  verdicts,
  type Circuit,
  type Condition,
  type KeyOperation,
} from '@cipherlog/format'
import { describe, expect, test } from 'vitest'
import { amount, keyed, keyEvent, minuteMs, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { ledgerOptions, LedgerDriver } from './fixtures/ledger-driver.fixture.ts'
import { Ledger } from './ledger.ts'
import { builtInMachines } from './machines/built-in.ts'
import type { StateMachine } from './machines/state-machine.ts'

/** An application's machine: sealed records that nobody but it names. */
const auctions: StateMachine = {
  ...builtInMachines.find(({ name }) => name === 'log')!,
  name: 'sealed-bids',
  version: 2,
  code: sha256(new Uint8Array([2])),
  operations: ['bid'],
}
const withAuctions = { ...ledgerOptions, machines: [auctions] }
const bids = (machine = auctions): KeyOperation => ({
  type: 'createNamespace',
  name: 'bids',
  machine: machine.name,
  suite: suites.hpkeXwing,
  keyset: idOf('records'),
  readPolicy: readPolicies.public,
  application: { version: machine.version, code: machine.code! },
})
const raise = (rulesVersion: number, circuits?: Circuit[]): KeyOperation => ({
  type: 'setRules',
  rulesVersion,
  ...(circuits === undefined ? {} : { circuits }),
})

describe('numbered rules', () => {
  async function started(rulesVersion = 1) {
    // Other grants would be other key events, and so other roots.
    const operations = ['envelope', 'append', 'put', 'delete', 'add']
    const cluster = await FixtureCluster.build({ rulesVersion, operations })
    const driver = await LedgerDriver.fromGenesis(cluster, withAuctions)
    for (const signed of cluster.setup) await driver.apply(keyEvent(signed))
    await driver.mark()
    const codeOf = async (operation: KeyOperation) => {
      const outcome = await driver.commit(keyEvent(cluster.event(operation, { keep: false })))
      return outcome.outcome === 'refused' ? outcome.error.code : outcome.outcome
    }
    return { cluster, driver, codeOf }
  }

  test('a log under rules 1 gives the same roots as in earlier versions', async () => {
    const { cluster, driver } = await started()
    const alice = new Writer(cluster)
    await driver.apply(alice.open())
    const envelope = alice.envelope()
    await driver.apply(alice.bundle([envelope]))
    driver.now += minuteMs
    await driver.apply(alice.bundle([alice.put('a', envelope.id), alice.append(envelope.id)]))
    await driver.apply(alice.bundle([alice.add('total', amount(cluster, 7n)), alice.put('b', opaque('none', 32))]))
    await driver.mark()
    await driver.apply(keyEvent(cluster.event(cluster.cosignerSet(['r2', 'r3', 'r4']))))
    await driver.mark()
    expect(driver.closed.map(({ size, rootHash }) => [size, toHex(rootHash)])).toEqual(goldenRoots)
    expect(driver.batchRecord.rulesVersion).toBe(1)
  })

  test.each([
    [2, verdicts.command],
    [3, verdicts.applied],
    [4, verdicts.applied],
  ])(
    'a log under rules %i, with a command that has arguments, gives the same roots as in earlier versions',
    async (rules, verdict) => {
      const { cluster, driver } = await started(rules)
      const alice = new Writer(cluster)
      await driver.apply(alice.open())
      const envelope = alice.envelope()
      const first = alice.put('a', envelope.id, { args: keyed('evt-1') })
      expect(await driver.apply(alice.bundle([envelope, first, alice.append(envelope.id)]))).toEqual([0, verdict, 0])
      driver.now += minuteMs
      await driver.apply(alice.bundle([alice.add('total', amount(cluster, 7n)), alice.put('b', envelope.id)]))
      await driver.mark()
      const again = alice.put('a', envelope.id, { args: keyed('evt-1') })
      await driver.apply(
        alice.bundle([again, alice.put('b', opaque('none', 32), { args: opaque('no arguments', 32) })]),
      )
      await driver.mark()
      expect(driver.closed.map(({ size, rootHash }) => [size, toHex(rootHash)])).toEqual(goldenRootsOf[rules])
    },
  )

  test('a log under rules 4, with conditions, a deletion and an erased subject, gives the same roots as in earlier versions', async () => {
    const { cluster, driver } = await started(4)
    const grants = [{ namespaces: '*', operations: ['envelope', 'put', 'delete', 'erase'] }]
    await driver.apply(keyEvent(cluster.event({ type: 'setGrants', client: idOf('alice'), grants })))
    const alice = new Writer(cluster)
    await driver.apply(alice.open())
    const [envelope, ofAda] = [alice.envelope(), alice.envelope({ subject: 'ada' })]
    await driver.apply(alice.bundle([envelope, ofAda, alice.put('a', ofAda.id), alice.put('b', ofAda.id)]))
    const { subject } = decode(keyEnvelope, ofAda.head.args!)
    const erase = { namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing, keyEpoch: 1 }
    await driver.apply(alice.bundle([alice.command({ ...erase, args: encode(commandArguments, { subject }) }, {})]))
    const onlyIf = (condition: Condition) => ({ args: encode(commandArguments, { condition }) })
    const decided = await driver.apply(
      alice.bundle([
        alice.put('a', envelope.id, onlyIf({})),
        alice.put('b', envelope.id, onlyIf({ unwrittenUntil: driver.now + minuteMs })),
        alice.put('c', envelope.id, onlyIf({ unwrittenUntil: driver.now + minuteMs })),
        alice.put('a', envelope.id, { op: 'delete', args: keyed('evt-1') }),
        alice.put('d', envelope.id, { args: keyed('evt-1') }),
      ]),
    )
    await driver.mark()
    expect({ decided, last: toHex(driver.closed.at(-1)!.rootHash) }).toMatchInlineSnapshot(`
      {
        "decided": [
          0,
          16,
          0,
          0,
          15,
        ],
        "last": "4e8679505ab2d57e73eca5574bb674ec1c755277aac13d2f326469ead655a8e6",
      }
    `)
  })

  test('are raised by operators, never lowered, and appear in every batch record and after a restart', async () => {
    const { cluster, driver, codeOf } = await started()
    expect(await codeOf(raise(1))).toBe('ERR_REGISTRY_RULES')
    await driver.apply(keyEvent(cluster.event(raise(2))))
    expect(await codeOf(raise(1))).toBe('ERR_REGISTRY_RULES')
    expect(await codeOf(raise(2))).toBe('ERR_REGISTRY_RULES')
    await driver.mark()
    expect(driver.batchRecord.rulesVersion).toBe(2)
    await driver.reopen()
    expect(driver.ledger.registry.rulesVersion).toBe(2)
  })

  test('allow application machines from rules 2 on, named by version and code', async () => {
    const { cluster, driver, codeOf } = await started()
    expect(await codeOf(bids())).toBe('ERR_REGISTRY_NAMESPACE')
    await driver.apply(keyEvent(cluster.event(raise(2))))
    expect(await codeOf({ ...bids(), machine: 'kv' } as KeyOperation)).toBe('ERR_REGISTRY_NAMESPACE')
    await driver.apply(keyEvent(cluster.event(bids())))
    const grants = [{ namespaces: '*', operations: ['bid', 'envelope'] }]
    await driver.apply(keyEvent(cluster.event({ type: 'setGrants', client: idOf('alice'), grants })))
    const alice = new Writer(cluster)
    await driver.apply(alice.open())
    const envelope = alice.envelope()
    const bid = alice.append(envelope.id, { namespace: 'bids', op: 'bid' })
    const other = alice.append(envelope.id, { namespace: 'bids', op: 'envelope' })
    expect(await driver.apply(alice.bundle([envelope, bid, other]))).toEqual([0, 0, verdicts.command])
    await driver.mark()
    // Without the machine, or with other code under its name, the state is not opened.
    for (const machines of [[], [{ ...auctions, version: 3 }], [{ ...auctions, code: sha256(new Uint8Array(1)) }]]) {
      await expect(Ledger.open(driver.state, { ...ledgerOptions, machines })).rejects.toMatchObject({
        code: 'ERR_MACHINE_UNKNOWN',
      })
    }
    expect((await Ledger.open(driver.state, withAuctions))!.treeSize).toBe(driver.ledger.treeSize)
  })

  test('that this software does not know stop a replica before their event, and a leader refuses that event', async () => {
    const { cluster, driver } = await started(2)
    const unknown: [KeyOperation, string][] = [
      [raise(99), 'ERR_RULES_UNKNOWN'],
      [
        raise(2, [{ id: 'sealed-vote', r1cs: opaque('r', 32), verificationKey: opaque('vk', 288) }]),
        'ERR_RULES_UNKNOWN',
      ],
      [bids({ ...auctions, version: 9 }), 'ERR_MACHINE_UNKNOWN'],
    ]
    for (const [operation, code] of unknown) {
      const event = keyEvent(cluster.event(operation, { keep: false }))
      const { appliedIndex } = driver.ledger
      expect(driver.ledger.plan(event)).toMatchObject({ outcome: 'refused', error: { code } })
      expect(() => driver.ledger.plan(event, { logIndex: appliedIndex + 1, logTime: driver.now })).toThrow(
        expect.objectContaining({ code }),
      )
      expect(driver.ledger.appliedIndex).toBe(appliedIndex)
    }
  })

  test('accept additional circuits under the same version, each once', async () => {
    const { cluster, driver, codeOf } = await started()
    const circuit = { id: 'sealed-amount-16', r1cs: opaque('r', 32), verificationKey: opaque('vk 16', 288) }
    await driver.apply(keyEvent(cluster.event(raise(1, [circuit]))))
    expect(driver.ledger.registry.circuit('sealed-amount-16')).toEqual(circuit)
    expect(await codeOf(raise(2, [circuit]))).toBe('ERR_REGISTRY_RULES')
    expect(driver.ledger.registry.rulesVersion).toBe(1)
  })
})

/** Roots by version of the rules. The first software that knew the version made them. */
const goldenRootsOf: Readonly<Record<number, [number, string][]>> = {
  2: [
    [2, '9e7de59e5825bf584dc7c4640aca1c0e606f1012a328b607959dd2fd6982520e'],
    [16, 'baf090de62ec0475a4f12593b772e43479b229ad26a180986fd2b75f4535fd28'],
    [20, '63ee165adcb5e07017512a8ddd02955e9ceb67301d1567e425cec4489abe0aa6'],
    [22, 'e9f360e14738c7fe937585f4cf359c810379a2cf76b1b53a19bf7d25d2d7abcd'],
  ],
  3: [
    [2, '986570fd1b4a993c9a705795fff587caef7cf0db6da8eb23a855567675e0027b'],
    [16, '370f8e52539c1936e62e4ca7b5a41b1228595e7b5179cc93601b09187e2a326e'],
    [20, 'd2cfd59139f9e5ff1e4bff788c6eec84d34f9f19c75a1b32d7cc376382c4653a'],
    [22, 'ef69687ab44562ef2687f490f10f26f5a41f35a2c72a3fc2da8dac2990468ff8'],
  ],
  4: [
    [2, '6f336684e9f042b9bb0d9b98a20fb65ce852b77f8b798805a29c351c0d05eb32'],
    [16, 'c6f2ab950dfbaa722db8909e1ea328450170f2d52e80dbe013ad6463c6555569'],
    [20, '0fc10fa0debfb84d06127b936ea490326c853cbb930755d14fe418c7f78196db'],
    [22, 'b63ff15bd72d1d4a402c69bb81f1c7127e54a2b356a8efe48ee0b4f5027c8205'],
  ],
}

/** Made by the first software with rules 2, for a log under rules 1. */
const goldenRoots: [number, string][] = [
  [2, '9930fd3472734428b2ca8454b35470ba1f77a4eaedccea4a5e3defa3209910ff'],
  [16, '20188d9ce91e575342228998a26bf5c8b3b716edcd51979bdb33b237fbe6e629'],
  [21, '2486fe883b74056a1deebe654c92fee45066a4068e97e47b7b4045c81101e5a8'],
  [23, '83a3c37faa9c999b373a7d2e609703aae72d8fd8c1e56e063eccb7f13643b1a2'],
]
