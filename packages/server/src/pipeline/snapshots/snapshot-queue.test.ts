import { expect, it } from 'vitest'
import { SnapshotQueue } from './snapshot-queue.ts'

function turnsOf() {
  const started: number[] = []
  const leftOut: number[] = []
  const errors: unknown[] = []
  const finish: { readonly resolve: () => void; readonly reject: (error: unknown) => void }[] = []
  const turns = new SnapshotQueue<number>({
    write: (due) => {
      started.push(due)
      return new Promise((resolve, reject) => finish.push({ resolve, reject }))
    },
    leaveOut: (due) => Promise.resolve(void leftOut.push(due)),
    onError: (error) => errors.push(error),
  })
  const finishNext = async () => {
    finish.shift()!.resolve()
    await new Promise((resolve) => setTimeout(resolve))
  }
  return { turns, started, leftOut, errors, finish, finishNext }
}

it('writes only the newest of the snapshots that fall due while another is being written', async () => {
  const { turns, started, leftOut, finishNext } = turnsOf()
  for (const due of [1, 2, 3, 4]) turns.add(due)
  expect(started).toEqual([1])
  await finishNext()
  expect([started, leftOut]).toEqual([
    [1, 4],
    [2, 3],
  ])
  await finishNext()
  turns.add(5)
  expect(started).toEqual([1, 4, 5])
})

it('queued snapshots are dropped on stop, and a failure is reported', async () => {
  const { turns, started, errors, finish, finishNext } = turnsOf()
  turns.add(1)
  turns.add(2)
  const ended = turns.end()
  await finishNext()
  await ended
  expect(started).toEqual([1])
  turns.add(3)
  const failure = new Error('disk')
  finish.shift()!.reject(failure)
  await turns.end()
  expect(errors).toEqual([failure])
})
