import type { MachineDefinition } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { findNondeterminism } from './determinism.ts'

/** Only the second call reaches `next`. */
function problemsOf(next: (time: number) => unknown): string[] {
  const step: MachineDefinition['operations'][string] = {
    apply: (state, _args, { time }) => ({ state: state === undefined ? 0 : next(time) }),
  }
  return findNondeterminism({ name: 'm', version: 1, refusals: [], operations: { step } }, [
    { op: 'step' },
    { op: 'step' },
  ])
}

test('a machine that uses only the log time is deterministic', () => {
  expect(problemsOf((time) => [new Date(time).toISOString(), new Date(time).getUTCDay()])).toEqual([])
})

test.each<[string, () => unknown]>([
  ['Date.now()', () => Date.now() > 0],
  ['new Date()', () => new Date().getTime() > 0],
  ['Math.random()', () => Math.random() < 1],
  ['crypto.randomUUID()', () => crypto.randomUUID().length],
  ['the locale', () => 'a'.localeCompare('b')],
  ['the locale', () => new Date(0).toLocaleDateString()],
  ['the locale', () => new Intl.Collator().compare('a', 'b')],
  ['the time zone', () => new Date(0).getFullYear()],
  ['the time zone', () => String(new Date(0))],
  ['the time zone', () => new Date(2026, 0).getTime()],
])('%s is detected even if the outcome repeats, and globals are restored', (label, next) => {
  const before = [Date, Date.now, Math.random]
  expect(problemsOf(next)).toEqual([`Call 2 (step) uses ${label}.`])
  expect([Date, Date.now, Math.random]).toEqual(before)
})

test('a variable outside the state is found', () => {
  let calls = 0
  expect(problemsOf(() => calls++)).toEqual(['Call 2 (step) has two outcomes for the same state and arguments.'])
})
