import { EventEmitter } from 'node:events'
import type { ClientHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { tickMs, watchForSilence } from './silence.ts'

/** A link that carries a given number of bytes in a tick, in order. The other side answers pings as they arrive. */
class Link {
  bytesPerTick: number
  isWatched = false
  pings = 0
  readonly socket = Object.assign(new EventEmitter(), { bytesRead: 0, bytesWritten: 0 })
  readonly session = {
    closed: false,
    destroyed: false,
    ping: (answered: (error: Error | null) => void) => this.#ask(answered),
    settings: (_settings: object, answered: (error: Error | null) => void) => this.#ask(answered),
  }
  readonly gone = vi.fn(() => void this.socket.emit('close'))
  readonly #asked: { readonly at: number; readonly answered: (error: Error | null) => void }[] = []
  #arrived = 0

  constructor(bytesPerTick: number) {
    this.bytesPerTick = bytesPerTick
    watchForSilence(
      this.session as unknown as ClientHttp2Session,
      this.socket as unknown as Socket,
      this.gone,
      () => this.isWatched,
    )
  }

  #ask(answered: (error: Error | null) => void): void {
    this.pings++
    this.write(17)
    this.#asked.push({ at: this.socket.bytesWritten, answered })
  }

  write(bytes: number): void {
    this.socket.bytesWritten += bytes
  }

  /** Runs for a number of ticks, with `bytes` more to carry in each. */
  run(ticks: number, bytes = 0): void {
    for (let i = 0; i < ticks; i++) {
      this.write(bytes)
      this.#arrived = Math.min(this.socket.bytesWritten, this.#arrived + this.bytesPerTick)
      while (this.#asked[0] !== undefined && this.#asked[0].at <= this.#arrived) {
        this.socket.bytesRead += 17
        this.#asked.shift()!.answered(null)
      }
      vi.advanceTimersByTime(tickMs)
    }
  }
}

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

describe('watchForSilence()', () => {
  test.each([
    ['idle', 0],
    ['in use', 3_000],
    ['full', 8_000],
  ])('does not report a slow link that is %s', (_what, bytes) => {
    const link = new Link(8_192)
    link.run(500, bytes)
    expect(link.gone).not.toHaveBeenCalled()
  })

  test('pings more often only while a watch is open, and then detects a loss within nine ticks', () => {
    const link = new Link(8_192)
    const pingsIn = (ticks: number): number => {
      link.pings = 0
      link.run(ticks)
      return link.pings
    }
    expect(pingsIn(210)).toBe(10)
    link.isWatched = true
    expect(pingsIn(210)).toBe(70)
    link.isWatched = false
    expect(pingsIn(210)).toBeLessThanOrEqual(10)
    expect(link.gone).not.toHaveBeenCalled()
    link.isWatched = true
    link.run(2)
    link.bytesPerTick = 0
    link.run(9)
    expect(link.gone).toHaveBeenCalledOnce()
  })

  test.each([false, true])('does not report a slow link that carries a large proposal (watched: %s)', (isWatched) => {
    const link = new Link(30_000)
    link.isWatched = isWatched
    link.run(3)
    link.write(1_000_000)
    link.run(100)
    expect(link.gone).not.toHaveBeenCalled()
  })

  test.each([
    ['idle', 0, 0],
    ['in use', 2_000, 2_000],
    ['carrying much', 5_000_000, 100_000],
  ])('detects the loss of a link that was %s', (_what, before, after) => {
    const link = new Link(20_000_000)
    link.run(40, before)
    link.bytesPerTick = 0
    link.run(1, after)
    link.run(30)
    expect(link.gone).toHaveBeenCalledOnce()
  })

  test('detects a dead link sooner with an unanswered proposal than when idle', () => {
    const ticksUntilGone = (bytes: number): number => {
      const link = new Link(1_000_000)
      link.run(30)
      link.bytesPerTick = 0
      link.write(bytes)
      let ticks = 0
      for (; link.gone.mock.calls.length === 0; ticks++) link.run(1)
      return ticks
    }
    expect(ticksUntilGone(500)).toBeLessThan(ticksUntilGone(0))
  })

  test.each(['closed', 'destroyed'] as const)('ends a session that is %s but whose socket stays open', (state) => {
    const link = new Link(1_000_000)
    link.run(3)
    link.session[state] = true
    link.run(200)
    expect(link.gone.mock.calls.length).toBe(state === 'destroyed' ? 1 : 0)
    link.bytesPerTick = 0
    link.run(40)
    expect(link.gone).toHaveBeenCalledOnce()
  })
})
