import { beforeEach, expect, test } from 'vitest'
import { CommitDemand } from './commit-demand.ts'

let now: number
let told: [leader: string, isAwaited: boolean][]
let demand: CommitDemand
beforeEach(() => {
  ;[now, told] = [0, []]
  demand = new CommitDemand({ monotonic: () => now }, (...report) => told.push(report))
})

test('a follower without clients says so every five seconds while entries arrive, and to each new leader', () => {
  for (; now <= 5_000; now += 100) demand.appended('a')
  demand.appended('b')
  expect(told).toEqual([
    ['a', false],
    ['a', false],
    ['b', false],
  ])
})

test('the first reader is reported at once, without a further entry', () => {
  demand.appended('a')
  demand.readBegan()
  demand.readBegan()
  expect(told).toEqual([
    ['a', false],
    ['a', true],
  ])
})

test('a watcher counts for as long as it waits, and for five seconds after that', () => {
  demand.readBegan()
  now = 60_000
  demand.appended('a')
  demand.readEnded()
  now += 4_999
  demand.appended('a')
  expect(told).toEqual([['a', true]])
  now++
  demand.appended('a')
  expect(told.at(-1)).toEqual(['a', false])
})

test('a report is repeated after the connection to the leader was lost', () => {
  demand.readBegan()
  for (const peer of ['b', 'b', 'a']) {
    demand.reconnected(peer)
    demand.appended('a')
  }
  expect(told).toEqual([
    ['a', true],
    ['a', true],
  ])
})
