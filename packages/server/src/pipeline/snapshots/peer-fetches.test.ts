import { snapshotChunkBytes } from '@cipherlog/format'
import type { StoredSnapshot } from '@cipherlog/storage'
import { expect, test } from 'vitest'
import { PeerFetches } from './peer-fetches.ts'

/** Snapshots of 100 chunks at the entries 1 to 9. A digest is the index. */
function create() {
  const clock = { ms: 0, monotonic: () => clock.ms }
  const find = ([index]: Uint8Array) => {
    const manifest = { index, bytes: 100 * snapshotChunkBytes, chunks: { length: 100 } }
    return index! > 9 ? undefined : ({ manifest } as unknown as StoredSnapshot)
  }
  const fetches = new PeerFetches({ find }, clock)
  const advances = (index: number, chunk: number): boolean => {
    const before = fetches.of('ada')
    fetches.requested('ada', Uint8Array.of(index), chunk)
    return fetches.of('ada') !== before
  }
  return { clock, fetches, advances }
}

test('only a further chunk or a newer snapshot counts as progress', () => {
  const { fetches, advances } = create()
  expect([advances(2, 0), advances(2, 5), advances(3, 1)]).toEqual([true, true, true])
  expect([advances(3, 1), advances(3, 0), advances(2, 50), advances(3, 100), advances(10, 2)]).not.toContain(true)
  expect(fetches.of('ada')).toMatchObject({ bytes: snapshotChunkBytes, starts: 2, isNearEnd: false })
  fetches.forget('ada')
  expect([advances(3, 0), fetches.of('ada')!.starts]).toEqual([true, 1])
})

test('a snapshot is needed while a peer advances in it, and repeated requests do not extend that', () => {
  const { clock, fetches, advances } = create()
  const needed = () => [2, 3].filter((index) => fetches.isNeeded(Uint8Array.of(index)))
  advances(2, 5)
  expect(needed()).toEqual([2])
  clock.ms += 5 * 60_000
  advances(2, 5)
  expect(needed()).toEqual([])
  advances(2, 6)
  expect(needed()).toEqual([2])
  advances(2, 99)
  expect([needed(), fetches.isInUse(Uint8Array.of(2))]).toEqual([[], true])
  clock.ms += 5 * 60_000
  expect(fetches.isInUse(Uint8Array.of(2))).toBe(false)
})
