import { beforeEach, expect, test } from 'vitest'
import { decode, encode, systemRandom } from '@cipherlog/core'
import { bfvSuites, sealHeaderBytes } from '@cipherlog/crypto/evaluate/bfv'
import { loadBfvClient } from '@cipherlog/crypto/seal'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { suites } from '@cipherlog/format'
import { keySwitchClaim, keySwitches } from '@cipherlog/format/rekey'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { startHead, withBodies } from '../../../../packages/client/src/keys/seal-command.ts'
import { testGenesis, TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

const suite = suites.bfv4096
let testLog: TestLog
let operator: Operator
let [ada, ben]: Keyring[] = []
let log: Cipherlog
let second: Cipherlog
let keyset: Uint8Array

beforeEach(async () => {
  testLog = await TestLog.create(await testGenesis({ replicas: 1 }))
  const { cluster } = testLog.trustPolicy
  ada = new Keyring()
  ben = new Keyring()
  ben.add(ada.addNameKey(cluster, systemRandom))
  operator = new Operator(await testLog.connect({ keyring: ada }), { signers: [testLog.genesis.operator] })
  for (const keyring of [ada, ben]) await operator.addClient({ grants: [everything], keyring })
  keyset = (await operator.createKeyset({ suite, readers: [ada, ben] })).keyset
  const vector = { length: 3, maxAbs: 100, maxCount: 3 }
  await operator.createNamespace({ name: 'latency', machine: 'vector', suite, keyset, vector })
  log = await testLog.connect({ keyring: ada })
  second = await testLog.connect({ keyring: ben })
})

const rotate = () => operator.rotateKey({ keyset, readers: [ada!], graceMs: 0 })
const read = async (cell: string, by = log) => (await by.vector('latency').read({ cell }))?.values

test('two readers move sums of vectors to the key in use', async () => {
  const latency = log.vector('latency')
  await latency.add([1, -2, 3], { cell: 'eu' })
  await latency.add([10, 0, 0], { cell: 'us' })
  await rotate()
  await latency.add([5], { cell: 'eu' })
  await expect(log.rekey(keyset)).rejects.toMatchObject({ code: 'ERR_POLICY_REKEY' })
  const made = await log.makeKeySwitches(keyset)
  await expect(log.rekey(keyset, { keySwitches: made })).rejects.toThrow(/has made the key-switching keys itself/)
  expect(await second.rekey(keyset, { keySwitches: made })).toEqual({ keyEpoch: 2, moved: 2, left: [] })
  expect(await log.sumsUnder(keyset, 1)).toEqual([])
  const newer = new Keyring(
    ben!.entries.filter((entry) => (entry.type === 'keyVersion' ? entry.keyEpoch === 2 : entry.type !== 'reader')),
  )
  const reader = await testLog.connect({ keyring: newer })
  expect([await read('eu', reader), await read('us', reader)]).toEqual([[6, -2, 3], [10, 0, 0]]) // prettier-ignore
  const { entries } = await reader.vector('latency').page()
  expect(entries.map(({ name }) => name).sort()).toEqual(['eu', 'us'])
})

test('a sum is not moved if it would exceed its limit of contributions', async () => {
  for (const values of [[1], [2]]) await log.vector('latency').add(values, { cell: 'full' })
  await rotate()
  for (const values of [[3], [4]]) await log.vector('latency').add(values, { cell: 'full' })
  const keySwitchesOfAda = await log.makeKeySwitches(keyset)
  const { moved, left } = await second.rekey(keyset, { keySwitches: keySwitchesOfAda })
  expect({ moved, left }).toEqual({ moved: 0, left: [{ namespace: 'latency', cell: 'full', keyEpoch: 1 }] })
  expect(await read('full')).toEqual([10, 0, 0])
})

test('the second reader refuses a switch to another key, and the log refuses a move that only one reader signed', async () => {
  await log.vector('latency').add([1, 2, 3], { cell: 'eu' })
  await rotate()
  const { cluster } = testLog.trustPolicy
  const file = decode(keySwitches, await log.makeKeySwitches(keyset), 10_000_000)
  const [honest] = file.switches
  const client = await loadBfvClient(suite)
  const to = ada!.keyVersion(cluster, keyset, 2)!
  const keySwitch = client.makeKeySwitch({ from: client.generateKey().secretKey, to })
  const { signingKey } = ada!.of('reader', cluster)[0]!
  const claim = encode(keySwitchClaim, [cluster, keyset, 1, 2, sha256(keySwitch)])
  const maker: [number, Uint8Array] = [honest!.maker[0], signLabelled(signingKey, labels.statement, claim)]
  const forged = encode(keySwitches, { ...file, switches: [{ from: 1, keySwitch, maker }] })
  testLog.calls.length = 0
  await expect(second.rekey(keyset, { keySwitches: forged })).rejects.toMatchObject({ code: 'ERR_REKEY_DIFFERS' })
  expect(testLog.proposals(3)).toEqual([])

  // Ada says that Ben has made the key, and compares by herself.
  const alone = encode(keySwitches, { ...file, switches: [{ ...honest!, maker: [1 - maker[0], honest!.maker[1]] }] })
  await expect(log.rekey(keyset, { keySwitches: alone })).rejects.toMatchObject({ code: 'ERR_GATE' })
  expect(await read('eu')).toEqual([1, 2, 3])
})

test('crafted sums move with the honest ones, so that they neither stop a rekey nor reveal anything of the key', async () => {
  await log.vector('latency').add([7, 0, -7], { cell: 'honest' })
  const client = await loadBfvClient(suite)
  const { n, t, dataModuli } = bfvSuites[suite]
  const step = (dataModuli[0]! * dataModuli[1]!) / BigInt(t)
  const namespace = log.view.current.registry.namespace('latency')!
  // c1 = 3, and every coefficient of c0 lies between two plaintexts, near that edge, or has no noise at all.
  for (const c0 of [(3n * step) / 2n, step / 5n, step / 9n, 0n]) {
    const ciphertext = client
      .encrypt({ publicKey: client.generateKey().publicKey, values: [] })
      .fill(0, sealHeaderBytes)
    const view = new DataView(ciphertext.buffer, sealHeaderBytes)
    for (const [m, modulus] of dataModuli.entries()) {
      for (let i = 0; i < n; i++) view.setBigUint64(8 * (m * n + i), c0 % modulus, true)
      view.setBigUint64(8 * n * (2 + m), 3n, true)
    }
    const key = Uint8Array.of(1, ...systemRandom.bytes(32))
    const head = startHead({ namespace, op: 'add', keyEpoch: 1, random: systemRandom, key })
    await log.lowLevel.proposeBundle(await log.lowLevel.sealBundle([withBodies(head, { ciphertext })]))
  }
  await rotate()
  const made = await log.makeKeySwitches(keyset)
  expect(await second.rekey(keyset, { keySwitches: made })).toEqual({ keyEpoch: 2, moved: 5, left: [] })
  expect(await read('honest')).toEqual([7, 0, -7])
})

test('a rekey of bfv-8192 is refused with its reason', async () => {
  const { keyset: wide } = await operator.createKeyset({ suite: suites.bfv8192, readers: [ada!] })
  for (const call of [() => log.rekey(wide), () => log.makeKeySwitches(wide)]) {
    await expect(call()).rejects.toThrow('takes two readers, and this suite allows only one')
  }
})
