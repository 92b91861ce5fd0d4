import { testGenesis } from '@cipherlog/client/test-log'
import { testWorld } from '@cipherlog/client/test-world'
import { CipherlogError } from '@cipherlog/core'
import { expect, test, vi } from 'vitest'
import { readReplaced, subjectAndExpiryOf } from './replacing.ts'

async function started(rulesVersion: number) {
  const log = await (await testWorld(await testGenesis({ rulesVersion }))).connect()
  const kv = log.kv('orders')
  await kv.put('a', 1, { subject: 'ada' })
  const failWith = (code: string) => vi.spyOn(kv, 'get').mockRejectedValue(new CipherlogError(code, 'It has failed.'))
  return { log, kv, failWith, [Symbol.asyncDispose]: () => log.close() }
}

test.each([7, 8])('under rules %i, a put that drops the subject is refused', async (rules) => {
  await using world = await started(rules)
  const { log, kv } = world
  await readReplaced(log, kv, 'a', {})
  await expect(kv.put('a', 2, subjectAndExpiryOf({}))).rejects.toMatchObject({ code: 'ERR_REJECTED_OMITTED' })
  await kv.put('a', 3, subjectAndExpiryOf({ withoutSubject: true }))
  expect((await kv.get('a'))?.subjectId).toBeUndefined()
})

test('under rules 7, a put whose read fails is refused, unless the client may not read, or states both options', async () => {
  await using world = await started(7)
  const { log, kv, failWith } = world
  for (const code of ['ERR_TIMEOUT', 'ERR_UNAVAILABLE']) {
    failWith(code)
    await expect(readReplaced(log, kv, 'a', { subject: 'ada' })).rejects.toThrow('--without-expiry')
    await expect(readReplaced(log, kv, 'a', { subject: 'ada', withoutExpiry: true })).resolves.toBeUndefined()
  }
  for (const code of ['ERR_POLICY_READ', 'ERR_KEY_MISSING']) {
    failWith(code)
    await expect(readReplaced(log, kv, 'a', {})).resolves.toBeUndefined()
  }
})

test('under rules 8, a put needs no read', async () => {
  await using world = await started(8)
  const get = world.failWith('ERR_UNAVAILABLE')
  await readReplaced(world.log, world.kv, 'a', {})
  expect(get).not.toHaveBeenCalled()
})
