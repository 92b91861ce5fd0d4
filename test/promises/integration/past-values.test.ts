/** An export of a `kv` namespace at a time has the values of that time, and names each one that is no longer kept. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Kv, MissingValue } from '@cipherlog/client'
import { expect, test } from 'vitest'
import { clusterOf } from '../../support/lossy-cluster.ts'

async function now(): Promise<number> {
  await sleep(20)
  return sleep(20, Date.now())
}

async function stateAt(kv: Kv, time: number, allPartitions = true) {
  const [values, missing]: [Record<string, unknown>, MissingValue[]] = [{}, []]
  for await (const { partition, name, value } of kv.listAt(time, {
    allPartitions,
    onMissing: (each) => missing.push(each),
  }))
    values[partition === undefined ? name : `${partition}/${name}`] = value
  return {
    values,
    missing: Object.fromEntries(missing.map(({ position, reason, name }) => [position, [reason, name]])),
  }
}

test('the values of a time survive a new name key, a split and a restore, which repeats an erasure', async () => {
  const { folder, cipherlog, open, split } = await clusterOf(1)
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  const empty = await now()
  let log = await open()
  for (const name of ['kept', 'replaced', 'deleted']) await log.kv('orders').put(name, 1)
  const erased = await log.kv('orders').put('erased', 1)
  const ofSubject = await log.kv('orders').put('of a subject', 1, { subject: 'ada' })
  await log.kv('orders', { partition: 'acme' }).put('kept', 1)
  const first = await now()
  await log.close()
  await cipherlog('keys', 'rotate-names')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  await split('orders')
  log = await open()
  await log.kv('orders').put('replaced', 2)
  await log.kv('orders').delete('deleted')
  await log.kv('orders').put('added', 2)
  const second = await now()
  await cipherlog('backup', join(folder, 'backup'))
  await log.kv('orders').erase('erased')
  await log.untilErased(await log.eraseSubject('ada'), { timeoutMs: 120_000 })
  await log.close()
  await cipherlog('down')
  await cipherlog('restore', join(folder, 'backup'), '--nodes', '1')
  await cipherlog('up', '--detach')

  await using restored = await open()
  const orders = restored.kv('orders')
  await orders.put('added', 3)
  const third = await now()
  await orders.put('kept', 4)
  const missing = { [erased.position]: ['erased', undefined], [ofSubject.position]: ['erased', undefined] }
  const kept = { kept: 1, 'acme/kept': 1 }
  expect(await stateAt(orders, empty)).toEqual({ values: {}, missing: {} })
  expect(await stateAt(orders, first)).toEqual({ values: { ...kept, replaced: 1, deleted: 1 }, missing })
  expect(await stateAt(orders, second)).toEqual({ values: { ...kept, replaced: 2, added: 2 }, missing })
  expect(await stateAt(orders, third)).toEqual({ values: { ...kept, replaced: 2, added: 3 }, missing: {} })
  expect((await stateAt(orders, third, false)).values).toEqual({ kept: 1, replaced: 2, added: 3 })
  const acme = restored.kv('orders', { partition: 'acme' })
  expect(await stateAt(acme, first, false)).toEqual({ values: { 'acme/kept': 1 }, missing: {} })
  await expect(orders.listAt(third + 3_600_000).next()).rejects.toMatchObject({ code: 'ERR_EXPORT_RANGE' })
})

test('an export names the values that retention, an erasure or a loss has taken since, and does not pass for whole', async () => {
  const { folder, directory, attempt, cipherlog, bodyAt, open, losses } = await clusterOf(1)
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  await cipherlog('namespaces', 'create', 'rates', '--machine', 'kv', '--keep', 'newest')
  const writer = await open()
  const [orders, gone] = [writer.kv('orders'), writer.kv('orders', { partition: 'gone' })]
  await orders.put('kept', 1)
  await orders.put('expired', 1, { expiresIn: 1 })
  await orders.put('erased before', 1)
  await orders.erase('erased before')
  await gone.put('erased before', 1)
  await writer.erasePartition('gone', { namespaces: ['orders'] })
  const [lost, ofPartition] = [await orders.put('lost', 1), await gone.put('erased later', 1)]
  const dropped = await writer.kv('rates').put('euro', 1)
  const time = await now()
  await orders.put('lost', 2)
  await writer.kv('rates').put('euro', 2)
  await writer.untilErased(await writer.erasePartition('gone', { namespaces: ['orders'] }), { timeoutMs: 120_000 })
  await writer.close()
  await cipherlog('down')
  for (const { position } of [lost, dropped]) bodyAt(1, position).overwrite()
  for (const marker of fs.globSync(join(directory, '**/trail-open'))) fs.rmSync(marker)
  await cipherlog('up', '--detach')
  await cipherlog('cluster', 'accept-loss', ...(await losses()).losses.map(({ name }) => name))

  await using log = await open()
  expect(await stateAt(log.kv('rates'), time)).toEqual({
    values: {},
    missing: { [dropped.position]: ['retention', 'euro'] },
  })
  expect(await stateAt(log.kv('orders'), time)).toEqual({
    values: { kept: 1 },
    missing: { [lost.position]: ['lost', 'lost'], [ofPartition.position]: ['erased', undefined] },
  })

  const file = join(folder, 'orders.csv')
  const words = ['export', 'orders', '--until', new Date(time).toISOString(), '--out', file]
  const missing = [{ position: lost.position, reason: 'lost', name: 'lost' }, { position: ofPartition.position }]
  const named = expect.stringMatching(
    new RegExp(`${lost.position}.*"lost", is lost[^]*${ofPartition.position}.*is erased`),
  )
  expect(await attempt(...words)).toMatchObject({ code: 1, err: named })
  expect(JSON.parse((await attempt('--json', ...words)).err)).toMatchObject({
    error: { code: 'ERR_EXPORT_INCOMPLETE', details: { missing } },
  })
  expect(fs.existsSync(file)).toBe(false)
  expect(await attempt(...words, '--skip-unreadable')).toMatchObject({ code: 0, err: named })
  expect(fs.readFileSync(file, 'utf8')).toMatch(/\r\nkept,[^\r]*,1\r\n$/)
  fs.rmSync(file)
  expect(JSON.parse(await cipherlog('--json', ...words, '--skip-unreadable'))).toMatchObject({ records: 1, missing })
  const onlyMissing = ['export', 'rates', '--until', words[3]!, '--format', 'csv', '--skip-unreadable']
  expect((await attempt(...onlyMissing)).err).toContain('is past its retention')
  const period = { since: time, until: Date.now() }
  for (const [namespace, why] of Object.entries({ rates: 'past its retention', orders: 'lost' }))
    await expect(log.undo(namespace, period)).rejects.toThrow(new RegExp(`had a value that is ${why}.*--skip-missing`))
  expect(await log.undo('rates', { ...period, skipMissing: true })).toMatchObject({
    changes: [],
    left: [{ name: 'euro' }],
  })
  for (const flags of [
    ['--until', '17.0'],
    ['--since', '1h'],
  ])
    expect((await attempt('export', 'orders', ...flags)).code).toBe(2)
})
