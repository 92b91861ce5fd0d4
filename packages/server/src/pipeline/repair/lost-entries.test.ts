import { silentLogger } from '@cipherlog/core'
import type { EntryRef } from '@cipherlog/raft'
import { describe, expect, it } from 'vitest'
import { LostEntries } from './lost-entries.ts'

const digest = new Uint8Array(32)
const hole: EntryRef = { term: 2, index: 5, kind: 3, time: 0, bytes: 9, digest }
const name = { index: 5, term: 2, digest }

/**
 * A leader of term 3 in a group of `voters`, whose entry 5 is damaged and entry 3 committed.
 * @param next - who votes once entry 4 is committed.
 */
function leaderOf(
  voters: readonly string[],
  { role = 'leader', votersOutgoing = [] as readonly string[], next = undefined as readonly string[] | undefined } = {},
) {
  const abandoned: number[] = []
  const status = { role, term: 3, commitIndex: 3 }
  const configurations = [
    { voters, votersOutgoing },
    ...(next === undefined ? [] : [{ voters: next, votersOutgoing: [] }]),
  ]
  const entries = new LostEntries({
    replicator: {
      status: () => status,
      abandon: (index: number) => abandoned.push(index),
      possibleConfigurations: (before: number) => (before === hole.index ? configurations : []),
    } as never,
    holes: () => [{ ...hole, index: 3 }, hole],
    logger: silentLogger,
  })
  return { abandoned, lacking: (from: string, term = 3, names = [name]) => entries.lacking(from, term, names) }
}

describe('LostEntries', () => {
  it('abandons an entry once fewer than a majority of replicas can still have it', () => {
    const { abandoned, lacking } = leaderOf(['self', 'b', 'c', 'd', 'e'])
    lacking('b')
    lacking('b')
    lacking('c')
    expect(abandoned).toEqual([])
    lacking('d')
    expect(abandoned).toEqual([5])
  })

  it('counts only answers about that entry, given to a leader in the current term', () => {
    const { abandoned, lacking } = leaderOf(['self', 'b'])
    lacking('b', 2)
    lacking('b', 4)
    lacking('b', 3, [{ ...name, term: 1 }])
    lacking('b', 3, [{ ...name, index: 3 }])
    lacking('x')
    expect(abandoned).toEqual([])
    const follower = leaderOf(['self', 'b'], { role: 'follower' })
    follower.lacking('b')
    expect(follower.abandoned).toEqual([])
    lacking('b')
    expect(abandoned).toEqual([5])
  })

  it('abandons an entry that either half of a joint configuration lacks, because a commit needs both', () => {
    const { abandoned, lacking } = leaderOf(['self', 'b', 'c'], { votersOutgoing: ['self', 'd'] })
    lacking('b')
    expect(abandoned).toEqual([])
    lacking('d')
    expect(abandoned).toEqual([5])
  })

  it('waits while a change of membership may have given the entry a majority, and no longer', () => {
    const { abandoned, lacking } = leaderOf(['self', 'b', 'c', 'd'], { next: ['self', 'b', 'c'] })
    lacking('d')
    lacking('b')
    expect(abandoned).toEqual([])
    lacking('c')
    expect(abandoned).toEqual([5])
  })
})
