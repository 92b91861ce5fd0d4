/** Namespaces without deletion. */
import { encode } from '@cipherlog/core'
import { commandArguments, suites } from '@cipherlog/format'
import { expect, onTestFinished, test } from 'vitest'
import { testWorld } from '../fixtures/test-world.fixture.ts'

const definition = { name: 'meters', machine: 'kv', suite: suites.hpkeXwing, noDelete: true }

test('a value cannot be deleted or expire, whatever a client sends, and can be erased', async () => {
  const { operator, keyset, connect } = await testWorld()
  await operator.createNamespace({ ...definition, keyset })
  const log = await connect()
  onTestFinished(() => log.close())
  const meters = log.kv('meters')
  await meters.put('gas', 900)
  for (const refused of [
    () => meters.delete('gas'),
    () => meters.put('gas', 900, { expiresIn: '1s' }),
    () => log.transaction((tx) => tx.delete(meters, 'gas')),
  ]) {
    await expect(refused()).rejects.toMatchObject({ code: 'ERR_POLICY_NO_DELETE' })
  }
  const { lowLevel } = log
  const put = (await lowLevel.sealPut('meters', 'gas', 1)).at(-1)!
  const args = encode(commandArguments, { expiry: { type: 'after', ms: 1 } })
  const forged = [{ op: 'delete' }, { args }].map((change) => ({ ...put, head: { ...put.head, ...change } }))
  expect((await lowLevel.proposeBundle(await lowLevel.sealBundle(forged))).verdictNames).toEqual(['command', 'command'])
  expect((await meters.get('gas'))?.value).toBe(900)
  await meters.erase('gas')
  expect(await meters.get('gas')).toBeUndefined()
})

test('a namespace without deletion needs the machine kv', async () => {
  const { operator, keyset } = await testWorld()
  for (const other of [{ machine: 'log' }, { noDelete: false }]) {
    await expect(operator.createNamespace({ ...definition, keyset, ...other })).rejects.toThrow('noDelete: true')
  }
})
