/** Real nodes tell lost values from erased and expired ones: after an upgrade, during replacements, and after half an erasure. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { Writer } from '../../../packages/client/src/write/writer.ts'
import { placeOf } from '../../../packages/testkit/src/simulation/zeros/body-record.ts'
import { clusterOf, storedCluster } from '../../support/lossy-cluster.ts'

const timeout = 600_000

test(
  'a cluster that 0.4.0 has damaged is upgraded, reports the loss, and heals from the folder of a replaced node',
  { timeout },
  async () => {
    const { expected, ofNode, attempt, cipherlog, bodyAt, open, losses, finding } =
      await storedCluster<Record<'written' | 'lost', string[]>>('153edda4-lost-values')
    const { written, lost } = expected
    expect(written.filter((position) => [1, 2, 3].every((node) => bodyAt(node, position).isZeros))).toEqual(lost)

    await cipherlog('up', '--detach')
    await expect.poll(async () => (await losses()).positions, { timeout: 90_000 }).toEqual(lost)
    const [waited, replaced] = await Promise.all([
      attempt('cluster', 'status', '--wait'),
      attempt('cluster', 'replace', '1'),
    ])
    expect([waited.err, replaced.err]).toEqual([
      expect.stringContaining('has found no copy of'),
      expect.stringContaining('The cluster still needs'),
    ])
    expect([waited.code, replaced.code, (await losses()).code]).not.toContain(0)
    expect(await finding('values-lost')).toMatchObject({
      severity: 'critical',
      says: expect.stringContaining(lost[0]!),
    })
    expect(await cipherlog('get', 'patients', 'p7')).toContain('7')

    const [former] = fs
      .globSync(ofNode('*', '**/trail'))
      .filter((path) => !/\/nodes\/[123]\/data\//.test(path) && !path.includes('/groups/'))
    await cipherlog('down', '--node', '1')
    fs.appendFileSync(ofNode(1, 'node.toml'), `seed = ${JSON.stringify(join(former!, '..'))}\n`)
    await cipherlog('up', '--detach')
    await expect.poll(losses, { timeout: 90_000 }).toMatchObject({ code: 0, losses: [] })
    await cipherlog('cluster', 'status', '--wait')
    expect(written.filter((position) => [1, 2, 3].some((node) => bodyAt(node, position).isZeros))).toEqual([])
    await using log = await open()
    expect(await Promise.all(written.map(async (_, at) => (await log.kv('patients').get(`p${at}`))?.value))).toEqual([
      ...written.keys(),
    ])
  },
)

test(
  'the first check overwrites a value that has returned, and names a loss, whose acceptance a new node takes over',
  { timeout },
  async () => {
    const { ofNode, attempt, cipherlog, bodyAt, open, losses } = await clusterOf(1)
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'notes', '--machine', 'kv', '--keep', '30d')
    const log = await open()
    const notes = log.kv('notes')
    await notes.put('first', 0)
    const [erased, replaced, live] = [
      await notes.put('erased', 1),
      await notes.put('edited', 2),
      await notes.put('live', 3),
    ]
    // The lost leaves must be older than the edge of a snapshot, which has another copy.
    for (let count = 0; count < 260; count++) await notes.put('edited', count)
    await cipherlog('backup', ofNode('../../backup'))
    const returned = bodyAt(1, erased.position)
    await log.untilErased(await notes.erase('erased'), { timeoutMs: 120_000 })
    await log.close()
    await cipherlog('down')
    returned.overwrite(returned.bytes)
    const intact = bodyAt(1, replaced.position)
    for (const { position } of [replaced, live]) bodyAt(1, position).overwrite()
    fs.rmSync(ofNode(1, 'data/trail/trail-open'))
    await cipherlog('up', '--detach')

    const found = await losses()
    expect(found.positions).toEqual([replaced.position, live.position])
    // The answer comes from a new search, and not from the node's last one.
    intact.overwrite(intact.bytes)
    expect((await losses()).positions).toEqual([live.position])
    intact.overwrite()
    expect((await losses()).positions).toEqual(found.positions)
    expect([returned.isZeros, bodyAt(1, erased.position).isZeros]).toEqual([false, true])
    expect((await attempt('cluster', 'accept-loss', '0123456789ab')).err).toContain('No node reports the loss')
    for (const _ of [1, 2])
      expect(await cipherlog('cluster', 'accept-loss', found.losses[0]!.name)).toContain('(accepted)')
    await cipherlog('cluster', 'add')
    await cipherlog('cluster', 'status', '--wait')
    expect(await losses()).toMatchObject({ code: 0, losses: [{ isAccepted: true, nodes: { length: 2 } }] })

    await using later = await open()
    await expect(later.kv('notes').get('live', { timeoutMs: 2000 })).rejects.toThrow()
    const { entries } = await later.read({ namespace: 'notes', limit: 6 })
    expect(entries.map(({ problem }) => problem)).toEqual([
      undefined,
      'ERR_ERASED',
      'ERR_DECODE_BODY',
      'ERR_DECODE_BODY',
      undefined,
      undefined,
    ])

    await cipherlog('down')
    fs.appendFileSync(ofNode(1, 'node.toml'), `\n[storage]\nseed = ${JSON.stringify(ofNode('../../backup'))}\n`)
    await cipherlog('up', '--detach')
    await expect
      .poll(() => [erased, replaced, live].map(({ position }) => bodyAt(1, position).isZeros))
      .toEqual([true, false, false])
  },
)

test(
  'after half of an erasure the overwritten values are absent, also after a restart, and doctor names the erasure',
  { timeout },
  async () => {
    const { cipherlog, bodyAt, open, split, finding } = await clusterOf(1)
    await cipherlog('up', '--detach')
    const created = await cipherlog('--json', 'namespaces', 'create', 'cards', '--machine', 'kv')
    await cipherlog(
      'namespaces',
      'create',
      'visits',
      '--machine',
      'kv',
      '--keyset',
      (JSON.parse(created) as { keyset: string }).keyset,
    )
    await cipherlog('cluster', 'groups', 'on', '--yes')
    await using log = await open()
    await log.kv('visits').put('kept', 1, { subject: 'noor' })
    const { position } = await log.kv('visits').put('gone', 2, { subject: 'ivo' })
    await split('visits')
    async function visible() {
      await using fresh = await open()
      const visits = fresh.kv('visits')
      const values = [await visits.get('gone', { confirmed: true }), await visits.get('gone')].map(
        (found) => found?.value,
      )
      const names: string[] = []
      for await (const { name } of visits.list()) names.push(name)
      return { values, names: names.sort() }
    }
    expect(await visible()).toEqual({ values: [2, 2], names: ['gone', 'kept'] })

    await using dying = await open()
    const send: Writer['send'] = Reflect.get(Writer.prototype, 'send')
    const spy = vi.spyOn(Writer.prototype, 'send').mockImplementationOnce(send).mockRejectedValue(new Error('died'))
    await expect(dying.eraseSubject('ivo').finally(() => spy.mockRestore())).rejects.toThrow()
    await expect.poll(() => finding('erasure-unfinished')).toMatchObject({ says: expect.stringContaining('in visits') })
    expect(bodyAt(1, position).isZeros).toBe(true)
    expect(await visible()).toEqual({ values: [undefined, undefined], names: ['kept'] })
    await cipherlog('down')
    await cipherlog('up', '--detach')
    expect(await visible()).toEqual({ values: [undefined, undefined], names: ['kept'] })
    await cipherlog('cluster', 'losses')

    await log.eraseSubject('ivo')
    await expect.poll(() => finding('erasure-unfinished')).toBeUndefined()
  },
)

test(
  'half-zeroed values among the last leaves of two logs hold up no erasure, no backup and no new member',
  { timeout },
  async () => {
    const { folder, attempt, cipherlog, bodyAt, open, split, losses } = await clusterOf(1)
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'scans', '--machine', 'kv')
    await cipherlog('cluster', 'groups', 'on', '--yes')
    await using log = await open()
    const inEnded = await log.kv('scans').put('older', 1)
    await split('scans')
    const inServing = await log.kv('scans').put('newer', 2)
    await log.kv('scans').put('other', 3)
    // An erasure ends with a snapshot. Without one, a node that starts writes the leaves again from its write-ahead log.
    await log.kv('scans').put('spare', 4)
    await cipherlog('erase', 'scans', 'spare', '--yes')
    await cipherlog('down')
    for (const { position } of [inEnded, inServing]) bodyAt(1, position).overwrite(Buffer.alloc(20))
    await cipherlog('up', '--detach')

    expect((await attempt('backup', join(folder, 'backup'))).err).toContain('ERR_BACKUP_GAPS')
    await cipherlog('erase', 'scans', 'other', '--yes')
    const found = await losses()
    expect(found.positions.sort()).toEqual([inEnded.position, inServing.position].sort())
    await cipherlog('cluster', 'accept-loss', ...found.losses.map(({ name }) => name))
    await cipherlog('cluster', 'add')
    await cipherlog('cluster', 'groups', 'move', placeOf(inServing.position).group, '--to', '2')
    await cipherlog('cluster', 'status', '--wait')
    expect(bodyAt(1, inServing.position).isZeros).toBe(false)
    await cipherlog('erase', 'scans', 'newer', '--yes')
    expect(bodyAt(1, inServing.position).isZeros).toBe(true)
  },
)

test('the time to live of a value that wakes its group counts from the write', { timeout }, async () => {
  const { cipherlog, open } = await clusterOf(3)
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'tokens', '--machine', 'kv')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  await using log = await open()
  const [tokens, ttlMs] = [log.kv('tokens'), 3_600_000]
  await tokens.put('earlier', 1)
  // The group falls asleep in each pause. Its leader's readings of the other clocks expire only in the longest one.
  for (const pauseMs of [9000, 14_000, 22_000]) {
    await sleep(pauseMs)
    const [before, clockErrorMs] = [Date.now(), 5000]
    await tokens.put('later', 2, { expiresIn: '1h' })
    expect((await tokens.get('later'))!.expiresAt).toBeGreaterThan(before + ttlMs - clockErrorMs)
  }
})

test(
  'the remains of a lost value at the end of the root log do not hold up the erasure of its neighbour',
  { timeout },
  async () => {
    const { folder, attempt, cipherlog, bodyAt, open, losses } = await clusterOf(1)
    await cipherlog('up', '--detach')
    await cipherlog('namespaces', 'create', 'scans', '--machine', 'kv')
    await using log = await open()
    const [lost, erased] = [await log.kv('scans').put('lost', 1), await log.kv('scans').put('erased', 2)]
    await cipherlog('cluster', 'groups', 'on', '--yes')
    bodyAt(1, lost.position).overwrite(Buffer.alloc(20))
    expect((await attempt('backup', join(folder, 'backup'))).code).not.toBe(0)
    await expect.poll(async () => (await losses()).positions, { timeout: 120_000 }).toEqual([lost.position])
    await log.untilErased(await log.kv('scans').erase('erased'), { timeoutMs: 120_000 })
    expect([lost, erased].map(({ position }) => bodyAt(1, position).isZeros)).toEqual([false, true])
  },
)
