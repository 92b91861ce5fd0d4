import { encodeTrustPolicy } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { Cipherlog } from './cipherlog.ts'
import type { ConnectOptions } from './connect-options.ts'

const endpoints = ['https://127.0.0.1:1']
const trustPolicy = {
  version: 1 as const,
  cluster: new Uint8Array(32).fill(7),
  group: new Uint8Array(16),
  generation: 0,
  witnesses: [],
  witnessesRequired: 0,
}

test.each<[string, unknown, RegExp]>([
  ['nothing', undefined, /^endpoints must be a list/],
  ['one address as text', { endpoints: endpoints[0], trustPolicy }, /^endpoints must be a list/],
  ['no trust policy', { endpoints }, /^trustPolicy must be the result of decodeTrustPolicy\(\)/],
  [
    'the bytes of a trust policy',
    { endpoints, trustPolicy: encodeTrustPolicy(trustPolicy) },
    /^trustPolicy must be the result/,
  ],
  [
    'no time to read',
    { endpoints, trustPolicy, readMsMax: NaN },
    /^readMsMax must be a number of milliseconds above 0/,
  ],
])('Cipherlog.connect() refuses %s, and says what to give', async (_what, options, problem) => {
  await expect(Cipherlog.connect(options as ConnectOptions)).rejects.toThrow(problem)
})
