import { setTimeout } from 'node:timers/promises'
import { verdicts } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { RejectedError } from '../model/errors.ts'
import type { LogView } from '../verify/log-view.ts'
import { NameKeyBarrier } from './name-key-barrier.ts'

const origin = 'example.test/log/0'
const rejection = new RejectedError(verdicts.nameKey, `${origin}#7.0`)

/** A view whose replicas publish `unpublished` only to a client that waits for leaf 7. */
function viewOf(nameKeys: string[], unpublished: string[] = []): LogView {
  const current = { registry: { nameKeys } }
  return {
    current,
    trusted: { origin },
    past: async (leaf: number) => void (leaf === 7 && nameKeys.push(...unpublished.splice(0))),
    find: async (select: (view: unknown) => unknown) => select(current),
  } as unknown as LogView
}

/** A write that is rejected once. */
function rejectedOnce(): () => Promise<string> {
  let attempts = 0
  return async () => (++attempts === 1 ? Promise.reject(rejection) : 'applied')
}

test('a write that a new name key overtakes waits until the key is published', async () => {
  const barrier = new NameKeyBarrier(viewOf(['first'], ['second']))
  await expect(barrier.take(rejectedOnce())).resolves.toBe('applied')
})

test('a write is repeated if the name key is replaced while it waits for earlier writes', async () => {
  const nameKeys = ['first']
  const barrier = new NameKeyBarrier(viewOf(nameKeys))
  const earlier = Promise.withResolvers<void>()
  void barrier.take(() => earlier.promise)
  nameKeys.push('second')
  const waiting = barrier.take(rejectedOnce())
  nameKeys.push('third')
  earlier.resolve()
  await expect(waiting).resolves.toBe('applied')
})

test('writes that are rejected together are repeated in their order, whichever wait would end first', async () => {
  const view = viewOf(['first'], ['second'])
  const { past } = view
  const delaysMs = [20, 0]
  view.past = (leaf) => setTimeout(delaysMs.shift()).then(() => past(leaf))
  const barrier = new NameKeyBarrier(view)
  const applied: number[] = []
  await Promise.all(
    [1, 2].map((value) => {
      const write = rejectedOnce()
      return barrier.take(() => write().then(() => applied.push(value)))
    }),
  )
  expect(applied).toEqual([1, 2])
})

test('without a newer name key the caller gets the rejection', async () => {
  await expect(new NameKeyBarrier(viewOf(['first'])).take(rejectedOnce())).rejects.toBe(rejection)
})
