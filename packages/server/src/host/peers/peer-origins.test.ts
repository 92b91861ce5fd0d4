import { expect, test } from 'vitest'
import { PeerOrigins } from './peer-origins.ts'

/** A peer connects twenty times, from these hosts in turn, and closes no connection. */
function connecting(everyMs: number, ...hosts: string[]) {
  const time = { ms: 0 }
  const origins = new PeerOrigins({ monotonic: () => time.ms })
  for (let i = 0; i < 20; i++) origins.opened('a1', { host: hosts[i % hosts.length]!, heardAt: (time.ms += everyMs) })
  return { origins, time }
}

test('a clone is reported with both hosts, until it has stopped', () => {
  const { origins, time } = connecting(100, '10.0.0.1', '10.0.0.2')
  expect(origins.problems()).toMatchObject([{ says: 'replica a1 runs twice, on 10.0.0.1 and on 10.0.0.2' }])
  time.ms += 10_000
  expect(origins.problems()).toEqual([])
})

test('a replica that loses its connection again and again is not taken for a clone', () => {
  expect(connecting(3_000, '10.0.0.1').origins.problems()).toEqual([])
})

test('a silent connection does not show that its replica runs', () => {
  const { origins, time } = connecting(3_000, '10.0.0.1')
  expect(origins.of('a1')).toBe('on 10.0.0.1')
  time.ms += 3_000
  expect(origins.of('a1')).toBeUndefined()
})
