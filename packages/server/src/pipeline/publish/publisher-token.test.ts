import { CipherlogError } from '@cipherlog/core'
import { publicKeyOf, sign, useExternalKey } from '@cipherlog/crypto/signature'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, test } from 'vitest'
import { nodeKeysOf } from '../fixtures/cluster.fixture.ts'
import { Bench, turns } from './publisher.fixture.ts'

useScheduler()

function withToken() {
  const token = { isAway: false, asked: 0 }
  const { log } = nodeKeysOf('r1')
  const logKey = useExternalKey({
    publicKey: publicKeyOf(log),
    sign(message) {
      token.asked++
      if (token.isAway) throw new CipherlogError('ERR_TOKEN', 'The token t is not there.')
      return sign(log, message)
    },
  })
  return { token, bench: new Bench('r1', { logKey }) }
}

test('a replica whose token is unavailable publishes what the others sign, and signs when the token returns', async () => {
  const { token, bench } = withToken()
  token.isAway = true
  await bench.close(4)
  await bench.close(9)
  for (const peer of ['r2', 'r3']) await bench.hear(peer, 4)
  await bench.hear('r2', 9)
  expect([bench.sizes, bench.signedSizes, token.asked]).toEqual([[4], [], 1])
  expect(bench.publisher.problems()).toMatchObject([
    { code: 'token-fails', says: expect.stringContaining('not there') },
  ])
  token.isAway = false
  bench.publisher.tick()
  await turns()
  expect([bench.sizes, bench.publisher.problems(), bench.faults]).toEqual([[4, 9], [], []])
})

test('an unavailable token does not stop the replica when an unchanged size is signed again', async () => {
  const { token, bench } = withToken()
  await bench.close(4)
  token.isAway = true
  bench.clock.ms += 20_000
  bench.publisher.tick()
  expect(bench.publisher.problems()).toMatchObject([{ code: 'token-fails' }])
  token.isAway = false
  bench.publisher.tick()
  await turns()
  expect([bench.publisher.problems(), bench.faults]).toEqual([[], []])
})
