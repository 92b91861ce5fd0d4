import { sleep } from '@cipherlog/core'
import { describe, expect, it } from 'vitest'
import { hostClock } from './clock.ts'

describe('hostClock()', () => {
  it('runs zero-delay timers together, before the nextTick callbacks that they schedule', async () => {
    const clock = hostClock()
    const order: string[] = []
    for (const name of ['a', 'b']) {
      clock.after(0, () => {
        order.push(name)
        process.nextTick(() => order.push(`after ${name}`))
        clock.after(0, () => order.push(`next ${name}`))
      })
    }
    await expect.poll(() => order).toEqual(['a', 'b', 'after a', 'after b', 'next a', 'next b'])
  })

  it('does not run a cancelled timer, even if an earlier timer of the same turn cancels it', async () => {
    const clock = hostClock()
    const order: string[] = []
    clock.after(0, () => order.push('cancelled at once'))()
    clock.after(0, () => cancel())
    const cancel = clock.after(0, () => order.push('cancelled in the turn'))
    clock.after(0, () => order.push('kept'))
    await sleep(clock, 0)
    expect(order).toEqual(['kept'])
  })
})
