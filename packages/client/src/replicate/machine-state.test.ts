import { expect, test } from 'vitest'
import type { WatchEntry } from '../watch/log-entry.ts'
import { MachineState } from './machine-state.ts'

const machine = { version: 1, initial: () => [], apply: (state: unknown[], command: unknown) => state.push(command) }
const dayMs = 86_400_000

test('an idempotency key ends after eight days, alike in an instance that began from a snapshot', () => {
  const resultAt = (held: MachineState, logTime: number) =>
    held.apply(['propose', 'id', 'a', 'key'], {
      logTime,
      client: new Uint8Array(16),
      position: 'o#1.0',
    } as WatchEntry)()
  const first = new MachineState(machine)
  expect([resultAt(first, 5), resultAt(first, dayMs)]).toEqual([1, 1])
  const second = MachineState.load(machine, first.snapshot('o#1'))!
  for (const held of [first, second]) {
    expect([8 * dayMs + 4, 8 * dayMs + 60_005, 9 * dayMs].map((time) => resultAt(held, time))).toEqual([1, 2, 2])
  }
  expect(second.hash('o#2')).toBe(first.hash('o#2'))
})

test('hash 2 follows the keys as they come and end, and equals that of an instance that began later', () => {
  const choosing = { ...machine, hashVersion: 2, apply: () => 0 } as const
  const use = (held: MachineState, key: string, logTime: number) =>
    held.apply(['propose', 'id', 'a', key], { logTime, client: new Uint8Array(16), position: 'o#1.0' } as WatchEntry)
  const first = new MachineState(choosing)
  first.governing = { version: 1, keyLifeMs: 120_000 }
  const hashes = new Set<string>()
  for (let minute = 0; minute < 6; minute++) {
    const later = MachineState.load(choosing, first.snapshot('o#1'))!
    for (const held of [first, later]) use(held, `key-${minute}`, minute * 60_000)
    expect(later.hash('o#1')).toBe(first.hash('o#1'))
    hashes.add(first.hash('o#1'))
  }
  expect(hashes.size).toBe(6)
  expect(
    first
      .snapshot('o#1')
      .join()
      .match(/key-\d/g),
  ).toEqual(['key-4', 'key-5'])
})

test('hash 2 stays as it is, because instances of different releases compare it', () => {
  const apply = (state: unknown[], command: unknown) =>
    state.push(new Map([[command, Array.from({ length: 9000 }, (_, i) => ({ i }))]]))
  const held = new MachineState({ ...machine, hashVersion: 2, apply })
  held.apply(['propose', 'id', 'a', 'key'], { logTime: 5, client: new Uint8Array(16), position: 'o#1.0' } as WatchEntry)
  expect(held.hash('o#1')).toBe('4d34f92c32960411ba211a5c42fd95985d5d2287f1e86c2c8f857df72e72db27')
})
