import { encode } from '@cipherlog/core'
import { commandArguments } from '@cipherlog/format'
import { expect, test } from 'vitest'
import type { StoredEntry } from '../watch/log-entry.ts'
import { MachineState } from './machine-state.ts'
import { withKeyLife } from './records.ts'
import { Replay } from './replay.ts'

test('a version with another life of keys repeats and refuses the same old commands as their own version', () => {
  const tag = new Uint8Array(16)
  const selection = { partition: new Uint8Array(16), tags: [tag] }
  const minuteMs = 60_000
  const entryOf = (minute: number, value: unknown[]) => {
    const args = value[0] === 'propose' ? undefined : encode(commandArguments, { tags: [tag] })
    const head = { op: 'append', key: selection.partition, args, ciphertext: { bytes: 1 } }
    return { op: 'append', position: 'o#1.0', client: tag, logTime: minute * minuteMs, value, stored: { head } }
  }
  const entries = [
    entryOf(0, ['compare', withKeyLife('a', 10 * minuteMs), 1, 0]),
    ...[0, 5, 12].map((minute) => entryOf(minute, ['propose', 'b', minute === 12 ? 'late' : 'early', 'key'])),
  ] as unknown as StoredEntry[]
  for (const keyLifeMs of [minuteMs, undefined]) {
    const apply = (state: unknown[], command: unknown) => state.push(command)
    const machine = { version: 2, keyLifeMs, initial: () => [], apply }
    const replay = new Replay(new MachineState(machine), { machine, comparisons: [selection], onRecord: () => {} })
    replay.apply({ entries, position: 'o#1' })
    expect(replay.held.state).toEqual(['early', 'late'])
  }
})
