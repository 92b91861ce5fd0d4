import { useScheduler } from '@cipherlog/testkit/scheduled'
import { describe, expect, it } from 'vitest'
import { ManualClock } from '../consensus/raft-cluster.fixture.ts'
import { cosignerSetOf } from '../fixtures/cluster.fixture.ts'
import { Bench, converse, opened, turns } from './publisher.fixture.ts'

useScheduler()

const hourMs = 3_600_000
const alone = () => [cosignerSetOf(['r1'])]

/** A clock that can be set, while its monotonic time runs on. */
class SetClock extends ManualClock {
  aheadMs: number
  constructor(aheadMs: number) {
    super()
    this.aheadMs = aheadMs
  }
  override now(): number {
    return this.ms + this.aheadMs
  }
}

/** How many seconds each cosignature of the published note is ahead of the real time, in ascending order. */
function aheadIn({ published, clock }: Bench): number[] {
  const { cosignatures } = opened(published.at(-1)!.note)
  return cosignatures.map(({ timeSeconds }) => timeSeconds - Math.floor(clock.ms / 1000)).sort((a, b) => a - b)
}

describe.each([
  { log: 'the root log', isRenewed: true },
  { log: 'a group', isRenewed: false },
])('Publisher of $log, with wrong clocks', ({ isRenewed }) => {
  it('replaces its note from the future at the first tick after the clock is corrected', async () => {
    const clock = new SetClock(hourMs)
    const bench = new Bench('r1', { sets: alone, clock, isRenewed })
    await bench.close(2)
    expect(aheadIn(bench)).toEqual([3600])
    clock.aheadMs = 0
    for (let i = 0; i < 3; i++) {
      bench.publisher.tick()
      await turns()
    }
    expect(aheadIn(bench)).toEqual([0])
    expect(bench.sizes).toEqual([2, 2])
  })

  it('renews the note of the root log at the first tick after the host has slept', async () => {
    const clock = new SetClock(0)
    const bench = new Bench('r1', { sets: alone, clock, isRenewed })
    await bench.close(2)
    clock.aheadMs = 90_000
    for (let i = 0; i < 3; i++) {
      bench.publisher.tick()
      await turns()
    }
    expect([aheadIn(bench), bench.sizes]).toEqual(isRenewed ? [[90], [2, 2]] : [[0], [2]])
  })

  it('replaces a note from the future that it finds on its disk', async () => {
    const before = new Bench('r1', { sets: alone, clock: new SetClock(hourMs), isRenewed })
    await before.close(2)
    const start = { treeSize: 2, checkpoint: before.published[0]!.note }
    const bench = new Bench('r1', { sets: alone, signedHead: before.signedHead, start, isRenewed })
    await bench.close(2)
    expect(aheadIn(bench)).toEqual([0])
  })

  it('replaces the note of a majority whose clocks were ahead', async () => {
    const clock = new SetClock(hourMs)
    const [a, b] = [new Bench('r1', { clock, isRenewed }), new Bench('r2', { clock, isRenewed })]
    for (const bench of [a, b]) await bench.close(2)
    await converse(a, b)
    expect(aheadIn(a)).toEqual([3600, 3600])
    clock.aheadMs = 0
    await converse(a, b)
    expect([...aheadIn(a), ...aheadIn(b)]).toEqual([0, 0, 0, 0])
  })

  it.each([3600, -3600])('adds the third signature at once if one of the first two is off by %i s', async (off) => {
    const bench = new Bench('r1', { isRenewed })
    await bench.close(2)
    await bench.hear('r2', 2, { seconds: Math.floor(bench.clock.now() / 1000) + off })
    await bench.hear('r3', 2)
    expect(aheadIn(bench).filter((seconds) => seconds === 0)).toHaveLength(2)
  })

  it('does not write a note for each signature from the future', async () => {
    const bench = new Bench('r1', { isRenewed })
    await bench.close(2)
    await bench.hear('r3', 2)
    for (let i = 0; i < 5; i++) await bench.hear('r2', 2, { seconds: Math.floor(bench.clock.now() / 1000) + 3600 - i })
    expect(bench.sizes).toEqual([2])
  })
})
