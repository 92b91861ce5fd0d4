/** The tools of the model test. test/promises/model-tour.test.ts and model.test.ts play its scenarios. */
import { expect, test } from 'vitest'
import { operations } from './operations/index.ts'
import { Pairs } from './pairs.ts'
import { historyOf } from './recovery/history.ts'
import { scenarioOf, shrink, type Scenario } from './scenario.ts'
import { operatorsTour, statisticsTour, tour } from './tours.ts'

test('the tours cover every operation', () => {
  expect(new Set([...tour, ...operatorsTour, ...statisticsTour].map(({ op }) => op))).toEqual(
    new Set(Object.keys(operations)),
  )
})

test('the report of pairs names each operation that never came after another', () => {
  const pairs = new Pairs(['put', 'split', 'erase'])
  pairs.add(['put', 'split', 'put'])
  expect(pairs.report().split('\n')).toEqual([
    'Never reached:',
    '  after put: erase',
    '  after split: split erase',
    '  after erase: anything',
    '3 of 9 ordered pairs of steps were reached.',
  ])
})

test('a seed always gives the same steps, and seeds differ', async () => {
  expect(await scenarioOf(7)).toEqual(await scenarioOf(7))
  expect(await scenarioOf(7)).not.toEqual(await scenarioOf(8))
})

const histories = Array.from({ length: 500 }, (_, i) => historyOf(1_000_000 + i))
const restoresOf = ({ steps }: Scenario): string[] => steps.map(({ op }) => op).filter((op) => op.startsWith('recover'))

test('a seed always gives the same history, with one to three restores', () => {
  expect(historyOf(1_000_007)).toEqual(histories[7])
  expect(new Set(histories.map((each) => restoresOf(each).length))).toEqual(new Set([1, 2, 3]))
})

test('more than a fifth of the histories have groups, and half of those restore a group after the cluster', () => {
  const withGroups = histories.filter(({ steps }) => steps.some(({ op }) => op === 'split'))
  const afterCluster = withGroups.filter((each) => restoresOf(each).join().includes('recoverCluster,recoverGroup'))
  expect(withGroups.length).toBeGreaterThan(histories.length / 5)
  expect(afterCluster.length).toBeGreaterThan(withGroups.length / 2)
})

test('shrinking keeps only the steps that a failure needs', async () => {
  const needed = ['put', 'split', 'erase']
  const fails = ({ steps }: Scenario) => Promise.resolve(needed.every((op) => steps.some((step) => step.op === op)))
  const { nodes, steps } = await shrink({ nodes: 3, steps: tour }, fails)
  expect({ nodes, ops: steps.map(({ op }) => op) }).toEqual({ nodes: 1, ops: needed })
})
