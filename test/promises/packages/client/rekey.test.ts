import type { ProvenCell } from '@cipherlog/api'
import { beforeEach, describe, expect, test } from 'vitest'
import { concatBytes, decode, encode, systemRandom } from '@cipherlog/core'
import { generateElgamalKey } from '@cipherlog/crypto/seal'
import { cellProof, entryKinds, suites } from '@cipherlog/format'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { testGenesis, TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { circuits, prover } from '../../../../packages/client/src/fixtures/test-prover.fixture.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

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
  operator = new Operator(await testLog.connect({ keyring }), {
    signers: [testLog.genesis.operator],
    onWarning: () => undefined,
  })
  await operator.addClient({ grants: [everything], keyring })
  const suite = suites.elgamalBjj
  // Without shares on the log, a keyring opens only the versions whose secrets it has.
  keyset = (await operator.createKeyset({ suite, readers: [keyring], recoverable: false })).keyset
  for (const name of ['revenue', 'costs']) {
    await operator.createNamespace({ name, machine: 'counter', suite, keyset, circuit })
  }
  log = await testLog.connect({ keyring, prover })
})

const rotate = () => operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })

describe('rekey()', () => {
  test('moves all sums of a keyset to the key in use, and a reader with that key alone reads them', async () => {
    const amounts = { north: 40n, south: -7n, '': 3n }
    for (const [cell, amount] of Object.entries(amounts)) await log.counter('revenue').add(amount, { cell })
    await log.counter('costs').add(9n, { cell: 'north' })
    await rotate()
    await log.counter('revenue').add(2n, { cell: 'north' })
    await rotate()
    const places = async (keyEpoch: number) =>
      (await log.sumsUnder(keyset, keyEpoch)).map(({ namespace, cell }) => `${namespace} ${cell}`).sort()
    expect(await places(1)).toEqual(['costs north', 'revenue ', 'revenue north', 'revenue south'])
    expect(await places(2)).toEqual(['revenue north'])
    const seen: unknown[] = []
    const result = await log.rekey(keyset, { onProgress: (progress) => seen.push(progress) })
    expect(result).toEqual({ keyEpoch: 3, moved: 5, left: [] })
    expect(seen.at(-1)).toEqual({ moved: 5, total: 5 })
    expect(await log.rekey(keyset)).toEqual({ keyEpoch: 3, moved: 0, left: [] })
    expect([await places(1), await places(2)]).toEqual([[], []])

    const others = keyring.entries.filter((entry) => entry.type !== 'keyVersion' || entry.keyEpoch === 3)
    const reader = await testLog.connect({ keyring: new Keyring(others) })
    const { entries } = await reader.counter('revenue').page({ values: true })
    const sums = entries.map(({ name, value, count }) => [name, value, count])
    expect(sums.sort()).toEqual([['', 3n, 1], ['north', 42n, 2], ['south', -7n, 1]]) // prettier-ignore
    expect(await reader.counter('costs').read({ cell: 'north' })).toMatchObject({ value: 9n, count: 1 })
  })

  test('moves the remaining sums on the next call after it was stopped', async () => {
    for (let i = 0; i < 6; i++) await log.counter(i % 2 ? 'revenue' : 'costs').add(1n, { cell: `${i}` })
    await rotate()
    const stop = new AbortController()
    const stopped = log.rekey(keyset, { signal: stop.signal, onProgress: () => stop.abort() })
    await expect(stopped).rejects.toMatchObject({ code: 'ERR_ABORTED' })
    expect(await log.rekey(keyset)).toMatchObject({ moved: 3, left: [] })
  })

  test('reports the sums that others add to under the old key during the rekey', async () => {
    const counter = log.counter('revenue')
    for (const cell of ['busy', 'quiet']) await counter.add(1n, { cell })
    // Sealed before the rotation, and sent while sums move.
    const late = await Promise.all([1, 2, 3].map(() => counter.sealAdd(10n, { cell: 'busy' })))
    await operator.rotateKey({ keyset, readers: [keyring], graceMs: 60_000 })
    const mover = await testLog.connect({ keyring })
    testLog.intercept = async ({ method, args }, next) => {
      if (method !== 'propose' || (args[0] as { kind: number }).kind !== entryKinds.commandBundle) return next()
      const command = late.pop()!
      testLog.intercept = (_call, go) => go()
      await log.lowLevel.proposeBundle(await log.lowLevel.sealBundle([command]))
      testLog.intercept = again
      return next()
    }
    const again = testLog.intercept
    const { moved, left } = await mover.rekey(keyset)
    testLog.intercept = (_call, go) => go()
    expect({ moved, left }).toEqual({ moved: 1, left: [{ namespace: 'revenue', cell: 'busy', keyEpoch: 1 }] })
    expect(late).toEqual([])
    expect(await counter.read({ cell: 'busy' })).toMatchObject({ value: 31n, count: 4 })
    expect(await mover.rekey(keyset)).toMatchObject({ moved: 1, left: [] })
    expect(await counter.read({ cell: 'busy' })).toMatchObject({ value: 31n, count: 4 })
  })

  test('refuses to rekey a forged sum, which would let a replica decrypt amounts', async () => {
    await log.counter('revenue').add(5n)
    await rotate()
    const victim = generateElgamalKey(systemRandom).publicKey
    testLog.calls.length = 0
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method !== 'cell') return answer
      const proven = answer as ProvenCell
      const { cell, ...path } = decode(cellProof, proven.cellProof)
      const slices = cell.slices.map((slice) => ({ ...slice, sum: concatBytes(victim, slice.sum.subarray(64)) }))
      return { ...proven, cellProof: encode(cellProof, { ...path, cell: { ...cell, slices } }) }
    }
    await expect(log.rekey(keyset)).rejects.toMatchObject({ code: 'ERR_VERIFY_CELL' })
    expect(testLog.proposals(3)).toEqual([])
    testLog.intercept = (_call, go) => go()
  })

  test('needs both secrets, and a grant', async () => {
    await log.counter('revenue').add(5n)
    await rotate()
    const newer = keyring.entries.filter((entry) => entry.type !== 'keyVersion' || entry.keyEpoch === 2)
    const half = await testLog.connect({ keyring: new Keyring(newer) })
    await expect(half.rekey(keyset)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    const guest = new Keyring(keyring.entries.filter(({ type }) => type !== 'client'))
    await operator.addClient({ grants: [{ namespaces: '*', operations: ['add', 'read'] }], keyring: guest })
    const writer = await testLog.connect({ keyring: guest })
    await expect(writer.rekey(keyset)).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
  })
})
