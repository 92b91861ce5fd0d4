/** One lost value costs one value: backups, audits and restores continue past it. */
import * as fs from 'node:fs'
import { basename, join } from 'node:path'
import { loadMachine } from '@cipherlog/server'
import { backupsIn } from '@cipherlog/storage/backup-folder'
import { readSlot } from '@cipherlog/storage'
import { generateIdentity, identityToRecipient } from 'age-encryption'
import { expect, onTestFinished, test, vi } from 'vitest'
import { replicaOf } from '../../../packages/recovery/src/backup/replicas.ts'
import { placeOf } from '../../../packages/testkit/src/simulation/zeros/body-record.ts'
import { runningNode } from '../../support/lossy-cluster.ts'

function zeroIn(backup: string, position: string, trail = 'trail'): void {
  const file = join(backup, trail, 'tile/body/000')
  const pack = fs.readFileSync(file)
  const { offset, length } = readSlot(pack, placeOf(position).leaf)
  fs.writeFileSync(file, pack.fill(0, offset, offset + length))
}

const accepting = (positions: readonly string[]): string[] => positions.flatMap((each) => ['--accept-loss', each])

test.each([
  ['one log', false],
  ['groups', true],
])(
  'with %s, a lost append and a lost old version cost only themselves, over two restores',
  async (_, hasGroups) => {
    const { folder, series, attempt, cipherlog, ofNode, use, loseAndAccept, losses, split } = await runningNode()
    if (hasGroups) await cipherlog('cluster', 'groups', 'on', '--yes')
    const holes = await use(async (log) => {
      await log.log('events').append('first')
      const lost = [await log.log('events').append('second'), await log.kv('orders').put('a', 'old')]
      await log.kv('orders').put('a', 'new')
      await (await log.log('events').append('third')).receipt({ published: true })
      return lost.map(({ position }) => position)
    })
    expect(await loseAndAccept(...holes)).not.toContain('every later write')
    if (hasGroups) await split('orders')
    await use((log) => log.kv('orders').put('b', 'later'))

    const onNode = ['audit', 'verify', ofNode(1, 'data/trail')]
    expect(await attempt(...onNode)).toMatchObject({
      code: 1,
      out: expect.stringContaining(`--accept-loss ${holes[0]}`),
    })
    expect(await cipherlog(...onNode, ...accepting(holes))).toContain('valid, apart from the accepted losses')
    const followed = await attempt('backup', join(folder, 'followed'), '--follow', '--once')
    expect(followed).toMatchObject({ code: 0, err: expect.stringContaining('operators have accepted') })

    for (const options of [[], ['--fast']]) {
      await use((log) => log.kv('orders').put('b', 'later'))
      // A log that is this short gets a base only on request.
      const node = (await replicaOf(ofNode(1, 'node.toml')))!
      await node.backup(`/bases/${'0'.repeat(32)}`, { method: 'POST' }).finally(() => node.close())
      for (let night = 0; night < 2; night++) {
        const made = await attempt('backup', series, '--keep', '1')
        expect(made).toMatchObject({ code: 0, err: expect.stringContaining('a restore needs --force') })
      }
      expect(await backupsIn(series)).toHaveLength(1)
      const latest = join(series, 'latest')
      expect((await attempt('audit', 'verify', latest, ...accepting(holes.slice(1)))).code).toBe(1)
      await cipherlog('audit', 'verify', latest, ...accepting(holes))
      expect((await attempt('backup', 'test', series)).err).toContain(`--accept-loss ${holes[0]}`)
      expect(await cipherlog('backup', 'test', series, ...accepting(holes))).toContain(`lost      ${holes[0]}`)

      await cipherlog('down')
      expect((await attempt('restore', series, '--nodes', '1', ...options)).code).not.toBe(0)
      const { code, out, err } = await attempt('--json', 'restore', series, '--nodes', '1', '--force', ...options)
      expect(code, err).toBe(0)
      const restored = JSON.parse(out) as { holes: string[]; seed?: string; plan: { rules?: number } }
      expect(restored.holes.toSorted()).toEqual(holes.toSorted())
      expect([restored.plan.rules, restored.seed !== undefined], out).toEqual([undefined, options.length > 0])
      await cipherlog('up', '--detach')
      const found = await losses()
      expect([found.code, found.positions.toSorted()]).toEqual([0, holes.toSorted()])
      await use(async (log) => {
        const orders = log.kv('orders')
        expect([await orders.get('a'), await orders.get('b')]).toMatchObject([{ value: 'new' }, { value: 'later' }])
        const versions = []
        for await (const { problem, value } of orders.history('a')) versions.push(problem ?? value)
        expect(versions).toEqual(['new', 'ERR_DECODE_BODY'])
        const { entries } = await log.log('events').read()
        expect(entries.map(({ problem, value }) => problem ?? value)).toEqual(['first', 'ERR_DECODE_BODY', 'third'])
      })
    }
  },
  400_000,
)

test('a backup takes a lost value from an older one until it is erased, and spares an encrypted one', async () => {
  const { folder, series, attempt, cipherlog, use, loseAndAccept } = await runningNode()
  const { position } = await use((log) => log.log('events').append('only copy', { subject: 'ann' }))
  const encrypted = [join(folder, 'encrypted'), '--encrypt-to', await identityToRecipient(await generateIdentity())]
  await cipherlog('backup', series, '--keep', '1')
  await cipherlog('backup', '--keep', '1', ...encrypted)
  const [holder] = await backupsIn(encrypted[0]!)
  await loseAndAccept(position)
  const hasValue = (): boolean => {
    const pack = fs.readFileSync(join(series, 'latest/trail/tile/body/000'))
    const { offset, length } = readSlot(pack, placeOf(position).leaf)
    return pack.subarray(offset, offset + length).some((byte) => byte !== 0)
  }

  for (let night = 0; night < 2; night++) {
    expect(JSON.parse(await cipherlog('--json', 'backup', series, '--keep', '1'))).toMatchObject({ valuesFromOlder: 1 })
    const { code, err } = await attempt('backup', '--keep', '1', ...encrypted)
    expect([code, err]).toEqual([0, expect.stringContaining('it may have a value that the new one lacks')])
  }
  expect([(await backupsIn(series)).length, hasValue()]).toEqual([1, true])
  expect(await backupsIn(encrypted[0]!)).toEqual([expect.any(String), holder])
  await cipherlog('restore', series, '--dry-run')

  await use(async (log) => log.untilErased(await log.eraseSubject('ann')))
  await cipherlog('backup', series, '--keep', '1')
  await cipherlog('backup', '--keep', '1', ...encrypted)
  expect([hasValue(), (await backupsIn(encrypted[0]!)).length]).toEqual([false, 1])
})

test('a restore of a series fills a gap from its older backups', async () => {
  const { series, attempt, cipherlog, use } = await runningNode()
  const { position } = await use((log) => log.log('events').append('early'))
  await cipherlog('backup', series, '--keep', '2')
  await use((log) => log.log('events').append('late'))
  await cipherlog('backup', series, '--keep', '2')
  zeroIn(join(series, 'latest'), position)
  await cipherlog('down')
  expect((await attempt('restore', series, '--dry-run', '--force')).err).not.toContain('stays lost')
  await cipherlog('restore', series, '--nodes', '1')
  await cipherlog('up', '--detach')
  const { entries } = await use((log) => log.log('events').read())
  expect(entries.map(({ value }) => value)).toEqual(['early', 'late'])
})

/** Three backups with one entry. The newest has lost it, and descends from the oldest, so it leaves out the middle one's generation. */
async function withLeftOutGeneration() {
  const cluster = await runningNode()
  const { series, cipherlog, ofNode, use } = cluster
  const { position } = await use((log) => log.log('events').append('early'))
  const backUp = async (): Promise<string> => {
    const node = (await replicaOf(ofNode(1, 'node.toml')))!
    await node.backup(`/bases/${'0'.repeat(32)}`, { method: 'POST' }).finally(() => node.close())
    await cipherlog('backup', series, '--keep', '3')
    await cipherlog('down')
    return fs.realpathSync(join(series, 'latest'))
  }
  const oldest = await backUp()
  const restoreAndBackUp = async (): Promise<string> => {
    await cipherlog('restore', oldest, '--nodes', '1', '--force')
    await cipherlog('up', '--detach')
    await use((log) => log.kv('orders').put('a', 1))
    return backUp()
  }
  const leftOut = await restoreAndBackUp()
  zeroIn(await restoreAndBackUp(), position, 'trail-0')
  const restore = async (...options: string[]) => {
    const restored = await cluster.attempt('restore', series, '--nodes', '1', ...options)
    expect(restored.code, restored.err).toBe(0)
    await cipherlog('up', '--detach')
    const read = async () => (await use((log) => log.log('events').read())).entries.map(({ value }) => value)
    await expect.poll(read).toEqual(['early'])
    return restored
  }
  return { ...cluster, position, oldest, leftOut, restore }
}

test('a fast restore takes a value that only the backup of a left-out generation has', async () => {
  const { position, oldest, leftOut, ofNode, restore } = await withLeftOutGeneration()
  zeroIn(oldest, position)
  await restore('--fast')
  expect(fs.readFileSync(ofNode(1, 'node.toml'), 'utf8')).toContain(leftOut)
})

test('a ruined backup of a left-out generation does not hide the older backups of the same history', async () => {
  const { leftOut, restore } = await withLeftOutGeneration()
  // The folder of the shared generation gets the trail of the left-out one.
  fs.rmSync(join(leftOut, 'trail-0'), { recursive: true })
  fs.cpSync(join(leftOut, 'trail'), join(leftOut, 'trail-0'), { recursive: true })
  expect((await restore()).err).toContain('cannot be used together')
})

test('an older backup neither replaces a ruined one in silence, nor is it hidden by one that cannot be opened', async () => {
  const { series, attempt, cipherlog, use } = await runningNode()
  const { position } = await use((log) => log.log('events').append('early'))
  const encrypted = `${series}-encrypted`
  await cipherlog(
    'backup',
    encrypted,
    '--keep',
    '3',
    '--encrypt-to',
    await identityToRecipient(await generateIdentity()),
  )
  expect((await attempt('backup', encrypted, '--keep', '3')).err).toContain('Pass --encrypt-to')
  await cipherlog('backup', series, '--keep', '3')
  const oldest = fs.realpathSync(join(encrypted, 'latest'))
  fs.renameSync(oldest, join(series, basename(oldest)))
  await use((log) => log.log('events').append('late'))
  await cipherlog('backup', series, '--keep', '3')
  await cipherlog('down')
  const latest = fs.realpathSync(join(series, 'latest'))
  zeroIn(latest, position)
  await cipherlog('restore', series, '--dry-run')
  for (const name of ['backup.json', 'trail/tile']) fs.rmSync(join(latest, name), { recursive: true })
  fs.writeFileSync(join(latest, 'trail/checkpoint'), '')
  expect((await attempt('restore', series, '--dry-run')).code).not.toBe(0)
})

test('the gaps that were accepted for a backup of a stopped node excuse no hole', async () => {
  const { folder, attempt, cipherlog, use, bodyAt } = await runningNode()
  const [live, first, second] = await use(async (log) => [
    await log.kv('orders').put('a', 1),
    await log.log('events').append('first'),
    await log.log('events').append('second'),
  ])
  await cipherlog('backup', join(folder, 'published'))
  await cipherlog('down')
  const [ofName, ofAppend] = [join(folder, 'of-name'), join(folder, 'of-append')]
  const { bytes, overwrite } = bodyAt(1, live.position)
  overwrite()
  await cipherlog('backup', ofName, '--node', '1', '--force')
  await cipherlog('restore', ofName, '--dry-run')
  zeroIn(ofName, second.position)
  expect(await attempt('restore', ofName, '--dry-run')).toMatchObject({
    code: 1,
    err: expect.stringContaining('stays lost'),
  })
  overwrite(bytes)
  bodyAt(1, first.position).overwrite()
  await cipherlog('backup', ofAppend, '--node', '1', '--force')
  const forced = await attempt('restore', ofAppend, '--dry-run', '--force')
  expect([forced.code, forced.err.includes('stays lost'), forced.err.includes('no index answers')]).toEqual([
    0,
    true,
    false,
  ])
})

test('accept-loss, doctor and backup say that a lost amount costs every later write', async () => {
  const { series, attempt, cipherlog, use, loseAndAccept, finding } = await runningNode()
  await cipherlog(
    'namespaces',
    'create',
    'totals',
    '--machine',
    'vector',
    ...['--length', '2', '--max-abs', '9', '--max-count', '9'],
  )
  const { position } = await use(async (log) => {
    const added = await log.vector('totals').add([1, 2])
    await added.receipt({ published: true })
    return added
  })
  const cost = /is an amount.*a restore loses every later write/
  expect(await loseAndAccept(position)).toMatch(cost)
  await expect.poll(() => finding('backups-cut')).toMatchObject({ says: expect.stringContaining(position) })
  const { code, err } = await attempt('backup', series, '--keep', '1')
  expect([code, err]).toEqual([1, expect.stringMatching(cost)])
})

test('no backup counts as whole without a command of an own machine, although its loss is accepted', async () => {
  const { folder, env, attempt, cipherlog, use, loseAndAccept } = await runningNode()
  const machines = join(folder, 'machines')
  const file = join(machines, 'queue.mjs')
  fs.mkdirSync(machines)
  const add = '{ seals: true, apply: () => ({ state: 1 }) }'
  fs.writeFileSync(file, `export default { name: 'queue', version: 1, refusals: [], operations: { add: ${add} } }`)
  Object.assign(env, { CIPHERLOG_MACHINES_DIR: machines })
  vi.stubEnv('CIPHERLOG_MACHINES_DIR', machines)
  onTestFinished(() => void vi.unstubAllEnvs())
  await cipherlog('down')
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'jobs', '--machine', file)
  const { position } = await use(async (log) => {
    const called = await log.machine('jobs', await loadMachine(file)).call('add', 'mail', { value: 'hello' })
    await (await log.log('events').append('later')).receipt({ published: true })
    return called.done!
  })
  expect(await loseAndAccept(position)).toContain('every later write')
  for (const options of [[], ['--follow', '--once']]) {
    const made = await attempt('backup', join(folder, `backup-${options.length}`), ...options)
    expect(made).toMatchObject({ code: 1, err: expect.stringContaining('every later write') })
  }
})
