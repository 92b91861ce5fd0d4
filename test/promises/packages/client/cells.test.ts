import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import type { ProvenCell } from '@cipherlog/api'
import { decode, encode, systemRandom, utf8 } from '@cipherlog/core'
import { loadBfvClient } from '@cipherlog/crypto/seal'
import { sha256 } from '@cipherlog/crypto/hash'
import { batchRecord, cellProof, suites } from '@cipherlog/format'
import { verifyCellProof } from '../../../../packages/client/src/sums/cell-proof.ts'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { flipped } from '../../../../packages/client/src/fixtures/test-bytes.fixture.ts'
import { testGenesis, TestLog, type Intercept } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { circuits, prover, trapdoor } from '../../../../packages/client/src/fixtures/test-prover.fixture.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { startHead, withBodies } from '../../../../packages/client/src/keys/seal-command.ts'

const limits = { length: 4, maxAbs: 100, maxCount: 100 }

let testLog: TestLog
let operator: Operator
let log: Cipherlog
let amounts: Uint8Array
let vectors: Uint8Array
const keyring = new Keyring()
const secondReader = new Keyring()
const pass: Intercept = (_call, next) => next()

beforeAll(async () => {
  testLog = await TestLog.create(await testGenesis({ replicas: 1, circuits }))
  const { cluster } = testLog.trustPolicy
  secondReader.add(keyring.addNameKey(cluster, systemRandom))
  operator = new Operator(await testLog.connect({ keyring }), { signers: [testLog.genesis.operator] })
  await operator.addClient({ grants: [everything], keyring })
  const readers = [keyring, secondReader]
  amounts = (await operator.createKeyset({ suite: suites.elgamalBjj, readers })).keyset
  vectors = (await operator.createKeyset({ suite: suites.bfv2048, readers: [keyring] })).keyset
  for (const [name, keyset] of [
    ['revenue', amounts],
    ['costs', amounts],
  ] as const) {
    const suite = suites.elgamalBjj
    await operator.createNamespace({ name, machine: 'counter', suite, keyset, circuit: 'sealed-amount-32' })
  }
  const suite = suites.bfv2048
  await operator.createNamespace({ name: 'latency', machine: 'vector', suite, keyset: vectors, vector: limits })
  log = await testLog.connect({ keyring, prover, readMsMax: 500 })
})
afterEach(() => {
  testLog.intercept = pass
})

/** The replica's proof of a cell, as it travels. */
async function provenCell(namespace: string, cell = ''): Promise<{ proof: ProvenCell; key: Uint8Array }> {
  let seen: ProvenCell | undefined
  testLog.intercept = async ({ method }, next) => {
    const answer = await next()
    if (method === 'cell') seen = answer as ProvenCell
    return answer
  }
  await (namespace === 'latency' ? log.vector(namespace) : log.counter(namespace)).read({ cell })
  testLog.intercept = pass
  return { proof: seen!, key: decode(cellProof, seen!.cellProof).cell.key }
}

describe('counters', () => {
  test('amounts are summed on the log, and only readers can decrypt the sum', async () => {
    const stages: string[] = []
    await log.counter('revenue').add(1999n, { cell: 'a', onProgress: (stage) => stages.push(stage) })
    await log.counter('revenue').add(2n ** 32n - 1n, { cell: 'a' })
    expect(stages).toEqual(['proving'])
    const reading = await log.counter('revenue').read({ cell: 'a' })
    expect(reading).toMatchObject({ value: 2n ** 32n + 1998n, count: 2, treeSize: testLog.size })
    expect(reading!.position).toMatch(/#\d+$/)
    await log.counter('revenue').add(1n, { cell: 'a' })
    // The search starts at the last opened sum.
    expect(await log.counter('revenue').read({ cell: 'a' })).toMatchObject({ value: 2n ** 32n + 1999n, count: 3 })
  })

  test('a cell is the same in any Unicode form of its name, including what an earlier version added under the other form', async () => {
    const [typed, fromMacOs] = ['Zürich', 'Zürich'.normalize('NFD')]
    const asGiven = vi.spyOn(String.prototype, 'normalize').mockImplementation(function (this: string) {
      return String(this)
    })
    await log.counter('revenue').add(100n, { cell: fromMacOs })
    await log.vector('latency').add([1, 2], { cell: fromMacOs })
    asGiven.mockRestore()
    expect(await log.counter('revenue').read({ cell: fromMacOs })).toMatchObject({ value: 100n, count: 1 })
    for (const cell of [typed, fromMacOs]) {
      await log.counter('revenue').add(20n, { cell })
      await log.vector('latency').add([0, 5, -1], { cell })
    }
    expect(await log.counter('revenue').read({ cell: typed })).toMatchObject({ value: 40n, count: 2 })
    expect(await log.counter('revenue').read({ cell: fromMacOs })).toMatchObject({ value: 140n, count: 3 })
    expect(await log.vector('latency').read({ cell: fromMacOs })).toMatchObject({ values: [1, 12, -2, 0], count: 3 })
  })

  test('a cell without contributions does not exist', async () => {
    expect(await log.counter('revenue').read({ cell: 'never' })).toBeUndefined()
  })

  test.each([-(2n ** 31n) - 1n, 2n ** 32n])('the amount %s is refused before anything is encrypted', async (amount) => {
    testLog.calls.length = 0
    await expect(log.counter('revenue').add(amount)).rejects.toThrow(RangeError)
    expect(testLog.calls).toEqual([])
  })

  test('each slice is opened by the key of its epoch, and the slices are added', async () => {
    await log.counter('costs').add(40n, { cell: 'rotated' })
    await operator.rotateKey({ keyset: amounts, readers: [keyring], graceMs: 0 })
    await log.counter('costs').add(2n, { cell: 'rotated' })
    expect(await log.counter('costs').read({ cell: 'rotated' })).toMatchObject({ value: 42n, count: 2 })
    const { proof } = await provenCell('costs', 'rotated')
    expect(decode(cellProof, proof.cellProof).cell.slices.map(({ keyEpoch }) => keyEpoch)).toEqual([1, 2])
  })

  test('another reader opens sums with the shares in the key events, and a client without a share gets an error', async () => {
    await log.counter('revenue').add(7n, { cell: 'shared' })
    const second = await testLog.connect({ keyring: secondReader })
    expect(await second.counter('revenue').read({ cell: 'shared' })).toMatchObject({ value: 7n })
    const stranger = await testLog.connect({ keyring: new Keyring(keyring.of('nameKey', log.cluster)) })
    await expect(stranger.counter('revenue').read({ cell: 'shared' })).rejects.toMatchObject({
      code: 'ERR_KEY_MISSING',
    })
  })

  test('a forged proof is refused, and no sum changes', async () => {
    await log.counter('revenue').add(1n, { cell: 'forged' })
    const command = await log.counter('revenue').sealAdd(5n, { cell: 'forged' })
    const proof = trapdoor.prove(sha256(utf8('another statement')).fill(0, 0, 1), sha256(utf8('seed')))
    const bundle = await log.lowLevel.sealBundle([log.lowLevel.replaceBodies(command, { ...command.bodies, proof })])
    await expect(log.lowLevel.proposeBundle(bundle)).rejects.toMatchObject({ code: 'ERR_PROOF', name: 'RefusedError' })
    expect(await log.counter('revenue').read({ cell: 'forged' })).toMatchObject({ value: 1n, count: 1 })
  })
})

describe('vectors', () => {
  test('vectors add up slot by slot, negative values too', async () => {
    await log.vector('latency').add([1, 2, 3, -4], { cell: 'sums' })
    await log.vector('latency').add([10, -20], { cell: 'sums' })
    expect(await log.vector('latency').read({ cell: 'sums' })).toMatchObject({ values: [11, -18, 3, -4], count: 2 })
  })

  test('are listed by name, with their sums if asked', async () => {
    await log.vector('latency').add([3], { cell: 'listed, eu' })
    await log.vector('latency').add([4, 5], { cell: 'listed, us' })
    const { entries, next } = await log.vector('latency').page({ values: true, prefix: 'listed' })
    expect(next).toBeUndefined()
    expect(entries.map(({ name, values }) => [name, values]).sort()).toEqual([
      ['listed, eu', [3, 0, 0, 0]],
      ['listed, us', [4, 5, 0, 0]],
    ])
  })

  test.each([[[1, 2, 3, 4, 5]], [[101]], [[-101]], [[0.5]], [[Number.NaN]]])(
    '%j is refused before anything is sent',
    async (values) => {
      testLog.calls.length = 0
      await expect(log.vector('latency').add(values)).rejects.toThrow(RangeError)
      expect(testLog.proposals(3)).toEqual([])
    },
  )

  // Reported elsewhere: an array with holes passed a check of all its elements.
  // https://github.com/sinclairzx81/typebox/issues/1675 https://github.com/mcollina/msgpack5/issues/92
  test('a sparse array is refused as not a vector of integers, wherever its hole is', async () => {
    for (const [length, filled] of [
      [2, 1],
      [3, 0],
      [1, undefined],
    ] as const) {
      const values = new Array<number>(length)
      if (filled !== undefined) values[filled] = 7
      await expect(log.vector('latency').add(values)).rejects.toThrow('a vector must hold integers')
    }
  })

  test.each([
    ['a sum beyond count × maxAbs', [200]],
    ['a value behind length', [0, 0, 0, 0, 1]],
  ])('%s fails the cell with one fixed error', async (what, values) => {
    await log.vector('latency').add([1], { cell: what })
    // A writer that exceeds its bounds. The log cannot notice that.
    const { registry } = log.view.current
    const publicKey = registry.keyset(vectors)!.versions.get(1)!.version.publicKey!
    const key = decode(cellProof, (await provenCell('latency', what)).proof.cellProof).cell.key
    const namespace = registry.namespace('latency')!
    const head = startHead({ namespace, op: 'add', keyEpoch: 1, random: systemRandom, key })
    const ciphertext = (await loadBfvClient(suites.bfv2048)).encrypt({ publicKey, values })
    const bundle = await log.lowLevel.sealBundle([withBodies(head, { ciphertext })])
    expect((await log.lowLevel.proposeBundle(bundle)).verdictNames).toEqual(['applied'])
    const error = await log
      .vector('latency')
      .read({ cell: what })
      .catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code: 'ERR_CELL_FAILED', details: {} })
    expect((error as Error).cause).toBeUndefined()
  })
})

describe('what a replica says of a cell', () => {
  test('verifyCellProof() accepts the requested cell in the state that the batch record names', async () => {
    await log.counter('revenue').add(1n, { cell: 'proof' })
    await log.counter('revenue').add(1n, { cell: 'another' })
    const { proof, key } = await provenCell('revenue', 'proof')
    const { cell } = verifyCellProof(proof, { namespace: 'revenue', key })
    expect(cell.slices).toHaveLength(1)
    const other = (await provenCell('revenue', 'another')).key
    expect(() => verifyCellProof(proof, { namespace: 'revenue', key: other })).toThrow(/not the one that was requested/)
    expect(() => verifyCellProof(proof, { namespace: 'costs', key })).toThrow(/not the one that was requested/)
  })

  test.each(['number', 'count', 'bound', 'sum', 'chain', 'epoch', 'path', 'cellCount', 'stateRoot', 'no root'])(
    'verifyCellProof() rejects another %s',
    async (part) => {
      await log.counter('revenue').add(1n, { cell: 'proof' })
      await log.counter('revenue').add(1n, { cell: 'another' })
      const { proof, key } = await provenCell('revenue', 'proof')
      const { cell, cellCount, path } = decode(cellProof, proof.cellProof)
      const record = decode(batchRecord, proof.batchRecord)
      const [slice] = cell.slices
      const changed = {
        ...cell,
        number: cell.number + (part === 'number' ? 1 : 0),
        slices: [
          {
            ...slice!,
            count: slice!.count + (part === 'count' ? 1 : 0),
            bound: slice!.bound + (part === 'bound' ? 1 : 0),
            keyEpoch: slice!.keyEpoch + (part === 'epoch' ? 1 : 0),
            sum: part === 'sum' ? flipped(slice!.sum) : slice!.sum,
            chain: part === 'chain' ? flipped(slice!.chain) : slice!.chain,
          },
        ],
      }
      const { stateRoot: [algorithm, root] = [0, new Uint8Array()], ...rootless } = record
      const parts = {
        cellProof: encode(cellProof, {
          cell: changed,
          cellCount: cellCount * (part === 'cellCount' ? 4 : 1),
          path: part === 'path' ? path.slice(1) : path,
        }),
        batchRecord: encode(
          batchRecord,
          part === 'no root'
            ? rootless
            : { ...rootless, stateRoot: [algorithm, part === 'stateRoot' ? flipped(root) : root] },
        ),
      }
      expect(() => verifyCellProof(parts, { namespace: 'revenue', key })).toThrow(
        expect.objectContaining({ code: 'ERR_VERIFY_CELL' }),
      )
    },
  )

  test('a single contribution in place of the sum is not opened, because a crafted one would reveal the key', async () => {
    const values = [1, 2, 3, 4]
    await log.vector('latency').add(values, { cell: 'alone' })
    await log.vector('latency').add(values, { cell: 'alone' })
    const publicKey = log.view.current.registry.keyset(vectors)!.versions.get(1)!.version.publicKey!
    const sum = (await loadBfvClient(suites.bfv2048)).encrypt({ publicKey, values })
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method !== 'cell') return answer
      const proven = answer as ProvenCell
      const { cell, ...path } = decode(cellProof, proven.cellProof)
      const slices = cell.slices.map((slice) => ({ ...slice, sum }))
      return { ...proven, cellProof: encode(cellProof, { ...path, cell: { ...cell, slices } }) }
    }
    await expect(log.vector('latency').read({ cell: 'alone' })).rejects.toMatchObject({ code: 'ERR_VERIFY_CELL' })
  })

  test('a state older than one that this client has written or read is not opened', async () => {
    await log.counter('revenue').add(1n, { cell: 'stale' })
    const { proof } = await provenCell('revenue', 'stale')
    await log.counter('revenue').add(1n, { cell: 'stale' })
    testLog.intercept = (call, next) => (call.method === 'cell' ? Promise.resolve(proof) : next())
    await expect(log.counter('revenue').read({ cell: 'stale' })).rejects.toMatchObject({ code: 'ERR_REPLICA_BEHIND' })
    testLog.intercept = (call, next) => (call.method === 'cell' ? Promise.resolve(undefined) : next())
    await expect(log.counter('revenue').read({ cell: 'stale' })).rejects.toMatchObject({ code: 'ERR_REPLICA_BEHIND' })
  })

  test('a batch record that is not in the log is rejected', async () => {
    await log.counter('revenue').add(1n, { cell: 'unlogged' })
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method !== 'cell') return answer
      const proven = answer as ProvenCell
      const record = decode(batchRecord, proven.batchRecord)
      return { ...proven, batchRecord: encode(batchRecord, { ...record, logTime: record.logTime + 1 }) }
    }
    await expect(log.counter('revenue').read({ cell: 'unlogged' })).rejects.toMatchObject({
      code: 'ERR_VERIFY_INCLUSION',
    })
  })
})

describe('amounts that may be negative', () => {
  // Reported elsewhere: credits, which are negative, were left out of a bill.
  // https://github.com/Teevity/ice/issues/138
  test('refunds lower the sum, also below 0, and a new process opens it', async () => {
    const counter = log.counter('costs')
    const cell = 'refunds'
    for (const amount of [1999n, -500n, -4_000_000n, 7n]) await counter.add(amount, { cell })
    await counter.add(3n, { cell, hideSign: true })
    expect(await counter.read({ cell })).toMatchObject({ value: -3_998_491n, count: 5 })
    const again = await testLog.connect({ keyring })
    expect(await again.counter('costs').read({ cell })).toMatchObject({ value: -3_998_491n, count: 5 })
    await again.close()
  })

  test('an amount whose sign is hidden has half the range', async () => {
    await expect(log.counter('costs').add(2n ** 31n, { hideSign: true })).rejects.toThrow('-2^31 to 2^31 - 1')
  })

  test('total() sums each cell once, and skips cells that do not exist', async () => {
    const counter = log.counter('costs')
    await Promise.all([
      counter.add(10n, { cell: 'north' }),
      counter.add(-3n, { cell: 'south' }),
      counter.add(5n, { cell: 'north' }),
    ])
    expect(await counter.total(['north', 'south', 'north', 'west'])).toMatchObject({ value: 12n, count: 3 })
    expect(await counter.total(['west'])).toBeUndefined()
  })
})

test('statistics() returns the average and variance of the samples from addSample()', async () => {
  const vector = log.vector('latency')
  const cell = 'samples'
  const samples = [
    [2, -4],
    [4, 0],
    [9, 1],
  ]
  for (const sample of samples) await vector.addSample(sample, { cell })
  const statistics = (await vector.statistics({ cell }))!
  expect(statistics).toMatchObject({ count: 3, means: [5, -1] })
  expect(statistics.variances[0]).toBeCloseTo(26 / 3)
  expect(statistics.variances[1]).toBeCloseTo(14 / 3)
  expect(await vector.statistics({ cell: 'none' })).toBeUndefined()
})
