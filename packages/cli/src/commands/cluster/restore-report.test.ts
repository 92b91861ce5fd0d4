import type { Restored } from '@cipherlog/recovery/restore/restore-cluster'
import { expect, test } from 'vitest'
import type { Context } from '../../session/context.ts'
import { showRestored } from './restore-report.ts'

test.each<[Partial<Restored>, boolean]>([
  [{}, true],
  [{ mayHaveReturned: ['revocations'] }, true],
  [{ mayHaveReturned: ['erasures'] }, false],
])('a restore with %j promises that data stays erased: %s', (found, promises) => {
  const notes: string[] = []
  const output = { result: () => {}, note: (text: string) => notes.push(text) }
  const none = { repeated: [], notRepeated: [] }
  const restored = {
    erased: 2,
    unlistedPartitions: 0,
    searchedUntil: 0,
    laterLeavesHere: 0,
    revocations: none,
    settings: none,
    rotated: [],
    nodeWarnings: [],
    accessWarnings: [],
    filesLacking: [],
    permanentLosses: [],
    staleIndexes: [],
    mayHaveReturned: [],
    ...found,
  }
  showRestored({ output } as unknown as Context, restored as Restored, {
    plan: undefined,
    hasSurvivors: false,
    goesBack: false,
    areLocal: true,
  })
  expect(notes.some((note) => note.includes('stay erased'))).toBe(promises)
})
