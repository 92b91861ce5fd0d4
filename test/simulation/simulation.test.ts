/** One seed of the whole-system simulator. test/promises/packages/simulation.test.ts has seeds for every kind of fault. */
import { expect, test } from 'vitest'
import { SimulationPool } from './pool.ts'

test('the whole system keeps its guarantees on virtual time, under one seed of faults', async ({ onTestFinished }) => {
  const pool = new SimulationPool()
  onTestFinished(() => pool.close())
  const { failure } = await pool.run(1)
  expect(failure?.message, 'npm run test:sim -- --seed 1').toBeUndefined()
})
