import { type InvariantViolation, toHex } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import { cosignerName, parseNote } from '@cipherlog/merkle/verify'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { describe, expect, it } from 'vitest'
import { cosignerSetOf, idOf } from '../fixtures/cluster.fixture.ts'
import { noteOf } from './cosignatures.ts'

import { names, rootOf, three, turns, Bench, converse, opened } from './publisher.fixture.ts'

useScheduler()

describe('Publisher, transition of cosigner sets', () => {
  const old = cosignerSetOf(['r1', 'r2', 'r3'])
  const next = cosignerSetOf(['r1', 'r4', 'r5'])
  /** The event is leaf 5, its batch ends at size 7. */
  const sets = (size: number): readonly CosignerSet[] => (size <= 5 ? [old] : size <= 7 ? [old, next] : [next])

  it('publishes the transition size with both quorums and a log signature of each set, and nothing larger before', async () => {
    const bench = new Bench('r2', { sets })
    await bench.close(2, { size: 7, transition: true }, 9)
    await bench.hear('r3', 7)
    await bench.hear('r4', 9)
    await bench.hear('r5', 9)
    expect(bench.published).toEqual([])
    await bench.hear('r4', 7)
    expect(bench.published).toEqual([])
    await bench.hear('r5', 7)
    expect(bench.sizes).toEqual([7, 9])
    const [transition, after] = bench.published.map(({ note }) => note)
    expect(opened(transition!, old)).toMatchObject({ checkpoint: { size: 7 } })
    expect(opened(transition!, old).logSignatures).toHaveLength(2)
    expect(opened(transition!, old).cosignatures).toHaveLength(2)
    expect(opened(transition!, next).logSignatures).toHaveLength(2)
    expect(opened(transition!, next).cosignatures).toHaveLength(2)
    expect(opened(after!, next).cosignatures).toHaveLength(2)
    expect(opened(after!, next).unknownLines).toEqual([])
  })

  it('lets a log key that is in both sets sign once for both', async () => {
    const bench = new Bench('r1', { sets })
    await bench.close({ size: 7, transition: true })
    await bench.hear('r2', 7)
    await bench.hear('r4', 7)
    expect(bench.sizes).toEqual([7])
    const { note } = bench.published[0]!
    const logLines = parseNote(note).signatures.filter(({ name }) => name === names.origin)
    expect(logLines).toHaveLength(3)
    expect(opened(note, old).logSignatures).toHaveLength(2)
    expect(opened(note, next).logSignatures).toHaveLength(2)
  })

  it('signs nothing above an unpublished transition size, so that it can still be signed after all replicas crash', async () => {
    const bench = new Bench('r1', { sets })
    await bench.close(2, { size: 7, transition: true }, 9, 12)
    expect(bench.signedSizes).toEqual([2, 7])
    const again = new Bench('r1', { sets, signedHead: bench.signedHead, start: { treeSize: 12 } })
    await again.close({ size: 7, transition: true }, 12)
    expect(again.signedSizes).toEqual([7])
    await again.hear('r2', 7)
    await again.hear('r4', 7)
    expect(again.sizes).toEqual([7])
    expect(again.signedSizes.at(-1)).toBe(12)
  })

  it('skips backup points whose checkpoints are lost, but never a change of cosigners', async () => {
    const pinned = (size: number) => ({ size, transition: true })
    const bench = new Bench('r1', { sets })
    const ticks = async (count: number): Promise<void> => {
      for (let i = 0; i < count; i++) bench.publisher.tick()
      await bench.publisher.idle()
    }
    await bench.close(pinned(2), pinned(3), 4, pinned(7), 9)
    await ticks(50)
    expect(bench.signedSizes.at(-1)).toBe(2)
    await bench.hear('r4', 9)
    await ticks(50)
    await ticks(50)
    expect(bench.signedSizes.at(-1)).toBe(7)
    expect(bench.published).toEqual([])
    await bench.hear('r2', 7)
    await bench.hear('r4', 7)
    expect(bench.sizes).toEqual([7, 9])
  })

  it('keeps an unpublished transition size however many batches follow', async () => {
    const bench = new Bench('r1', { sets })
    bench.publisher.closed({ size: 7, rootHash: rootOf(7), transition: true })
    for (let size = 8; size < 3000; size++) bench.publisher.closed({ size, rootHash: rootOf(size), transition: false })
    bench.publisher.persisted(2999)
    await bench.hear('r4', 2999)
    expect(bench.published).toEqual([])
    await bench.hear('r2', 7)
    await bench.hear('r4', 7)
    expect(bench.sizes).toEqual([7, 2999])
  })

  it('asks for a transition size, and hands out its checkpoint, even after a restart', async () => {
    const bench = new Bench('r1', { sets })
    await bench.close({ size: 7, transition: true }, 9)
    bench.publisher.tick()
    expect(bench.sent).toContainEqual({ type: 'cosignatureRequest', size: 7 })
    bench.publisher.requested(idOf('r5'), 7)
    await bench.hear('r2', 7)
    await bench.hear('r4', 7)
    bench.publisher.requested(idOf('r5'), 7)
    expect(bench.answered).toMatchObject([{ type: 'cosignatures', size: 7 }, { type: 'transitionCheckpoint' }])
    await bench.hear('r4', 9)
    expect(bench.sizes).toEqual([7, 9])

    const again = new Bench('r1', {
      sets,
      signedHead: bench.signedHead,
      transitions: bench.transitions,
      start: { treeSize: 9, checkpoint: bench.published[1]!.note },
    })
    again.publisher.requested(idOf('r5'), 7)
    const late = new Bench('r5', { sets })
    await late.close({ size: 7, transition: true })
    late.take('r1', again.answered[0]!)
    await turns()
    expect(late.sizes).toEqual([7])
  })

  describe('whose signers are gone', () => {
    const first = cosignerSetOf(['r1', 'r2', 'r3'])
    const second = cosignerSetOf(['r4', 'r2', 'r3'])
    const third = cosignerSetOf(['r4', 'r5', 'r3'])
    /** r4 replaced r1 with size 7, and r5 replaced r2 with size 14. */
    const inTurn = (size: number): readonly CosignerSet[] => {
      if (size <= 5) return [first]
      if (size <= 7) return [first, second]
      if (size <= 12) return [second]
      return size <= 14 ? [second, third] : [third]
    }
    /** r4, the only one left that published both. */
    async function left(): Promise<Bench> {
      const bench = new Bench('r4', { sets: inTurn })
      await bench.close({ size: 7, transition: true })
      await bench.hear('r2', 7)
      await bench.hear('r3', 7)
      await bench.close({ size: 14, transition: true }, 16)
      await bench.hear('r3', 14)
      expect(bench.sizes).toEqual([7, 14])
      return bench
    }

    it('is adopted from any replica that published it, and the new replica signs what follows', async () => {
      const r4 = await left()
      const r5 = new Bench('r5', { sets: inTurn })
      await r5.close({ size: 7, transition: true }, { size: 14, transition: true }, 16)
      await converse(r4, r5)
      expect(r5.sizes).toEqual([7, 14, 16])
      expect([...new Set(r4.sizes)]).toEqual([7, 14, 16])
      expect(opened(r4.published.at(-1)!.note, third).cosignatures).toHaveLength(2)
      expect(opened(r5.published[0]!.note, first).cosignatures).toHaveLength(2)
      expect(opened(r5.published[0]!.note, second).logSignatures).toHaveLength(3)
      expect(opened(r5.published[1]!.note, second).cosignatures).toHaveLength(2)
      expect([...r4.faults, ...r5.faults]).toEqual([])
    })

    it('is published only when it is in the database', async () => {
      const r4 = await left()
      const r5 = new Bench('r5', { sets: inTurn })
      r5.publisher.closed({ size: 7, rootHash: rootOf(7), transition: true })
      await converse(r4, r5)
      expect(r5.published).toEqual([])
      r5.publisher.persisted(7)
      await turns()
      expect(r5.sizes).toEqual([7])
    })

    it('is adopted with only its verified signature lines, without duplicates', async () => {
      const r4 = await left()
      const note = r4.transitions.get(7)!
      const stranger = r4.linesOf('r9', 7)
      const [r2, r3] = [r4.linesOf('r2', 7), r4.linesOf('r3', 7)]
      const again = r4.linesOf('r2', 7, { seconds: 5, log: 'other' }).cosignerLine
      const r5 = new Bench('r5', { sets: inTurn })
      await r5.close({ size: 7, transition: true })
      const crowded = [note, stranger.cosignerLine, stranger.logLine, r2.logLine, r3.logLine, again].join('')
      expect(parseNote(crowded).signatures).toHaveLength(11)
      r5.take('r4', { type: 'transitionCheckpoint', note: crowded })
      await turns()
      expect(r5.sizes).toEqual([7])
      const taken = parseNote(r5.published[0]!.note)
      expect(taken.signatures.map(({ name }) => name).sort()).toEqual(
        [
          ...Array(3).fill(names.origin),
          ...['r2', 'r3', 'r4'].map((name) => cosignerName(names.clusterName, toHex(idOf(name)))),
        ].sort(),
      )
      expect(opened(r5.published[0]!.note, second).cosignatures).toHaveLength(3)
    })

    it('is not adopted without both quorums and a log line of each set, or if another transition is due', async () => {
      const r4 = await left()
      const whole = r4.transitions.get(7)!
      const { text } = parseNote(whole)
      const [r1, r2, r3] = ['r1', 'r2', 'r3'].map((name) => r4.linesOf(name, 7))
      const r5 = new Bench('r5', { sets: inTurn })
      await r5.close({ size: 7, transition: true })
      // Both quorums, but not the size that is due.
      const later = ['r2', 'r3', 'r4'].map((name) => r4.linesOf(name, 9))
      const laterText = parseNote(noteOf(names, later[0]!)).text
      const bad = [
        r4.transitions.get(14)!,
        `${laterText}\n${later[0]!.logLine}${later.map(({ cosignerLine }) => cosignerLine).join('')}`,
        '',
        text,
        'no note',
        `${text}\n${r2!.logLine}`,
        `${text}\n${r2!.logLine}${r2!.cosignerLine}`,
        `${text}\n${r2!.logLine}${r2!.cosignerLine}${r2!.cosignerLine}`,
        `${text}\n${r2!.logLine}${r1!.cosignerLine}${r2!.cosignerLine}`,
        `${text}\n${r2!.cosignerLine}${r3!.cosignerLine}`,
        `${text}\n${r1!.logLine}${r2!.cosignerLine}${r3!.cosignerLine}`,
        whole.replace(names.origin, 'example.com/other'),
        whole.replace(r3!.cosignerLine, r4.linesOf('r3', 7, { log: 'other' }).cosignerLine),
      ]
      for (const note of bad) {
        r5.take('r4', { type: 'transitionCheckpoint', note })
        await turns(3)
        expect(r5.published, note).toEqual([])
      }
      expect(r5.faults).toEqual([])
      r5.take('r4', { type: 'transitionCheckpoint', note: whole })
      await turns()
      expect(r5.sizes).toEqual([7])
      r5.take('r4', { type: 'transitionCheckpoint', note: whole })
      await turns()
      expect(r5.sizes).toEqual([7])
    })

    it('stops a replica that computed another root, with the checkpoint as evidence', async () => {
      const r4 = await left()
      const r5 = new Bench('r5', { sets: inTurn })
      await r5.close({ size: 7, transition: true, log: 'other' })
      r5.take('r4', { type: 'transitionCheckpoint', note: r4.transitions.get(7)! })
      await turns()
      expect(r5.published).toEqual([])
      expect(r5.faults).toHaveLength(1)
      const { details } = r5.faults[0] as InvariantViolation
      expect(details).toMatchObject({ size: 7, own: toHex(rootOf(7, 'other')), signed: toHex(rootOf(7)) })
      expect(opened((details['notes'] as string[])[0]!, first).checkpoint.size).toBe(7)
    })
  })

  it('counts for a set only signatures under the keys that this set lists', async () => {
    const renewed: CosignerSet = {
      quorum: 2,
      members: three.members.map((member, i) =>
        i === 1 ? { ...cosignerSetOf(['r4']).members[0]!, peerId: member.peerId } : member,
      ),
    }
    const bench = new Bench('r1')
    await bench.hear('r2', 9)
    // Before size 9 is reached here, a set takes effect in which r2 has other keys.
    bench.setsFor = (size) => (size < 9 ? [three] : [renewed])
    await bench.close(9)
    expect(bench.published).toEqual([])
    await bench.hear('r3', 9)
    expect(bench.sizes).toEqual([9])
  })
})
