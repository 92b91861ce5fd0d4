/** The commands wait for the lost entry until their time limits end. */
import { expect, test } from 'vitest'
import { runningNode } from '../../support/lossy-cluster.ts'

test('an index that has lost an entry answers again after a rebuild, which says what it cannot remove', async () => {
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

  expect(await attempt('indexes', 'rebuild', 'orders', 'customer')).toMatchObject({
    code: 69,
    err: expect.stringContaining(
      'The index customer is rebuilt, and answers lookups, but some old entries may be left',
    ),
  })
  const { entries } = await use((log) => log.kv('orders').findPage('customer', 'ann'))
  expect(entries.map(({ name }) => name)).toEqual(['b'])
  expect(await attempt('indexes', 'check', 'orders')).toMatchObject({
    code: 69,
    err: expect.stringContaining('The check of 1 record has found 0 missing entries'),
  })
}, 600_000)
