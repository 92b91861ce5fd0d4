import type { ApplyNote } from '@cipherlog/format'
import { beforeEach, describe, expect, it } from 'vitest'
import { ApplyGuard, stopsMax, type ApplyMarker } from './apply-guard.ts'
import { inMemoryMarker } from '../marker.ts'

const entry = (index: number, digest = index) => ({ index, digest: new Uint8Array(32).fill(digest) })

describe('ApplyGuard', () => {
  let kept: ApplyMarker
  let writes: ApplyNote[]
  let notes: ApplyMarker
  beforeEach(() => {
    kept = inMemoryMarker()
    writes = []
    notes = {
      read: kept.read,
      write: (note) => {
        writes.push(note)
        return kept.write(note)
      },
    }
  })
  const begin = (from = 5, logTo = 20, software = '1') => ApplyGuard.begin(notes, { from, logTo, software })
  /** A run that is killed inside the entry at `poison`. */
  async function killedAt(poison: number, from = 5): Promise<ApplyGuard> {
    const guard = await begin(from)
    for (let index = from + 1; index <= poison; index++) {
      if (guard.refuses(entry(index))) break
      await guard.before(entry(index))
    }
    return guard
  }

  it('refuses an entry after three faults at it, but no other entry', async () => {
    for (const stops of [0, 1, 2, 3]) {
      const guard = await begin()
      expect(guard.refuses(entry(9))).toBe(stops === 3)
      expect(guard.refuses(entry(9, 1))).toBe(false)
      expect(guard.refuses(entry(8))).toBe(false)
      if (stops < 3) await guard.failed(entry(9))
    }
  })

  it('lets another software version try again', async () => {
    for (let i = 0; i < stopsMax; i++) await (await begin()).failed(entry(9))
    expect((await begin(5, 20, '1')).refuses(entry(9))).toBe(true)
    const next = await begin(5, 20, '2')
    expect(next.refuses(entry(9))).toBe(false)
    await next.failed(entry(9))
    expect((await begin(5, 20, '2')).refuses(entry(9))).toBe(false)
  })

  it('finds the entry that silently kills the process, although the first run records nothing', async () => {
    await killedAt(9)
    expect(writes).toHaveLength(1)
    await killedAt(9)
    // One note at the start, one for each entry.
    expect(writes).toHaveLength(1 + 1 + 4)
    await killedAt(9)
    // Twice may be chance.
    expect((await begin()).refuses(entry(9))).toBe(false)
    await killedAt(9)
    expect((await begin()).refuses(entry(9))).toBe(true)
    expect((await begin()).refuses(entry(8))).toBe(false)
  })

  it.each([
    ['the end of its log', 8],
    ['a quorum that commits the rest of its log', 20],
  ])('does not blame an applied entry if the process was killed while waiting at %s', async (_at, logTo) => {
    for (let runs = 0; runs < 4; runs++) {
      const guard = await begin(5, logTo)
      for (const index of [6, 7, 8]) {
        expect(guard.refuses(entry(index))).toBe(false)
        await guard.before(entry(index))
      }
      await guard.passed()
    }
  })

  it('does not blame an entry for faults at later entries that are no longer recorded', async () => {
    await killedAt(9)
    for (let runs = 0; runs < 3; runs++) {
      const guard = await begin(5, 7)
      for (const index of [6, 7, 8]) await guard.before(entry(index))
      expect(notes.read()!.entry).toBeUndefined()
    }
  })

  it('records no entry in advance after a run that stopped cleanly or got further', async () => {
    await (await killedAt(9)).end()
    writes.length = 0
    await killedAt(9)
    await killedAt(9, 6)
    await killedAt(9, 7)
    expect(writes).toHaveLength(3)
    expect(writes.every((note) => note.entry === undefined)).toBe(true)
  })

  it('counts a fault only once for an entry that was recorded in advance', async () => {
    await killedAt(9)
    const guard = await killedAt(9)
    await guard.failed(entry(9))
    expect(notes.read()).toMatchObject({ ended: false, entry: { index: 9, stops: 1 } })
  })

  it('remembers an entry that caused a fault, even if a later run stops cleanly before that entry', async () => {
    await (await begin()).failed(entry(9))
    await (await begin()).end()
    expect(notes.read()).toMatchObject({ ended: true, entry: { index: 9, stops: 1 } })
    await (await begin(9)).end()
    expect(notes.read()!.entry).toBeUndefined()
  })
})
