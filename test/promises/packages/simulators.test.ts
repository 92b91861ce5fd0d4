/** A few seeds of each kind of simulation. At night, simulation.test.ts runs enough of them to meet every kind of fault. */
import type { SimulationOptions } from '@cipherlog/testkit/simulation'
import { expect, onTestFinished, test } from 'vitest'
import { SimulationPool } from '../../simulation/pool.ts'

function poolOf(options: SimulationOptions): SimulationPool {
  const pool = new SimulationPool(0, options)
  onTestFinished(() => pool.close())
  return pool
}

test.each<[flag: string, SimulationOptions, seeds: number[]]>([
  ['--many-logs', { manyLogs: true }, [4, 48, 26, 11]],
  ['--wear', { wear: true }, [6]],
  ['--zeros', { zeros: true }, [1]],
])('the whole system keeps its guarantees with %s', async (flag, options, seeds) => {
  const pool = poolOf(options)
  for (const { seed, failure } of await Promise.all(seeds.map((seed) => pool.run(seed)))) {
    expect.soft(failure?.message, `npm run test:sim -- ${flag} --seed ${seed}`).toBeUndefined()
  }
})

test('one log keeps its guarantees, and a seed runs the same way whatever ran before it', async () => {
  const pool = poolOf({})
  const run = (seeds: number[]) => Promise.all(seeds.map((seed) => pool.run(seed)))
  const [first, again] = [await run([2, 3, 4, 5]), await run([2])]
  expect(first.map(({ failure }) => failure?.message)).toEqual([undefined, undefined, undefined, undefined])
  expect(again[0]!.digest).toBe(first[0]!.digest)
})
