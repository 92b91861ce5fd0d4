import { CipherlogError, systemClock, systemRandom } from '@cipherlog/core'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import type { Connection, ReplicaStatus } from './connection.ts'
import { pollMembers } from './member-poll.ts'
import { Replicas } from './replicas.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const urlOf = (name: string): string => `https://${name}.test`
const rounds = (count: number) => vi.advanceTimersByTimeAsync(count * 5_000)

/** A client that knows the nodes `endpoints`. Each node that runs names the members that `says` has for it. */
function clientOf(...endpoints: string[]) {
  const says = new Map<string, () => string[]>()
  const world = { says, open: 0, status: {} as Partial<ReplicaStatus> }
  const dial = (address: string): Connection => {
    const name = new URL(address).hostname.split('.')[0]!
    world.open++
    const status = async () => {
      const peers = says
        .get(name)?.()
        .map((peerId) => ({ peerId, apiAddress: urlOf(peerId) }))
      if (peers === undefined) throw new CipherlogError('ERR_UNAVAILABLE', 'The replica is down.')
      return { cluster: 'ours', peerId: name, leaderId: name, peers, ...(name === 'a' && world.status) }
    }
    return { status, close: () => void world.open-- } as unknown as Connection
  }
  const replicas = new Replicas({
    endpoints: endpoints.map(urlOf),
    dial,
    clock: systemClock,
    random: systemRandom,
    readMsMax: 1000,
  })
  onTestFinished(() => replicas.close())
  pollMembers(replicas, 'ours')
  return { world, says, replicas, knows: (name: string) => replicas.addresses.includes(urlOf(name)) }
}

test('an idle client follows more replacements than it has room for addresses, and leaves no connection open', async () => {
  const { world, says, replicas, knows } = clientOf('n0')
  for (let i = 0; i < 100; i++) {
    says.clear()
    says.set(`n${i}`, () => [`n${i}`, `n${i + 1}`])
    await rounds(1)
    expect(knows(`n${i + 1}`)).toBe(true)
  }
  expect([replicas.addresses.length, knows('n0'), world.open]).toEqual([64, true, 0])
})

test('a replica that hides a member, and names ever new addresses, does not keep the client from knowing it', async () => {
  const { says, knows } = clientOf('a', 'b')
  let junk = 0
  says.set('a', () => Array.from({ length: 100 }, () => `junk${junk++}`))
  says.set('b', () => ['a', 'b', 'c'])
  await rounds(12)
  expect(knows('c')).toBe(true)
  says.delete('b')
  await rounds(30)
  expect(knows('c')).toBe(true)
})

test.each([
  { what: 'has no leader', status: { leaderId: undefined } },
  { what: 'is of another cluster', status: { cluster: 'theirs' } },
])('the others are asked at once if a replica $what', async ({ status }) => {
  const { world, says, knows } = clientOf('a', 'b')
  world.status = status
  says.set('a', () => ['a', 'x']).set('b', () => ['b', 'c'])
  await rounds(1)
  expect([knows('c'), knows('x')]).toEqual([true, !('cluster' in status)])
})

test('the poll ends with the handle', async () => {
  const { replicas } = clientOf('a')
  await rounds(1)
  replicas.close()
  expect(vi.getTimerCount()).toBe(0)
})

test('the timer of the poll does not keep the process alive', () => {
  vi.useRealTimers()
  const timers = () => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length
  const before = timers()
  clientOf('a')
  expect(timers()).toBe(before)
})
