import { toHex, type Warning } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { eventually } from '@cipherlog/testkit/eventually'
import { expect, test, vi } from 'vitest'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { everything, testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { keyAges, keyUses } from '../../../../packages/client/src/trust/key-ages.ts'

async function scene(maxCount: number, name = 'latency') {
  const { operator, keyring, testLog, connect } = await testWorld(await testGenesis({ replicas: 1 }))
  const [suite, other] = [suites.bfv4096, new Keyring(keyring.of('nameKey', testLog.trustPolicy.cluster))]
  await operator.addClient({ grants: [everything], keyring: other })
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring, other] })
  const limits = { length: 4, maxAbs: 100, maxCount }
  await operator.createNamespace({ name, machine: 'vector', suite, keyset, vector: limits })
  const warnings: Warning[] = []
  const log = await connect({ onWarning: (warning) => warnings.push(warning) })
  const second = await testLog.connect({ keyring: other, onWarning: (warning) => warnings.push(warning) })
  return {
    log,
    warnings,
    connect,
    vector: log.vector(name),
    rotate: () => operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 }),
    rotateDue: () => operator.rotateDueKeys({ readers: [keyring], graceMs: 0 }),
    rekey: async (keepRoom?: boolean) =>
      second.rekey(keyset, { keySwitches: await log.makeKeySwitches(keyset), keepRoom }),
  }
}

test('a slice with 90% of maxCount makes a key without rules due, and a rekey leaves the cell its room or warns', async () => {
  const { log, connect, vector, rotateDue, rekey, warnings } = await scene(10)
  for (let i = 0; i < 8; i++) await vector.add([1])
  await vector.add([1], { cell: 'small' })
  expect(await keyAges(log)).toEqual([])
  await vector.add([1])
  const onKeyDue = vi.fn()
  await connect({ onKeyDue })
  await eventually(() => expect(onKeyDue.mock.calls).toMatchObject([[{ isDue: true, hasFullSlice: true }]]))
  expect((await rotateDue()).rotated).toMatchObject([{ keyEpoch: 2 }])
  expect(await rekey(true)).toMatchObject({ moved: 1, left: [{ cell: '', keyEpoch: 1, isFull: true }] })
  expect(await keyAges(log)).toEqual([])
  await vector.add([1])
  expect(warnings).toEqual([])
  expect(await rekey()).toMatchObject({ moved: 1, left: [] })
  expect(warnings).toMatchObject([{ code: 'slice-filled' }])
  expect(await keyAges(log)).toMatchObject([{ isDue: true, slicesLeft: 15 }])
  expect(await vector.read()).toMatchObject({ values: [10, 0, 0, 0] })
})

test('rotations and writers warn of the last slices of a cell, and only a person rotates into the last one', async () => {
  const { warnings, vector, rotate, rotateDue } = await scene(1)
  const ofSlices = (result: { warnings: readonly Warning[] }) =>
    result.warnings.filter(({ message }) => message.startsWith('A cell of latency')).map(({ message }) => message)
  const said: string[] = []
  for (let slice = 1; slice <= 14; slice++) {
    await vector.add([1])
    said.push(...ofSlices(await rotateDue()))
  }
  expect(said).toEqual([expect.stringContaining('has 2 left'), expect.stringContaining('has 1 left')])
  await vector.add([1])
  const withheld = await rotateDue()
  expect(withheld).toMatchObject({ rotated: [], left: [{ keyEpoch: 15 }], warnings: [{ code: 'rotation-withheld' }] })
  await eventually(() => expect(warnings.at(-1)?.message).toContain('has 1 slice left'))
  expect(ofSlices(await rotate())).toEqual([expect.stringContaining('takes its last slice')])
  await vector.add([1])
  expect(ofSlices(await rotate())).toEqual([expect.stringContaining('has no slice left')])
  await expect(vector.add([1])).rejects.toThrow(/used all its 16 slices/)
  await vector.add([1], { cell: 'next' })
  expect((await rotateDue()).rotated, 'a cell that is no longer used').toMatchObject([{ keyEpoch: 18 }])
})

test('a full part of statistics makes no key due, and a rekey moves it', async () => {
  const namespace = `flights/stats-${'0'.repeat(32)}`
  const { log, rotate, rekey } = await scene(1, namespace)
  await Object.assign(log.vector('other'), { namespace }).add([1])
  expect(await keyAges(log)).toEqual([])
  await rotate()
  expect(await rekey(true)).toMatchObject({ moved: 1, left: [] })
})

test('addSample() refuses a short sample and a hole, and adds nothing of them', async () => {
  const { vector } = await scene(10)
  await vector.addSample([4, 6])
  for (const sample of [[4], []]) await expect(vector.addSample(sample)).rejects.toThrow('needs all 2 measurements')
  await expect(vector.addSample(Object.assign([], { 1: 6 }))).rejects.toThrow(RangeError)
  expect(await vector.statistics()).toMatchObject({ count: 1, means: [4, 6] })
})

test.for([
  { reported: [undefined, 1], keyEpoch: 15, slicesLeft: 1 },
  { reported: [9, 1], keyEpoch: 15, slicesLeft: 1 },
  { reported: [0, 14], keyEpoch: 2, slicesLeft: 14 },
])(
  'one replica can neither hide the last slice nor invent it early: $reported',
  async ({ reported, keyEpoch, slicesLeft }) => {
    const { operator, keyring, connect } = await testWorld(await testGenesis({ replicas: 2 }))
    const { keyset } = await operator.createKeyset({ suite: suites.bfv4096, readers: [keyring] })
    const log = await connect()
    for (const [i, address] of log.replicas.addresses.entries()) {
      const connection = log.replicas.connection(address)
      const status = await connection.status()
      const use = { keyset: toHex(keyset), keyEpoch, entries: 0, bytes: 0, hasEnded: false, slicesLeft: reported[i] }
      vi.spyOn(connection, 'status').mockResolvedValue({ ...status, keyUses: [use] })
    }
    expect((await keyUses(log))(keyset, keyEpoch).slicesLeft).toBe(slicesLeft)
  },
)
