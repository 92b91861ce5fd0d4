/** The work on an index passes over an entry whose loss the operators have accepted. */
import { expect, test } from 'vitest'
import { runningNode } from '../../support/lossy-cluster.ts'

test('an index that has lost an entry answers again after a rebuild, and each command counts that entry', async () => {
  const { attempt, cipherlog, use, loseAndAccept, bodyAt } = await runningNode()
  await cipherlog('indexes', 'create', 'orders', 'customer', '--field', 'customer')
  const { position } = await use(async (log) => {
    const done = await log.kv('orders').put('a', { customer: 'ann' })
    await (await log.kv('orders').put('b', { customer: 'ann' })).receipt({ published: true })
    return done
  })
  await cipherlog('down')
  bodyAt(1, position).overwrite()
  await cipherlog('up', '--detach')
  await loseAndAccept(position)
  await use((log) => log.kv('orders').erase('a'))

  const counted = { code: 0, out: expect.stringMatching(/"lost":1\b|cannot be deleted: 1\./) }
  expect(await attempt('indexes', 'rebuild', 'orders', 'customer')).toMatchObject(counted)
  const { entries } = await use((log) => log.kv('orders').findPage('customer', 'ann'))
  expect(entries.map(({ name }) => name)).toEqual(['b'])
  expect(await attempt('indexes', 'check', 'orders')).toMatchObject(counted)
  expect(await attempt('indexes', 'drop', 'orders', 'customer')).toMatchObject(counted)
}, 600_000)
