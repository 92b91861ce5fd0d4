import { describe, expect, it } from 'vitest'
import { ClusterTime } from './cluster-time.ts'
import { jumpLastsMs, steadyTimeOf } from './steady-clock.ts'

const [start, day] = [1_700_000_000_000, 86_400_000]

/** The time on node `a`, whose clock is ahead by the first offset. An undefined offset is that of a peer that never answered. */
function nodeWith(offsets: readonly (number | undefined)[], self = 'a') {
  const host = { passedMs: 0, aheadMs: offsets[0]! }
  const clock = { now: () => start + host.passedMs + host.aheadMs, monotonic: () => host.passedMs }
  const steady = (of: typeof clock) => steadyTimeOf(of, clock.monotonic)
  const time = new ClusterTime({ ...clock, steadyNow: steady(clock) }, steady)
  const ids = offsets.map((_, i) => 'abcde'[i]!)
  time.setVoters(self, ids)
  const hear = (id: string, aheadMs: number, isFirst = false) =>
    time.record(id, start + host.passedMs + aheadMs, isFirst)
  for (const [i, offset] of offsets.entries()) if (i > 0 && offset !== undefined) hear(ids[i]!, offset, true)
  const errors = () => [time.now(), time.expiryNow()].map((each) => each - start - host.passedMs)
  return { time, host, hear, errors }
}

describe('ClusterTime', () => {
  it.each([
    [day, 0, 0],
    [-day, 0, 0],
    [0, day, 0],
    [0, 0, -day],
    [5_000, 0, 0],
    [day, 0, -day, 0, 0],
    [0, 0, undefined],
    [0, 0, undefined, undefined, undefined],
    [0],
  ])('is right if the clocks are off by %j, %j, %j', (...offsets) => {
    const { errors, host } = nodeWith(offsets)
    host.passedMs += day
    expect(errors()).toEqual([0, 0])
  })

  it('prefers the own clock to a median that is near it', () => {
    expect(nodeWith([0, 900, 800]).errors()).toEqual([0, 0])
  })

  it('does not count the clock of a node that does not vote', () => {
    expect(nodeWith([day, 0, 0], 'learner').errors()).toEqual([0, 0])
  })

  it('leaves expiry to log time while it knows no other clock', () => {
    expect(nodeWith([day, undefined, undefined]).time.expiryNow()).toBe(0)
  })

  it.each([day, -day])(
    'refuses to decide between two clocks that differ by %i ms, until it knows a third',
    (offset) => {
      const { time, hear, errors } = nodeWith([offset, 0, undefined])
      expect(() => time.expiryNow()).toThrow(expect.objectContaining({ code: 'ERR_UNAVAILABLE' }))
      hear('c', 0, true)
      expect(errors()).toEqual([0, 0])
    },
  )

  it('lets values expire by a jump of most clocks only once it has lasted', () => {
    const { host, hear, errors } = nodeWith([0, 0, 0])
    for (const id of ['b', 'c']) hear(id, day)
    expect(errors()).toEqual([day, 0])
    host.passedMs += jumpLastsMs
    expect(errors()).toEqual([day, day])
    for (const id of ['b', 'c']) hear(id, 0)
    expect(errors()).toEqual([0, 0])
  })

  it('stays right when the own clock jumps, and when it is corrected', () => {
    const { host, errors } = nodeWith([0, 0, 0])
    for (const aheadMs of [day, 0, -day, 0]) {
      host.aheadMs = aheadMs
      expect(errors()).toEqual([0, 0])
      host.passedMs += jumpLastsMs
      expect(errors()).toEqual([0, 0])
    }
  })
})

describe('the time for log stamps', () => {
  it.each([
    [[day, day, 0, 0, 0], start, true],
    [[-day, -day, 0, 0, 0], start, true],
    [[0, 0, 0, undefined, undefined], start, true],
    [[day, day, 0, 0, undefined], start, false],
    [[day, day, 0, undefined, undefined], start, false],
    [[0, 0, -day, undefined, undefined], start - day, false],
    [[day, day, undefined, undefined, undefined], 0, false],
    [[day, day, 0, 0], start, true],
    [[day, undefined, undefined], 0, false],
  ])('with clocks that are off by %j is %i, and known: %s', (offsets, stamp, isKnown) => {
    const { time } = nodeWith(offsets)
    expect([time.stampNow(), time.stampMax(), time.isKnown()]).toEqual([stamp, stamp + 2000, isKnown])
  })

  it('runs on while the node is cut off', () => {
    const { time, host } = nodeWith([day, day, 0, 0, 0])
    host.passedMs += day
    expect([time.stampNow(), time.isKnown()]).toEqual([start + day, true])
  })

  it('is not moved forward by the last reading of a silent peer', () => {
    const { time, host, hear } = nodeWith([0, day, 0])
    host.passedMs += 20_000
    hear('c', day, true)
    expect(time.stampNow()).toBe(start + 20_000)
  })

  it('is unknown after the host has slept, until a majority has answered again', () => {
    let sleptMs = 0
    const time = new ClusterTime({ now: () => start + sleptMs, monotonic: () => 0 })
    time.setVoters('a', ['a', 'b', 'c', 'd', 'e'])
    for (const id of 'bcde') time.record(id, start, true)
    sleptMs = day
    time.record('b', start + day, false)
    expect([time.stampNow(), time.isKnown()]).toEqual([start, false])
    time.record('c', start + day, false)
    expect([time.stampNow(), time.isKnown()]).toEqual([start + day, true])
  })
})

it('a slow answer does not confirm a clock that is ahead', () => {
  // The true time is 100 s. One peer was paused for three seconds before it answered.
  const time = new ClusterTime({ now: () => 101_200, monotonic: () => 0 })
  time.setVoters('self', ['self', 'quick', 'paused'])
  time.record('quick', 100_000, true)
  time.record('paused', 101_500, true, 1_500)
  expect(time.agreedNow()).toBe(100_000)
})
