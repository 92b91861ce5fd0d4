import { expect, test } from 'vitest'
import { NodeLoad } from './node-load.ts'

/** A process whose time and processor time a test sets. */
function process() {
  const now = { ms: 0, cpuMs: 0 }
  const load = new NodeLoad({ clock: { monotonic: () => now.ms }, cpuMs: () => now.cpuMs })
  const pass = (ms: number, cpuMs: number): void => {
    now.ms += ms
    now.cpuMs += cpuMs
  }
  return { load, pass }
}

test('processor time is attributed to groups by the entries that they applied and the requests that they served', () => {
  const { load, pass } = process()
  for (let i = 0; i < 300; i++) load.applied('a', 16, 0)
  for (let i = 0; i < 100; i++) load.applied('b', 16, 0)
  pass(1000, 400)
  const { all, ofGroup } = load.measure(1000)
  expect(all).toBeCloseTo(0.4)
  expect(ofGroup('a')).toBeCloseTo(0.3)
  expect(ofGroup('b')).toBeCloseTo(0.1)
  expect(ofGroup('c')).toBe(0)
})

test('a mostly idle group is not charged for the whole process', () => {
  const { load, pass } = process()
  load.asked('a')
  pass(1000, 500)
  const { all, ofGroup } = load.measure(1000)
  expect(all).toBeCloseTo(0.5)
  expect(ofGroup('a')).toBeLessThan(0.01)
  expect(ofGroup('a')).toBeGreaterThan(0)
})

test('only the most recent interval counts, however often the load is read', () => {
  const { load, pass } = process()
  pass(60_000, 60_000)
  for (let i = 0; i < 10; i++) {
    load.measure(5000)
    pass(1000, 250)
  }
  expect(load.measure(5000).all).toBeCloseTo(0.25)
  pass(100_000, 0)
  expect(load.measure(5000).all).toBe(0)
})
