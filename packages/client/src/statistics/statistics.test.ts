import { beforeEach, expect, test } from 'vitest'
import { systemRandom } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import type { Cipherlog } from '../cipherlog.ts'
import { testGenesis, TestLog } from '../fixtures/test-log.fixture.ts'
import { everything } from '../fixtures/test-world.fixture.ts'
import { Keyring } from '../keys/keyring.ts'
import { Operator } from '../operator/operator.ts'
import { statisticsNamespace } from './layout.ts'

const declaration = {
  measures: { delay: { min: -120, max: 1440, buckets: [0, 15] }, distance: { min: 0, max: 5000, decimals: 1 } },
  groups: { origin: ['LAX', 'PHX', '*', null] },
  related: ['delay', 'distance'],
} as const

const suite = suites.bfv4096
let testLog: TestLog
let operator: Operator
let ada: Keyring
let log: Cipherlog
let keyset: Uint8Array

beforeEach(async () => {
  testLog = await TestLog.create(await testGenesis({ replicas: 3 }))
  ada = new Keyring()
  ada.addNameKey(testLog.trustPolicy.cluster, systemRandom)
  operator = new Operator(await testLog.connect({ keyring: ada }), { signers: [testLog.genesis.operator] })
  await operator.addClient({ grants: [everything], keyring: ada })
  keyset = (await operator.createKeyset({ suite, readers: [ada] })).keyset
  const { vector, ...stored } = statisticsNamespace('flights', declaration)
  await operator.createNamespace({ ...stored, suite, keyset, vector: { ...vector!, maxCount: 2 } })
  log = await testLog.connect({ keyring: ada })
})

test('rows of several calls, cells and key versions add up, although a part holds two contributions', async () => {
  const flights = log.statistics('flights', declaration)
  for (let i = 0; i < 5; i++) await flights.add([{ delay: i, distance: 2 * i + 0.5, origin: 'LAX' }], { cell: 'jan' })
  await operator.rotateKey({ keyset, readers: [ada], graceMs: 0 })
  await flights.add([{ delay: -120, distance: null, origin: 'SFO' }], { cell: 'feb' })
  const all = await flights.read()
  expect(all).toMatchObject({ rows: 6, contributions: 6, emptyCells: [] })
  expect(all.of('delay')).toMatchObject({ count: 6, sum: '-110' })
  expect(all.by('origin').get('LAX')!.of('distance')).toMatchObject({ sum: '22.5', mean: 4.5, variance: 10 })
  expect(all.regression('distance', ['delay'])).toEqual({ count: 5, intercept: 0.5, slopes: [2] })
  expect(await flights.read({ cells: ['feb', 'mar'] })).toMatchObject({ rows: 1, emptyCells: ['mar'] })
  expect(await flights.cells()).toEqual(['feb', 'jan'])
})
