import { CipherlogError, NotLeaderError, systemRandom, utf8 } from '@cipherlog/core'
import { expect, test } from 'vitest'
import type { Connection } from '../transport/connection.ts'
import { deliver } from './delivery.ts'
import type { RegistryView } from '../trust/registry-view.ts'
import { Replicas } from '../transport/replicas.ts'
import { JumpingClock } from '../fixtures/test-log.fixture.ts'

const endpoints = ['https://a.test', 'https://b.test', 'https://c.test']
const down = () => new CipherlogError('ERR_UNAVAILABLE', 'connect ECONNREFUSED')

/** The caller's error if no replica accepts the bytes. `errorAt` gives the answer of each endpoint. */
async function errorOf(errorAt: (address: string) => CipherlogError): Promise<unknown> {
  const clock = new JumpingClock()
  const dial = (address: string) =>
    ({ propose: () => Promise.reject(errorAt(address)), close: () => undefined }) as unknown as Connection
  const replicas = new Replicas({ endpoints, dial, clock, random: systemRandom, readMsMax: 1 })
  const options = { replicas, view: {} as RegistryView, clock, deadlineMs: 12_000 }
  return deliver({ kind: 3, signed: utf8('signed'), body: utf8(''), receipt: false }, 1, options).catch(
    (error: unknown) => error,
  )
}

test('without a quorum a writer is told that there is no leader, whichever replica was asked last', async () => {
  for (const up of endpoints) {
    expect(await errorOf((address) => (address === up ? new NotLeaderError(undefined) : down()))).toMatchObject({
      code: 'ERR_UNAVAILABLE',
      message: expect.stringMatching(/^No replica leads, so nothing can be written/) as string,
    })
  }
  expect(await errorOf(down)).toMatchObject({ message: 'connect ECONNREFUSED' })
})

test('without a quorum, a proposal that may have been appended still has an unknown outcome', async () => {
  const errorAt = (address: string) =>
    address === endpoints[0] ? new CipherlogError('ERR_TIMEOUT', 'x') : new NotLeaderError(undefined)
  expect(await errorOf(errorAt)).toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
})
