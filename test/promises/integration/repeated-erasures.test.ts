/** A restore repeats each later erasure once, however many there are, and later receipts stay small. */
import { randomBytes } from 'node:crypto'
import { cp, glob, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { decodeDisclosure } from '@cipherlog/format/disclosure'
import { toHex } from '@cipherlog/core'
import { expect, onTestFinished, test } from 'vitest'
import { stopRunning } from '../../../packages/cluster/src/processes/pid-file.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { command, open } from '../../conformance/verifier/live-cluster.ts'
import { startProcesses, type ProcessOptions } from '../../integration/processes.ts'
import { search } from '../../support/erased-tenant/tenants.ts'

async function start(options: ProcessOptions) {
  const cluster = await startProcesses(options)
  const cipherlog = (line: string) => command(cluster, line.replaceAll('@', `${join(cluster.directory, '..')}/`))
  async function stop(): Promise<void> {
    await cluster.stopNodes()
    await cipherlog('down')
  }
  onTestFinished(() => stop().then(() => cluster.close()))
  async function withLog<T>(work: (log: Cipherlog) => Promise<T>): Promise<T> {
    await using log = await open(cluster)
    return await work(log)
  }
  async function restore(line: string): Promise<Record<string, unknown>> {
    await stop()
    const result = JSON.parse(await cipherlog(`--json restore ${line} --yes --nodes ${options.nodes}`))
    await cipherlog('up --detach')
    return result
  }
  async function listOthers(count: number): Promise<void> {
    const lines = Array.from({ length: count }, () => `name people ${randomBytes(49).toString('hex')}\n`)
    await writeFile(join(cluster.directory, '..', 'others'), lines.join(''))
  }
  await cipherlog('namespaces create people --machine kv')
  return { cluster, cipherlog, stop, withLog, restore, listOthers }
}

const receiptBytes = async (log: Cipherlog): Promise<number> =>
  (await (await log.kv('people').put('probe', 0)).receipt({ published: true })).bytes.length
const valuesOf =
  (...names: string[]) =>
  (log: Cipherlog) =>
    Promise.all(names.map(async (name) => (await log.kv('people').get(name))?.value))

async function eraseSubject(log: Cipherlog, subject: string): Promise<void> {
  for (const done of await log.eraseSubject(subject)) await done.receipt({ published: true })
}

test('a restore repeats 9,000 erasures, and a receipt then has at most twice its former size', async () => {
  const { cluster, cipherlog, withLog, restore, listOthers } = await start({ nodes: 1 })
  const hasText = async (log: Cipherlog): Promise<boolean> => {
    const file = join(cluster.directory, '..', 'view.db')
    await (await log.sql(['people'], { file })).close()
    return (await readFile(file)).includes('qzsecret')
  }
  await withLog(async (log) => {
    await log.kv('people').put('ada', 'qzsecret')
    await log.kv('people').put('bob', 'qzsecret', { subject: 'bob' })
    await log.kv('people').put('cy', 'kept')
    expect(await hasText(log)).toBe(true)
  })
  await cipherlog('backup @first')
  const before = await withLog(async (log) => {
    await log.kv('people').erase('ada')
    await eraseSubject(log, 'bob')
    await log.kv('people').put('ada', 'again')
    return receiptBytes(log)
  })
  await cipherlog('backup @second')
  await listOthers(9000)
  expect(await restore('@first --erasures @others')).toMatchObject({
    erased: 9002,
    receiptGrowthBytes: 0,
    addsTail: true,
    mayHaveReturned: [],
  })
  expect(await withLog(valuesOf('ada', 'bob', 'cy'))).toEqual([undefined, undefined, 'kept'])
  expect(await withLog(receiptBytes)).toBeLessThanOrEqual(2 * before)
  expect(await withLog(hasText)).toBe(false)

  // The `settle` leaves lie at positions that the second backup has, and at later ones.
  await cipherlog('erase --export @list')
  expect(await restore('@second --erasures @list')).toMatchObject({ erased: 9000 })
  expect(await withLog(valuesOf('ada', 'bob', 'cy'))).toEqual(['again', undefined, 'kept'])
})

test('the files of an erased tenant add only their partitions to later receipts', async () => {
  const { cipherlog, withLog, restore } = await start({ nodes: 1 })
  const before = await withLog(async (log) => {
    const files = log.files('people', { partition: 'leaver' })
    await Promise.all(Array.from({ length: 50 }, (_, i) => files.put(`file-${i}`, Uint8Array.of(i))))
    return receiptBytes(log)
  })
  await cipherlog('backup @saved')
  await withLog(async (log) => {
    for (const done of await log.erasePartition('leaver', { namespaces: ['people'] }))
      await done.receipt({ published: true })
  })
  // The parts of each file have a partition of their own.
  expect((await restore('@saved'))['receiptGrowthBytes']).toBeLessThan(51 * 30)
  const { entries } = await withLog((log) => log.read({ namespace: 'people', limit: 10_000 }))
  expect(entries.filter(({ value }) => value instanceof Uint8Array)).toEqual([])
  expect(await withLog(receiptBytes)).toBeLessThan(before + 2500)
})

test('after a fast restore, the nodes copy no ciphertext that a `settle` leaf has erased', async () => {
  const { cluster, cipherlog, withLog, restore, listOthers } = await start({ nodes: 1 })
  const [ada, bob, cy] = await withLog(async (log) => {
    const ends: Buffer[] = []
    for (const name of ['ada', 'bob', 'cy']) {
      const done = await log.kv('people').put(name, 'secret', { subject: name })
      await done.receipt({ published: true })
      ends.push(Buffer.from(decodeDisclosure(await log.disclose(done.position)).ciphertext.subarray(-24)))
    }
    // These values must lie in a full pack before the base, which the erasure causes.
    for (let i = 0; i < 300; i++) await log.kv('people').put('filler', i)
    await log.untilErased(await log.eraseSubject('nobody'), { timeoutMs: 60_000 })
    return ends
  })
  await cipherlog('backup @saved')
  await withLog((log) =>
    log
      .kv('people')
      .erase('ada')
      .then(() => eraseSubject(log, 'bob')),
  )
  await listOthers(100)
  expect(await restore('@saved --fast --erasures @others')).toMatchObject({ addsTail: true, seed: expect.any(String) })
  const nodes = [join(cluster.directory, 'nodes')]
  await expect.poll(async () => (await search(nodes, [cy!])).files.join(), { timeout: 60_000 }).toContain('trail-0')
  await eventually(() => cipherlog('backup @later'))
  await expect.poll(async () => (await search(nodes, [ada!, bob!])).files, { timeout: 30_000 }).toEqual([])
  expect(await withLog(valuesOf('ada', 'bob', 'cy'))).toEqual([undefined, undefined, 'secret'])
})

test('under rules 5, a restore lists the erasures, and refuses more than fit until --settle accepts a tail', async () => {
  const { cipherlog, stop, withLog, restore, listOthers } = await start({ nodes: 1, rulesVersion: 5 })
  await withLog((log) => log.kv('people').put('ada', 'secret'))
  await cipherlog('backup @saved')
  await withLog(async (log) => (await log.kv('people').erase('ada')).receipt({ published: true }))
  await stop()
  await listOthers(100)
  const planned = JSON.parse(await cipherlog('--json restore @saved --erasures @others --dry-run'))
  expect([planned.receiptGrowthBytes > 5000, planned.addsTail]).toEqual([true, false])
  await listOthers(9000)
  await expect(restore('@saved --erasures @others')).rejects.toThrow(/no room for [\d,]+ erasures.*Add --settle/s)
  expect(await restore('@saved --erasures @others --settle')).toMatchObject({ erased: 9001, plan: { rules: 6 } })
  expect(await withLog(valuesOf('ada'))).toEqual([undefined])
})

test('a restore repeats an erasure that an earlier restore did not know, and only once', async () => {
  const { cluster, cipherlog, stop, withLog, restore } = await start({ nodes: 1 })
  await withLog((log) => Promise.all(['ada', 'bob'].map((name) => log.kv('people').put(name, 'secret'))))
  await cipherlog('backup @first')
  for (const name of ['ada', 'bob'])
    await withLog(async (log) => (await log.kv('people').erase(name)).receipt({ published: true }))
  await cipherlog('erase --export @list')
  await stop()
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  await restore('@first')
  await withLog(async (log) => {
    await log.kv('people').erase('bob')
    await log.kv('people').put('bob', 'again')
  })
  await cipherlog('backup @second')
  expect(await restore('@second --erasures @list')).toMatchObject({ erased: 1 })
  expect(await withLog(valuesOf('ada', 'bob'))).toEqual([undefined, 'again'])
})

test('`erase --list` repeats what a restore did not know, and only once, also from a directory without nodes', async () => {
  const { cluster, cipherlog, stop, withLog, restore } = await start({ nodes: 1 })
  for (const name of ['ada', 'bob']) await cipherlog(`put people ${name} 1`)
  await cipherlog('erase people bob --yes --timeout 0s')
  await cipherlog('put people bob 2')
  await cipherlog('backup @first')
  await cipherlog('erase people ada --yes --timeout 0s')
  await cipherlog('erase --export @list')
  await stop()
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  await restore('@first')
  await cipherlog('erase --list @list --yes --timeout 0s')
  expect(await withLog(valuesOf('ada', 'bob'))).toEqual([undefined, 2])
  await cipherlog('put people ada 3')
  expect(JSON.parse(await cipherlog('--json erase --list @list'))).toMatchObject({ isDone: true, skipped: 2 })
  expect(await withLog(valuesOf('ada', 'bob'))).toEqual([3, 2])
  const remote = `${cluster.directory}-remote`
  await cp(cluster.directory, remote, { recursive: true, filter: (path) => !path.endsWith('nodes') })
  const again = `--json erase --list ${join(remote, '..', 'list')} --yes`
  expect(JSON.parse(await command({ ...cluster, directory: remote }, again))).toMatchObject({ skipped: 2 })
  expect(await withLog(valuesOf('ada', 'bob'))).toEqual([3, 2])
})

test('an erasure is unfinished until the former nodes are deleted, and a later restore still finds their erasures', async () => {
  const { cluster, cipherlog, withLog, restore } = await start({ nodes: 1 })
  const former = join(cluster.directory, 'nodes.0')
  for (const name of ['ada', 'bob']) await cipherlog(`put people ${name} 1`)
  await cipherlog('backup @first')
  await cipherlog('erase people ada --yes')
  await restore('@first')
  await expect(cipherlog('erase people bob --yes')).rejects.toThrow('cluster delete-former')
  await expect(cipherlog('cluster delete-former')).rejects.toThrow('add --yes')
  expect(JSON.parse(await cipherlog('--json cluster delete-former --yes'))).toMatchObject({ deleted: [former] })
  await cipherlog('erase people bob --yes')
  await cipherlog('erase --export @list --from @first')
  await cipherlog('erase --list @list')

  await cipherlog('down')
  for await (const path of glob(join(cluster.directory, '{nodes,repeated-erasures.*}')))
    await rm(path, { recursive: true })
  await restore('@first')
  expect(await withLog(valuesOf('ada', 'bob'))).toEqual([undefined, 1])
})

test.each([
  ['a list', 0],
  ['settle leaves', 200],
])(
  'the restore of a group keeps a value from after an erasure that a restore has repeated in %s',
  async (_, others) => {
    const { cluster, cipherlog, withLog, restore, listOthers } = await start({ nodes: 3 })
    const lastGroup = () =>
      withLog(async (log) => toHex((await log.view.logs.servingGroups()).find(({ to }) => to === undefined)!.group))
    await cipherlog('cluster groups on --members-min 1 --yes')
    await cipherlog('put people ada 1 --subject ada')
    await cipherlog('backup @first')
    await cipherlog(`cluster groups split ${await lastGroup()} --at people`)
    await withLog((log) => eraseSubject(log, 'ada'))
    await cipherlog('erase --export @list')
    await listOthers(others)
    expect(await restore(others > 0 ? '@first --erasures @others' : '@first')).toMatchObject({ addsTail: others > 0 })
    expect(await withLog(valuesOf('ada'))).toEqual([undefined])

    await cipherlog('put people ada 2 --subject ada')
    const group = await lastGroup()
    for (const node of [1, 2]) await eventually(() => cipherlog(`cluster groups move ${group} --from ${node}`))
    await cipherlog('backup @second')
    // The host of a node has no record of the first restore.
    for await (const path of glob(join(cluster.directory, 'repeated-erasures.*'))) await rm(path)
    await stopRunning(cluster.nodes[2]!)
    await eventually(() => cipherlog(`cluster groups restore ${group} --backup @second --to 1 --erasures @list --yes`))
    await cipherlog('erase --list @list --yes --timeout 0s')
    expect(await withLog(valuesOf('ada'))).toEqual([2])
  },
)

test('the restore of a group counts the lost events of a permanent log, and the audit names it', async () => {
  const { cluster, cipherlog, withLog } = await start({ nodes: 3 })
  await cipherlog('namespaces create minutes --machine log --permanent 1y --yes')
  await cipherlog('cluster groups on --members-min 1 --yes')
  await cipherlog('append minutes kept')
  const group = await withLog(async (log) => toHex((await log.view.logs.servingGroups())[0]!.group))
  for (const node of [1, 2]) await eventually(() => cipherlog(`cluster groups move ${group} --from ${node}`))
  await cipherlog('backup @first')
  for (const value of [1, 2]) await cipherlog(`append minutes ${value}`)
  await cipherlog('backup @second')
  const watch = () => cipherlog(`audit watch ${cluster.profile.endpoints[0]} --once`)
  await eventually(watch)
  await stopRunning(cluster.nodes[2]!)
  const restore = `cluster groups restore ${group} --backup @first --to 1 --erasures @second`
  await eventually(() => expect(cipherlog(restore)).rejects.toThrow('at least 2 events of the permanent log minutes'))
  await cipherlog(`${restore} --yes`)
  await eventually(() => cipherlog('backup @third'))
  expect(await cipherlog('audit verify @third')).toMatch(/finding +restored, group \w+: Operators restored a group/)
  await expect(watch()).rejects.toThrow('that this monitor has seen')
})

test('`erase --list` repeats once what the restore of a group has left: an erasure in only some namespaces', async () => {
  const { cluster, cipherlog, withLog } = await start({ nodes: 3 })
  const lastGroup = () =>
    withLog(async (log) => toHex((await log.view.logs.servingGroups()).find(({ to }) => to === undefined)!.group))
  await cipherlog('namespaces create orders --machine kv')
  await cipherlog('cluster groups on --members-min 1 --yes')
  await cipherlog(`cluster groups split ${await lastGroup()} --at people`)
  for (const namespace of ['people', 'orders']) await cipherlog(`put ${namespace} ada 1 --subject ada`)
  const group = await lastGroup()
  for (const node of [1, 2]) await eventually(() => cipherlog(`cluster groups move ${group} --from ${node}`))
  await cipherlog('backup @first')
  await cipherlog('erase --subject ada --namespaces people --yes')
  await cipherlog('erase --export @list')
  await stopRunning(cluster.nodes[2]!)
  const restore = `cluster groups restore ${group} --backup @first --to 1 --erasures @list --yes`
  await eventually(() => expect(cipherlog(restore)).rejects.toThrow('erase --list'))
  expect(await withLog(valuesOf('ada'))).toEqual([1])

  await cipherlog('erase --list @list --yes --timeout 0s')
  expect(await withLog(valuesOf('ada'))).toEqual([undefined])
  await cipherlog('put people ada 2 --subject ada')
  await cipherlog('erase --list @list --yes --timeout 0s')
  expect(await withLog(valuesOf('ada'))).toEqual([2])
  expect(await withLog((log) => log.kv('orders').get('ada'))).toMatchObject({ value: 1 })
})
