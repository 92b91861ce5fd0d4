import { CipherlogError } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { testWorld } from '../fixtures/test-world.fixture.ts'

const refused = new CipherlogError('ERR_UNAVAILABLE', 'No process listens.', {
  cause: Object.assign(new Error('connect'), { code: 'ECONNREFUSED' }),
})

test('the first write keeps retrying through a restart that lasts longer than the read timeout', async () => {
  const { testLog, connect } = await testWorld()
  const log = await connect({ readMsMax: 1 })
  let refusals = 3
  testLog.intercept = ({ method }, next) => (method === 'session' && refusals-- > 0 ? Promise.reject(refused) : next())
  await expect(log.kv('orders').put('a', 1)).resolves.toMatchObject({ verdict: 'applied' })
  expect(refusals).toBeLessThan(0)
})
