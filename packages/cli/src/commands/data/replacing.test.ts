import type { CallOptions } from '@cipherlog/client'
import { testWorld } from '@cipherlog/client/test-world'
import { CipherlogError } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { subjectAndExpiryOf } from './replacing.ts'

test('a put over a slow line is still refused if it drops the subject', async () => {
  const world = await testWorld()
  await using log = await world.connect()
  const kv = log.kv('orders')
  await kv.put('a', 1, { subject: 'ada' })
  const slow = {
    async get(name: string, { timeoutMs = Infinity }: CallOptions = {}) {
      if (timeoutMs < 10_000) throw new CipherlogError('ERR_TIMEOUT', 'The call timed out.')
      return kv.get(name)
    },
  }
  const options = await subjectAndExpiryOf(slow, 'a', {})
  await expect(kv.put('a', 2, options)).rejects.toMatchObject({ code: 'ERR_POLICY_OMITTED' })
})

test('a put whose read fails is refused, unless the client may not read, or states both the subject and the expiry', async () => {
  const failing = (code: string) => ({ get: () => Promise.reject(new CipherlogError(code, 'It has failed.')) })
  for (const code of ['ERR_TIMEOUT', 'ERR_UNAVAILABLE'])
    await expect(subjectAndExpiryOf(failing(code), 'a', { subject: 'ada' })).rejects.toThrow('--without-expiry')
  for (const code of ['ERR_POLICY_READ', 'ERR_KEY_MISSING'])
    expect(await subjectAndExpiryOf(failing(code), 'a', {})).toEqual({})
  const stated = await subjectAndExpiryOf(failing('ERR_TIMEOUT'), 'a', { subject: 'ada', withoutExpiry: true })
  expect(stated).toEqual({ subject: 'ada', expiresAt: null })
})
