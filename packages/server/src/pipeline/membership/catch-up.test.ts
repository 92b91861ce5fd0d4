import { NotLeaderError } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { CatchUp } from './catch-up.ts'

test('a follower is unready until it reaches a recent commit index of its leader', async () => {
  let [ms, barrier] = [0, Promise.withResolvers<void>()]
  const caughtUp = () => (barrier = Promise.withResolvers()).promise
  const catchUp = new CatchUp({
    selfId: 'a1',
    isFollowing: () => true,
    caughtUp,
    monotonic: () => ms,
    onFatal: () => expect.unreachable(),
  })
  const attempt = async (takesMs: number, error?: Error) => {
    catchUp.tick()
    expect(catchUp.problems()).toMatchObject([{ code: 'catching-up', isUnready: true }])
    ms += takesMs
    if (error === undefined) barrier.resolve()
    else barrier.reject(error)
    await Promise.resolve()
  }
  await attempt(10, new NotLeaderError(undefined))
  await attempt(90_000)
  await attempt(300)
  expect(catchUp.problems()).toEqual([])
})

test('a replica that has led stays ready when another one takes over', () => {
  let isFollowing = false
  const never = () => expect.unreachable()
  const catchUp = new CatchUp({
    selfId: 'a1',
    isFollowing: () => isFollowing,
    caughtUp: never,
    monotonic: () => 0,
    onFatal: never,
  })
  catchUp.tick()
  isFollowing = true
  catchUp.tick()
  expect(catchUp.problems()).toEqual([])
})
