import { InvariantViolation, toHex } from '@cipherlog/core'
import { cosignerName, parseNote } from '@cipherlog/merkle/verify'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { describe, expect, it } from 'vitest'
import { cosignerSetOf, idOf, nodeKeysOf } from '../fixtures/cluster.fixture.ts'
import { Cosignatures, noteOf, signLines, sizesPerPeerMax, type SignatureLines } from './cosignatures.ts'

import { names, rootOf, three, turns, Bench, opened } from './publisher.fixture.ts'

useScheduler()

describe('Publisher, signing', () => {
  it('records a tree head on disk before it sends the signature', async () => {
    const bench = new Bench('r1')
    let release = (): void => {}
    bench.signedHead.before = () => new Promise((resolve) => (release = resolve))
    await bench.close(2)
    expect(bench.sent).toEqual([])
    release()
    await turns()
    expect(bench.signedSizes).toEqual([2])
    expect(bench.signedHead.read()).toEqual({ size: 2, rootHash: rootOf(2) })
  })

  it('stops without signing if it cannot record the tree head', async () => {
    const bench = new Bench('r1')
    bench.signedHead.before = () => Promise.reject(new Error('EIO'))
    await bench.close(2, 5)
    await bench.hear('r2', 5)
    await bench.hear('r3', 5)
    expect(bench.sent).toEqual([])
    expect(bench.published).toEqual([])
    expect(bench.faults).toHaveLength(1)
  })

  it('signs every batch record, in increasing order', async () => {
    const bench = new Bench('r1')
    await bench.close(2, 5, 9, 12)
    expect(bench.signedSizes).toEqual([2, 5, 9, 12])
  })

  it('never signs another root for a size that it signed before a restart', async () => {
    const before = new Bench('r1')
    await before.close(2, 5)
    const after = new Bench('r1', { signedHead: before.signedHead })
    await after.close(2)
    expect(() => after.publisher.closed({ size: 5, rootHash: rootOf(5, 'other'), transition: false })).toThrow(
      InvariantViolation,
    )
    expect(after.sent).toEqual([])
  })

  it('never signs a log that does not extend the size that it signed last', async () => {
    const before = new Bench('r1')
    await before.close(2, 5)
    const after = new Bench('r1', { signedHead: before.signedHead })
    await after.close(2)
    expect(() => after.publisher.closed({ size: 6, rootHash: rootOf(6), transition: false })).toThrow(
      InvariantViolation,
    )
    expect(after.sent).toEqual([])
  })

  it('does not sign smaller sizes again during a replay, and resumes at its last signed size', async () => {
    const before = new Bench('r1')
    await before.close(2, 5, 9)
    const after = new Bench('r1', { signedHead: before.signedHead })
    await after.close(2, 5)
    expect(after.sent).toEqual([])
    await after.close(9, 11)
    expect(after.signedSizes).toEqual([9, 11])
  })

  it('signs only the newest size and transition sizes when it is more than 64 behind', async () => {
    const bench = new Bench('r1')
    let release = (): void => {}
    bench.signedHead.before = () => new Promise((resolve) => (release = resolve))
    await bench.close(2)
    for (let i = 1; i <= 200; i++) {
      bench.publisher.closed({ size: 2 + i, rootHash: rootOf(2 + i), transition: i === 100 })
    }
    bench.signedHead.before = () => Promise.resolve()
    release()
    await turns(40)
    // The transition size is published by nobody here, so nothing above it is signed.
    expect(bench.signedSizes).toEqual([2, 102])
    bench.publisher.persisted(202)
    await bench.hear('r2', 102)
    expect(bench.sizes).toEqual([102])
    expect(bench.signedSizes.at(-1)).toBe(202)
    expect(bench.signedSizes.length).toBeLessThanOrEqual(2 + 64)
  })

  it('signs nothing while no cosigner set lists it', async () => {
    const bench = new Bench('r9')
    await bench.close(2)
    expect(bench.sent).toEqual([])
    await bench.hear('r1', 2)
    await bench.hear('r2', 2)
    expect(bench.sizes).toEqual([2])
  })

  it('signs an unchanged size again every 20 s, with a new time', async () => {
    const bench = new Bench('r1', { sets: () => [cosignerSetOf(['r1'])] })
    await bench.close(2)
    const timeOf = (): number => opened(bench.published.at(-1)!.note).cosignatures[0]!.timeSeconds
    const first = timeOf()
    bench.clock.ms += 19_999
    bench.publisher.tick()
    await turns()
    expect(bench.signedSizes).toEqual([2])
    bench.clock.ms += 1
    bench.publisher.tick()
    await turns()
    expect(bench.signedSizes).toEqual([2, 2])
    expect(bench.sizes).toEqual([2, 2])
    expect(timeOf()).toBe(first + 20)
  })

  it('signs an unchanged size of a group only once', async () => {
    const bench = new Bench('r1', { isRenewed: false })
    await bench.close(2)
    await bench.hear('r2', 2)
    bench.clock.ms += 60_000
    bench.publisher.tick()
    await turns()
    expect(bench.signedSizes).toEqual([2])
    expect(bench.sizes).toEqual([2])
    await bench.close(5)
    expect(bench.signedSizes).toEqual([2, 5])
  })

  it('dates the signature of an older size to the time when that size was the newest (C2SP tlog-cosignature)', async () => {
    const bench = new Bench('r1')
    const start = Math.floor(bench.clock.now() / 1000)
    let release = (): void => {}
    bench.signedHead.before = () => new Promise((resolve) => (release = resolve))
    await bench.close(2)
    bench.clock.ms += 30_000
    await bench.close(5)
    bench.clock.ms += 30_000
    bench.signedHead.before = () => Promise.resolve()
    release()
    await turns()
    const times = bench.sent.map((message) =>
      message.type === 'cosignatures' ? opened(noteOf(names, message)).cosignatures[0]!.timeSeconds - start : undefined,
    )
    expect(times).toEqual([30, 60])
  })
})

describe('Publisher, publishing', () => {
  it('publishes only with a quorum and a log signature, and includes only verified lines', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    expect(bench.published).toEqual([])
    await bench.hear('r3', 2)
    expect(bench.sizes).toEqual([2])
    const note = opened(bench.published[0]!.note)
    expect(note.checkpoint).toMatchObject({ origin: names.origin, size: 2, rootHash: rootOf(2) })
    expect(note.logSignatures).toHaveLength(2)
    expect(note.cosignatures.map(({ key }) => key.name).sort()).toEqual(
      ['r1', 'r3'].map((name) => cosignerName(names.clusterName, toHex(idOf(name)))).sort(),
    )
    expect(note.unknownLines).toEqual([])
  })

  it('includes the log signatures of all signers in the note, its own first, for tools that know only one key', async () => {
    const bench = new Bench('r2')
    bench.publisher.received(idOf('r1'), bench.linesOf('r1', 2))
    bench.publisher.received(idOf('r3'), bench.linesOf('r3', 2))
    await bench.close(2)
    const { note } = bench.published[0]!
    expect(opened(note).logSignatures).toHaveLength(3)
    expect(note.split('\n')[4]).toBe(bench.linesOf('r2', 2).logLine.trimEnd())
    for (const name of ['r1', 'r2', 'r3']) {
      expect(opened(note, cosignerSetOf([name])).logSignatures, name).toHaveLength(1)
    }
  })

  it('republishes a note once with late log signatures when the log is idle', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    await bench.hear('r2', 2)
    await bench.hear('r3', 2)
    expect(bench.published.map(({ note }) => opened(note).logSignatures.length)).toEqual([2])
    const lines: (readonly number[])[] = []
    for (let i = 0; i < 3; i++) {
      bench.publisher.tick()
      await turns()
      lines.push(bench.published.map(({ note }) => opened(note).logSignatures.length))
      bench.clock.ms += 5_000
    }
    expect(lines).toEqual([[2], [2, 3], [2, 3]])
  })

  it('leaves room for outside witnesses in the notes of the largest set', async () => {
    const seven = cosignerSetOf(['r1', 'r2', 'r3', 'r4', 'r5', 'r6', 'r7'])
    const bench = new Bench('r7', { sets: () => [seven] })
    for (const other of ['r1', 'r2', 'r3', 'r4', 'r5', 'r6']) {
      bench.publisher.received(idOf(other), bench.linesOf(other, 2))
    }
    await bench.close(2)
    const { note } = bench.published[0]!
    expect(parseNote(note).signatures).toHaveLength(12)
    expect(opened(note, seven).cosignatures).toHaveLength(7)
    expect(opened(note, cosignerSetOf(['r7'])).logSignatures).toHaveLength(1)
  })

  it('publishes the newest size that has its quorum', async () => {
    const bench = new Bench('r1')
    await bench.close(2, 5, 9, 12)
    await bench.hear('r2', 9)
    expect(bench.sizes).toEqual([9])
    await bench.hear('r2', 5)
    await bench.hear('r3', 2)
    expect(bench.sizes).toEqual([9])
    await bench.hear('r2', 12)
    expect(bench.sizes).toEqual([9, 12])
    expect(bench.publisher.publishedSize).toBe(12)
  })

  it('counts signatures that arrived before it computed its own root', async () => {
    const bench = new Bench('r1')
    await bench.hear('r2', 2)
    await bench.hear('r3', 5)
    await bench.close(2)
    expect(bench.sizes).toEqual([2])
    await bench.close(5)
    expect(bench.sizes).toEqual([2, 5])
  })

  it('publishes no checkpoint before its state is in the database', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    await bench.hear('r2', 2)
    bench.publisher.closed({ size: 5, rootHash: rootOf(5), transition: false })
    await bench.hear('r2', 5)
    expect(bench.sizes).toEqual([2])
    bench.publisher.persisted(5)
    await turns()
    expect(bench.sizes).toEqual([2, 5])
  })

  it('republishes an unchanged size only if the q-th newest cosignature time has advanced', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    const start = Math.floor(bench.clock.now() / 1000)
    await bench.hear('r2', 2, { seconds: start })
    await bench.hear('r3', 2, { seconds: start + 30 })
    expect(bench.sizes).toEqual([2])
    await bench.hear('r2', 2, { seconds: start + 20 })
    expect(bench.sizes).toEqual([2, 2])
    expect(
      opened(bench.published[1]!.note)
        .cosignatures.map(({ timeSeconds }) => timeSeconds - start)
        .sort((a, b) => a - b),
    ).toEqual([0, 20, 30])
    await bench.hear('r2', 2, { seconds: start + 10 })
    expect(bench.sizes).toEqual([2, 2])
  })

  it('remembers the published cosignature time across a restart', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    await bench.hear('r2', 2)
    const { note } = bench.published[0]!
    const again = new Bench('r1', {
      signedHead: bench.signedHead,
      clock: bench.clock,
      start: { treeSize: 2, checkpoint: note },
    })
    expect(again.publisher.publishedSize).toBe(2)
    await again.close(2)
    await again.hear('r2', 2)
    expect(again.published).toEqual([])
    bench.clock.ms += 20_000
    again.publisher.tick()
    await again.hear('r2', 2)
    expect(again.sizes).toEqual([2])
  })

  it('replaces a time far in the future with a plausible one', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    const now = Math.floor(bench.clock.now() / 1000)
    await bench.hear('r2', 2, { seconds: now + 86_400 })
    const times = (): number[] =>
      opened(bench.published.at(-1)!.note).cosignatures.map((each) => each.timeSeconds - now)
    expect(times()).toContain(86_400)
    bench.clock.ms += 20_000
    bench.publisher.tick()
    await bench.hear('r2', 2, { seconds: now + 20 })
    expect(times().toSorted((a, b) => a - b)).toEqual([20, 20])
  })

  it('wakes callers that wait for a size, and fails them on timeout, abort or halt', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    const abort = new AbortController()
    const waiting = [
      bench.publisher.published(2, 10_000),
      bench.publisher.published(3, 10_000, abort.signal),
      bench.publisher.published(3, 1),
      bench.publisher.published(3, 10_000),
    ]
    await bench.hear('r2', 2)
    abort.abort()
    expect(await Promise.all(waiting.slice(0, 3))).toEqual([true, false, false])
    bench.publisher.halt()
    expect(await waiting[3]).toBe(false)
    expect(await bench.publisher.published(2, 1)).toBe(true)
  })
})

describe('Publisher, hostile peers', () => {
  it('drops invalid signatures, those of unknown peers, and swapped log and cosigner lines', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    const good = bench.linesOf('r2', 2)
    const bad: [string, SignatureLines][] = [
      ['r2', { ...good, rootHash: rootOf(5) }],
      ['r2', { ...good, size: 5 }],
      ['r3', good],
      ['r2', { ...good, logLine: good.cosignerLine, cosignerLine: good.logLine }],
      ['r2', { ...good, logLine: good.cosignerLine }],
      ['r2', { ...good, cosignerLine: bench.linesOf('r3', 2).cosignerLine }],
      ['r2', { ...good, logLine: bench.linesOf('r3', 2).logLine }],
      ['r2', { ...good, cosignerLine: `${good.cosignerLine}${good.cosignerLine}` }],
      ['r2', { ...good, cosignerLine: '' }],
      ['r9', bench.linesOf('r9', 2)],
    ]
    for (const [from, lines] of bad) bench.publisher.received(idOf(from), lines)
    await turns()
    expect(bench.published).toEqual([])
    expect(bench.faults).toEqual([])
    await bench.hear('r2', 2)
    expect(bench.sizes).toEqual([2])
  })

  it('limits the invalid signatures checked per peer and second, and keeps accepting messages from all peers', async () => {
    const bench = new Bench('r1')
    await bench.close(2, 3)
    const bad = { ...bench.linesOf('r2', 3), rootHash: rootOf(5) }
    for (let n = 0; n < 1000; n++) bench.publisher.received(idOf('r2'), bad)
    expect(bench.warnings).toBeGreaterThan(0)
    expect(bench.warnings).toBeLessThan(50)
    await bench.hear('r3', 2)
    expect(bench.sizes).toEqual([2])
    bench.clock.ms += 1_000
    await bench.hear('r2', 3)
    expect(bench.sizes).toEqual([2, 3])
  })

  it('publishes nothing while a peer signs another root and there is no quorum, and does not stop', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    await bench.hear('r2', 2, { log: 'other' })
    expect(bench.published).toEqual([])
    expect(bench.faults).toEqual([])
    expect(bench.errors).toHaveLength(1)
    await bench.hear('r3', 2)
    expect(bench.sizes).toEqual([2])
    expect(opened(bench.published[0]!.note).cosignatures).toHaveLength(2)
  })

  it.each(['before', 'after'])('stops with evidence when a quorum signed another root %s its own', async (when) => {
    const bench = new Bench('r1')
    if (when === 'after') await bench.close(2, 5)
    await bench.hear('r2', 5, { log: 'other' })
    await bench.hear('r3', 5, { log: 'other' })
    if (when === 'before') {
      bench.publisher.closed({ size: 2, rootHash: rootOf(2), transition: false })
      expect(() => bench.publisher.closed({ size: 5, rootHash: rootOf(5), transition: false })).toThrow(
        InvariantViolation,
      )
      return
    }
    expect(bench.faults).toHaveLength(1)
    const fault = bench.faults[0] as InvariantViolation
    expect(fault).toBeInstanceOf(InvariantViolation)
    expect(fault.details).toMatchObject({ size: 5, own: toHex(rootOf(5)), signed: toHex(rootOf(5, 'other')) })
    // The evidence convinces anyone who knows the keys.
    const notes = (fault.details['notes'] as string[]).map((note) => opened(note))
    expect(notes.map(({ checkpoint }) => toHex(checkpoint.rootHash))).toEqual(Array(2).fill(toHex(rootOf(5, 'other'))))
    expect(new Set(notes.map(({ cosignatures }) => cosignatures[0]!.key.name)).size).toBe(2)
    // And it has stopped.
    const sent = bench.sent.length
    await bench.hear('r2', 2)
    await bench.close(9)
    bench.publisher.tick()
    expect(bench.published).toEqual([])
    expect(bench.sent).toHaveLength(sent)
  })

  it('keeps the evidence that a peer signed two roots, and counts the peer for both', async () => {
    const bench = new Bench('r1')
    await bench.hear('r2', 2, { log: 'other' })
    await bench.hear('r2', 2)
    expect(bench.errors[0]?.['notes']).toHaveLength(2)
    for (const note of bench.errors[0]!['notes'] as string[]) opened(note)
    await bench.close(2)
    expect(bench.sizes).toEqual([2])
    await bench.hear('r3', 5, { log: 'other' })
    await bench.close(5)
    expect(bench.faults).toEqual([])
  })

  it('limits the signatures stored per peer, and keeps those of other peers', async () => {
    const bench = new Bench('r1')
    await bench.close(2)
    const self = nodeKeysOf('r2')
    const kept = new Cosignatures(names, () => [three])
    const end = 3 + sizesPerPeerMax + 20
    for (let size = 3; size < end; size++) {
      for (const log of size === 7 || size === end - 1 ? ['a', 'b', 'c'] : ['a']) {
        const lines = signLines(
          names,
          { peerId: self.peerId, logKey: self.log, cosignerKey: self.cosigner },
          { size, rootHash: rootOf(size, log) },
          1,
        )
        kept.add(kept.verify(self.peerId, lines), (each) => each === 7, 1)
      }
    }
    const sizes = Array.from({ length: end }, (_, size) => kept.by(three, size).length)
    expect(sizes[7]).toBe(2)
    expect(sizes.filter((count) => count > 0)).toHaveLength(sizesPerPeerMax + 1)
    expect(sizes.at(-1)).toBe(2)
    expect(sizes[8]).toBe(0)
  })

  it('ignores signatures for a past size at which no batch ended', async () => {
    const bench = new Bench('r1')
    await bench.close(2, 5)
    await bench.hear('r2', 4)
    await bench.hear('r3', 4)
    expect(bench.faults).toEqual([])
    expect(bench.published).toEqual([])
  })
})
