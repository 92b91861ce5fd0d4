/** The whole-system simulator over seeds that meet every kind of fault, on two processors. */
import type { SimulationResult } from '@cipherlog/testkit/simulation'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { manyLogsKinds, missingKinds } from '../../simulation/kinds.ts'
import { SimulationPool } from '../../simulation/pool.ts'

/** Together they meet every kind of fault. `npm run test:long` has thousands more. */
const seeds = [
  1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 15, 17, 19, 29, 32, 38, 64, 109, 878, 885, 890, 899, 903, 932, 949, 1065, 1072,
  1095, 93_009, 94_086, 94_138, 941_014, 960_024, 960_037,
]

describe('the whole system on virtual time', () => {
  const pool = new SimulationPool()
  let results: SimulationResult[]
  beforeAll(async () => {
    results = await Promise.all(seeds.map((seed) => pool.run(seed)))
  }, 600_000)
  afterAll(() => pool.close())

  it(`keeps its guarantees under ${seeds.length} seeds of faults`, () => {
    const failures = results.flatMap(({ seed, failure }) => (failure === undefined ? [] : [{ seed, ...failure }]))
    for (const { seed, message, trace } of failures) {
      console.log([...trace, `seed ${seed}: ${message}`, `replay: npm run test:sim -- --seed ${seed}`].join('\n'))
    }
    expect(failures.map(({ seed, message }) => `seed ${seed}: ${message}`)).toEqual([])
  })

  it('encounters every kind of fault', () => {
    const counts: Record<string, number> = {}
    for (const result of results) {
      for (const [what, times] of Object.entries(result.counts)) counts[what] = (counts[what] ?? 0) + times
    }
    expect(missingKinds(counts)).toEqual([])
    expect(missingKinds({ ...counts, 'power lost': 0 })).toEqual(['power lost'])
  })

  it('runs a seed the same way every time, whatever ran before it', async () => {
    // The first two seeds each ran first in their process.
    const again = await Promise.all(seeds.slice(0, 2).map((seed) => pool.run(seed)))
    expect(again.map(({ digest }) => digest)).toEqual(results.slice(0, 2).map(({ digest }) => digest))
    expect(new Set(results.map(({ digest }) => digest)).size).toBe(seeds.length)
  }, 120_000)
})

describe('clusters with a long history under wear', () => {
  // In the first two, the snapshots of the running replicas differ when the third returns. In the third, a full node
  // restarts with a damaged trail. In the last, rot spoils one snapshot of the leader after the other.
  const few = [6, 16, 73_255, 73_456]
  const pool = new SimulationPool(0, { wear: true })
  afterAll(() => pool.close())

  it(`become whole again under ${few.length} seeds`, async () => {
    const results = await Promise.all(few.map((seed) => pool.run(seed)))
    expect(results.flatMap(({ seed, failure }) => (failure ? `seed ${seed}: ${failure.message}` : []))).toEqual([])
  }, 600_000)
})

describe('clusters whose disks lose bodies', () => {
  const few = [1, 2, 3]
  const pool = new SimulationPool(0, { zeros: true })
  afterAll(() => pool.close())

  it(`keep every required body and no erased one under ${few.length} seeds`, async () => {
    const results = await Promise.all(few.map((seed) => pool.run(seed)))
    expect(results.flatMap(({ seed, failure }) => (failure ? `seed ${seed}: ${failure.message}` : []))).toEqual([])
  }, 600_000)
})

describe('clusters that switch to many logs under faults', () => {
  // Few and short, and together they meet every kind. In the last two, the survivors of a rescue lack the end of the root log.
  const few = [4, 48, 26, 11, 557, 38, 5, 1, 16, 71, 14, 101, 103, 93_221, 93_244, 93_361]
  const pool = new SimulationPool(0, { manyLogs: true })
  afterAll(() => pool.close())

  it(`keep their guarantees under ${few.length} seeds, before, during and after the hand-over`, async () => {
    const results = await Promise.all(few.map((seed) => pool.run(seed)))
    const failures = results.flatMap(({ seed, failure }) => (failure === undefined ? [] : [{ seed, ...failure }]))
    for (const { seed, message, trace } of failures) {
      console.log([...trace, `seed ${seed}: ${message}`, `npm run test:sim -- --many-logs --seed ${seed}`].join('\n'))
    }
    expect(failures.map(({ seed, message }) => `seed ${seed}: ${message}`)).toEqual([])
    const happened = results.flatMap(({ counts }) => Object.entries(counts).filter(([, times]) => times > 0))
    expect(missingKinds(Object.fromEntries(happened), manyLogsKinds)).toEqual([])
  }, 300_000)
})
