import { expect, it } from 'vitest'
import type { Problem } from '../../problem.ts'
import { RolloutGate } from './rollout-gate.ts'

const problem = (code: Problem['code'], isUnready?: boolean): Problem[] => [
  { code, severity: 'warning', subject: 'cluster', says: code, isUnready },
]

function gateOnClock() {
  let now = 0
  const gate = new RolloutGate({ monotonic: () => now })
  return (minutes: number, problems: Problem[], missingLeaves = 0) => {
    now += minutes * 60_000
    const { ok, whole } = gate.answer(problems, missingLeaves)
    return [ok, whole]
  }
}

it('holds a rollout for as long as the backfill advances, and never closes again for history', () => {
  const after = gateOnClock()
  expect(after(0, problem('catching-up', true))).toEqual([false, false])
  expect(after(60, problem('catching-up', true))).toEqual([false, false])
  for (const missing of [768, 512, 256]) expect(after(4, problem('history-missing'), missing)).toEqual([false, false])
  expect(after(1, problem('disk-decays'))).toEqual([true, true])
  expect(after(1, problem('history-missing'), 256)).toEqual([true, false])
  expect(after(1, problem('no-leader', true))).toEqual([false, false])
})

it('lets a node serve whose missing leaves nobody supplies, without calling it whole', () => {
  const after = gateOnClock()
  expect(after(0, problem('trail-damaged'))).toEqual([false, false])
  expect(after(4, problem('trail-damaged'))).toEqual([false, false])
  expect(after(1, problem('trail-damaged'))).toEqual([true, false])
})
