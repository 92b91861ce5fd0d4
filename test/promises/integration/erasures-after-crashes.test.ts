/** Erasures of which a crash or the loss of a group has left no published command. */
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { toHex } from '@cipherlog/core'
import { expect, onTestFinished, test } from 'vitest'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { command, open } from '../../conformance/verifier/live-cluster.ts'
import { startProcesses, type ProcessOptions } from '../../integration/processes.ts'
import { entriesOnDisk, flipBit } from '../../support/wal-files.ts'

async function start(options: ProcessOptions) {
  const cluster = await startProcesses(options)
  const cipherlog = (line: string) => command(cluster, line)
  onTestFinished(async () => {
    await cluster.stopNodes()
    await cipherlog('down')
    await cluster.close()
  })
  return { cluster, cipherlog, beside: (name: string) => join(cluster.directory, '..', name) }
}

test('a restore and an export name an erasure that only a write-ahead log has, and a rescue applies it', async () => {
  let idleMarkMs = 1000
  const startWith = () => ['env', `CIPHERLOG_TUNING_IDLE_MARK_MS=${idleMarkMs}`]
  const { cluster, cipherlog, beside } = await start({ nodes: 1, startWith })
  await cipherlog('namespaces create people --machine kv')
  {
    await using log = await open(cluster)
    for (const name of ['ada', 'bob']) await log.kv('people').put(name, 'secret')
    await cipherlog(`backup ${beside('saved')}`)
    await cluster.stop(1)
    idleMarkMs = 60_000
    await cluster.start(1)
    await log.kv('people').erase('ada')
    // A long flush waits for all earlier headers. Until then, the doublewrite file would repair damage to the erasure.
    await log.kv('people').put('cy', 'x'.repeat(40_000))
    await cluster.kill(1)
  }
  await expect(cipherlog(`erase --export ${beside('list')}`)).rejects.toThrow('only in the write-ahead log')
  const restore = (more: string) => cipherlog(`--json restore ${beside('saved')} ${more}`)
  await cp(cluster.nodes[0]!.dataDirectory, beside('damaged'), { recursive: true })
  await writeFile(join(beside('damaged'), 'identity.json'), '{')
  expect(await restore(`--dry-run --erasures ${beside('damaged')}`)).toContain('damaged was not searched for erasures')
  await expect(cipherlog(`erase --export ${beside('list')} --from ${beside('damaged')}`)).rejects.toThrow(
    /may lack others.*damaged was not searched/s,
  )
  const erasure = (await entriesOnDisk(cluster.nodes[0]!)).at(-2)!
  await flipBit(erasure)
  await expect(cipherlog(`erase --export ${beside('list')}`)).rejects.toThrow('which may be erasures')
  expect(await restore('--dry-run')).toMatch(/"mayHaveReturned":\["erasures"\]/)
  await flipBit(erasure)
  expect(await restore('--dry-run')).toMatch(/an erasure that no trail has yet/)
  await expect(restore(`--dry-run --erasures ${cluster.nodes[0]!.dataDirectory}`)).rejects.toThrow(
    'ERR_BACKUP_ERASURES',
  )
  expect(await restore(cluster.nodes[0]!.dataDirectory)).not.toMatch(/no trail has|may have returned/)
  await cipherlog('up --detach')
  await using log = await open(cluster)
  expect(await log.kv('people').get('ada')).toBeUndefined()
  expect((await log.kv('people').get('bob'))?.value).toBe('secret')
})

test('an export and a restore find the erasure of a subject in the trail, although no mark follows it', async () => {
  const { cluster, cipherlog, beside } = await start({ nodes: 1 })
  await cipherlog('namespaces create people --machine kv')
  {
    await using log = await open(cluster)
    await log.kv('people').put('ada', 'secret', { subject: 'ada' })
    await cipherlog(`backup ${beside('saved')}`)
    for (const done of await log.eraseSubject('ada')) await done.receipt({ published: true })
    await cluster.stop(1)
  }
  expect(await cipherlog(`erase --export ${beside('list')}`)).toContain('Wrote 1 erasures')
  expect(await cipherlog(`--json restore ${beside('saved')} --dry-run`)).toContain('"mayHaveReturned":[]')
})

test('a running machine stops when the restore of its group erases its partition', async () => {
  const { cluster, cipherlog, beside } = await start({ nodes: 3 })
  await cipherlog('namespaces create seats --machine log')
  await cipherlog('cluster groups on --members-min 1 --yes')
  await using log = await open(cluster)
  const group = toHex((await log.view.logs.servingGroups())[0]!.group)
  for (const node of [1, 2]) await eventually(() => cipherlog(`cluster groups move ${group} --from ${node}`))
  const machine = { version: 1, initial: () => ({ count: 0 }), apply: (state: { count: number }) => ++state.count }
  const [erased, kept] = await Promise.all(
    ['a', 'b'].map((partition) => log.log<string>('seats', { partition }).replicate(machine)),
  )
  for (const instance of [kept!, erased!]) await instance.propose('first')
  await cipherlog(`backup ${beside('saved')}`)
  const { entries } = await log.log('seats', { partition: 'a' }).read()
  const { key } = (await log.read({ namespace: 'seats' })).entries.find(
    ({ position }) => position === entries[0]!.position,
  )!
  await writeFile(beside('list'), `partition seats ${toHex(key!)}\n`)
  await cluster.kill(3)
  await eventually(() =>
    cipherlog(`cluster groups restore ${group} --backup ${beside('saved')} --to 1 --erasures ${beside('list')} --yes`),
  )
  await log.view.logs.renew()
  expect(await kept!.propose('second')).toBe(2)
  await expect(erased!.propose('second')).rejects.toThrow('its partition was erased')
})

test('the restore of a group does not end with 0 while a named node has an unpublished erasure', async () => {
  let idleMarkMs = 100
  const startWith = () => ['env', `CIPHERLOG_TUNING_IDLE_MARK_MS=${idleMarkMs}`]
  const { cluster, cipherlog, beside } = await start({ nodes: 3, startWith })
  await cipherlog('namespaces create people --machine kv')
  await cipherlog('cluster groups on --members-min 1 --yes')
  await using log = await open(cluster)
  const group = toHex((await log.view.logs.servingGroups())[0]!.group)
  for (const node of [1, 2]) await eventually(() => cipherlog(`cluster groups move ${group} --from ${node}`))
  for (const name of ['ada', 'bob']) await log.kv('people').put(name, 'secret')
  await cipherlog(`backup ${beside('saved')}`)
  await cluster.stop(3)
  idleMarkMs = 60_000
  await cluster.start(3)
  await log.kv('people').erase('ada')
  await cluster.kill(3)
  const sources = `--backup ${beside('saved')} --erasures ${cluster.nodes[2]!.dataDirectory}`
  await eventually(() =>
    expect(cipherlog(`cluster groups restore ${group} ${sources} --to 1 --yes`)).rejects.toThrow('ERR_BACKUP_ERASURES'),
  )
  expect(await cipherlog('get people bob')).toContain('secret')
})

test('the restore of a group names an unpublished erasure, and values whose key version has ended', async () => {
  let idleMarkMs = 100
  const startWith = () => ['env', `CIPHERLOG_TUNING_IDLE_MARK_MS=${idleMarkMs}`]
  const { cluster, cipherlog, beside } = await start({ nodes: 3, startWith })
  const names = ['gone', 'resting', 'safe']
  const { keyset } = JSON.parse(await cipherlog('--json keys create --suite hpke-xwing --destroyable'))
  await cipherlog(`namespaces create gone --machine kv --keyset ${keyset}`)
  for (const name of ['resting', 'safe']) await cipherlog(`namespaces create ${name} --machine kv`)
  await cipherlog('cluster groups on --members-min 1 --yes')
  await using log = await open(cluster)
  const group = toHex((await log.view.logs.servingGroups())[0]!.group)
  for (const node of [1, 2]) await eventually(() => cipherlog(`cluster groups move ${group} --from ${node}`))
  for (const name of names) {
    await log.kv(name).put('ada', 'secret')
    await cipherlog(`keys rotate ${name} --grace 0s`)
  }
  await cipherlog('keys rewrap safe')
  await cipherlog(`backup ${beside('saved')}`)
  await cipherlog('keys rewrap gone')
  for (const name of names) await cipherlog(`keys retire ${name} 1 --yes`)
  await cipherlog('keys destroy gone 1 --yes')
  await cluster.stop(3)
  idleMarkMs = 60_000
  await cluster.start(3)
  await log.kv('safe').erase('ada')
  await cluster.kill(3)
  // Placement may have begun to move the group to one of the two, which then cannot take it.
  let attempts = 0
  const result = await eventually(() =>
    cipherlog(`--json cluster groups restore ${group} --backup ${beside('saved')} --to ${1 + (attempts++ % 2)} --yes`),
  )
  expect(result.match(/version 1 of the key of \w+, which is \w+/g)?.toSorted()).toEqual([
    'version 1 of the key of gone, which is destroyed',
    'version 1 of the key of resting, which is retired',
  ])
  expect(result).toContain(`${cluster.nodes[2]!.dataDirectory} has an erasure that no trail has yet`)
  await expect(cipherlog('get gone ada')).rejects.toThrow('ERR_KEY_MISSING')
  await cipherlog('keys retire resting 1 --undo')
  expect(await cipherlog('get resting ada')).toContain('secret')
})
