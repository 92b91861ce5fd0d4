/** A backup counts only if a restore can use it. */
import { execFileSync } from 'node:child_process'
import { cp, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { memoryTables } from '@cipherlog/audit/store'
import { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import {
  connectCluster,
  cosignerMemberOf,
  openBackup,
  readNodeKeys,
  type BackupPlan,
  type ClusterClient,
} from '@cipherlog/server'
import { generateIdentity, identityToRecipient } from 'age-encryption'
import { backupsIn, readManifest } from '@cipherlog/storage/backup-folder'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { checkBackup, checkedBackup, requireAllGroups } from '../../packages/recovery/src/backup/checked-backup.ts'
import { rebuildCompleted } from '../../packages/recovery/src/backup/completed-backup.ts'
import { withDecrypted } from '../../packages/recovery/src/backup/decrypted-backup.ts'
import { fetchBackup, type FetchOptions } from '../../packages/recovery/src/backup/fetch-backup.ts'
import { addBackupTo } from '../../packages/recovery/src/backup/kept-backups.ts'
import { createWorld, type World } from '../support/world.ts'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-checked-'))
})
afterAll(() => rm(folder, { recursive: true, force: true }))

const check = async (backup: string) => (await checkBackup(backup, {}, { onProgress() {} })).checked

async function flipLastByte(file: string): Promise<void> {
  const bytes = await readFile(file)
  bytes[bytes.length - 1]! ^= 1
  await writeFile(file, bytes)
}

describe('a new backup', () => {
  let world: World
  let replica: ClusterClient
  beforeAll(async () => {
    world = await createWorld({ nodes: 1 })
    const keys = await readNodeKeys(join(world.cluster.directory, '1', 'node.keys'))
    const address = world.cluster.replicas[0]!.node!.peersAddress
    replica = await connectCluster({ address, keys, accept: [cosignerMemberOf(keys).tlsKey] })
    await (await world.log.kv('orders').put('last', 0)).receipt({ published: true })
  })
  afterAll(async () => {
    replica?.close()
    await world?.close()
  })

  /** Only full tiles are reused. */
  async function fillTile(): Promise<void> {
    const orders = world.log.kv('orders')
    let done = await orders.put('busy', 0)
    while (done.leaf < 256) done = await orders.put('busy', done.leaf)
    await done.receipt({ published: true })
  }

  /** As `backup --keep 1`. @param backup - stands between the command and the replica. */
  function backUp(name: string, backup: ClusterClient['backup'] = replica.backup, recipients: string[] = []) {
    const source = { backup, status: () => replica.status() }
    const ofOneLog = { mark: () => Promise.resolve(), others: () => Promise.resolve([]), onProgress() {} }
    const fetch = (to: string, earlier: readonly string[], isEnough: FetchOptions['isEnough']) =>
      fetchBackup(source, { ...ofOneLog, to, earlier, isEnough, reopenMsMax: 1_000 })
    return addBackupTo(join(folder, name), 1, async (to, earlier) => {
      const made = await checkedBackup({
        target: to,
        to,
        earlier,
        recipients,
        fetch,
        cluster: world.log.cluster,
        onProgress() {},
      })
      requireAllGroups(made, 'Try again.')
      return made
    })
  }

  const withoutWraps: ClusterClient['backup'] = async (path, options) => {
    const answer = await replica.backup(path, options)
    if (!path.startsWith('/envelopes/')) return answer
    for await (const _ of answer.body);
    return { ...answer, body: Readable.from([]) }
  }

  /** A replica that lacks a group in its first plans. */
  const lackingGroup =
    (plans: number): ClusterClient['backup'] =>
    async (path, options) => {
      const answer = await replica.backup(path, options)
      if (path !== '') return answer
      const plan = (await json(answer.body)) as BackupPlan
      return {
        ...answer,
        body: Readable.from([
          Buffer.from(JSON.stringify({ ...plan, event: 1, missing: plans-- > 0 ? ['ab'.repeat(16)] : [] })),
        ]),
      }
    }

  test.each(['plain', 'encrypted'])(
    'that is %s and cannot be restored fails, and the older backup is kept',
    async (kind) => {
      const recipients = kind === 'plain' ? [] : [await identityToRecipient(await generateIdentity())]
      const { path, made } = await backUp(kind, replica.backup, recipients)
      expect(made.checked).toBe('restore')
      await expect(backUp(kind, withoutWraps, recipients)).rejects.toMatchObject({ code: 'ERR_BACKUP_WRAPS' })
      await expect(backUp(kind, lackingGroup(Infinity), recipients)).rejects.toMatchObject({ code: 'ERR_BACKUP_TRAIL' })
      expect(await backupsIn(join(folder, kind))).toEqual([path])
    },
  )

  test('writes nothing outside its folder if a replica names another one', async () => {
    const { path: victim } = await backUp('victim')
    const escape = `../../victim/${basename(victim)}/trail`
    const before = await readFile(join(victim, 'trail/checkpoint'), 'utf8')
    await (await world.log.kv('orders').put('newer', 0)).receipt({ published: true })
    const escaping: ClusterClient['backup'] = async (path, options) => {
      const answer = await replica.backup(path.replace(escape, 'trail'), options)
      if (path !== '') return answer
      const plan = (await json(answer.body)) as BackupPlan
      const logs = [...plan.logs, { ...plan.logs[0]!, folder: escape }]
      return { ...answer, body: Readable.from([Buffer.from(JSON.stringify({ ...plan, logs }))]) }
    }
    const outcome = await backUp('escaping', escaping).catch((error: unknown) => error)
    expect(await readFile(join(victim, 'trail/checkpoint'), 'utf8')).toBe(before)
    expect(outcome).toMatchObject({ code: 'ERR_BACKUP_TRAIL' })
  })

  test('waits while a node closes and reopens a trail', async () => {
    const plans = lackingGroup(4)
    let refusals = 3
    const { made } = await backUp('reopened', (path, options) =>
      !path.includes('/entries/') || refusals-- <= 0 ? plans(path, options) : replica.backup('/no-such-file'),
    )
    expect(made.checked).toBe('restore')
  })

  /** A replica that gets a value before each checkpoint, and has erased that value when a pack of bodies is fetched. */
  function erasing(name: string, erasuresMax: number): ClusterClient['backup'] {
    const [orders, written] = [world.log.kv('orders'), [] as string[]]
    let count = 0
    return async (path, options) => {
      if (path === '/barrier' && count < erasuresMax)
        await orders.put(written[written.push(`${name} ${count++}`) - 1]!, 1)
      if (path.includes('/tile/body/'))
        for (const each of written.splice(0)) await world.log.untilErased(await orders.erase(each))
      return replica.backup(path, options)
    }
  }

  test.each([1, 2])('is extended until its checkpoint has the %i erasures that came during the copy', async (count) => {
    const { made, path } = await backUp(`extended-${count}`, erasing(`extended ${count}`, count))
    expect([made.checked, made.lostValues, await check(path)]).toEqual(['restore', undefined, 'restore'])
    expect(await readdir(join(path, 'trail/tile/entries/000.p'))).toEqual([String(made.treeSize)])
  })

  test('keeps the bodies of a growing pack that were erased after its last checkpoint', async () => {
    await world.log.kv('orders').put('early', 1)
    let round = 0
    const { made } = await backUp('growing', async (path, options) => {
      if (path === '/barrier' && ++round === 2) await world.log.kv('orders').put('meanwhile', 1)
      if (path.includes('/tile/body/') && round === 2 && options === undefined)
        await world.log.untilErased(await world.log.kv('orders').erase('early'))
      return replica.backup(path, options)
    })
    expect([made.checked, round]).toEqual(['restore', 2])
  })

  test('fails as unavailable after ten checkpoints that do not fit', async () => {
    const isEnough = vi.fn().mockResolvedValue(false)
    const options = {
      mark: vi.fn(),
      others: vi.fn(),
      onProgress() {},
      to: join(folder, 'never'),
      earlier: [],
      isEnough,
    }
    await expect(fetchBackup(replica, options)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    expect(isEnough).toHaveBeenCalledTimes(10)
  })

  test('does not inherit a damaged file from the previous backup', async () => {
    await fillTile()
    const first = await backUp('damaged')
    await flipLastByte(join(first.path, 'trail/tile/bundle/000'))
    await expect(check(first.path)).rejects.toMatchObject({ code: 'ERR_AUDIT_INVALID' })
    const second = await backUp('damaged')
    expect(await check(second.path)).toBe('restore')
    expect((await readdir(join(folder, 'damaged'))).filter((name) => name.startsWith('.unfinished'))).toEqual([])
  })

  test('that is encrypted links the unchanged tiles of the previous backup, unless they are damaged', async () => {
    const key = await generateIdentity()
    const [identity, recipients] = [join(folder, 'key.txt'), [await identityToRecipient(key)]]
    await writeFile(identity, key)
    const inodes = (backup: string) =>
      Promise.all(
        ['entries', 'bundle'].map(async (name) => (await stat(join(backup, `trail/tile/${name}/000.age`))).ino),
      )
    await fillTile()
    const first = await backUp('linked', replica.backup, recipients)
    await flipLastByte(join(first.path, 'trail/tile/bundle/000.age'))
    const before = await inodes(first.path)
    const second = await backUp('linked', replica.backup, recipients)
    expect((await inodes(second.path)).map((inode, i) => inode === before[i])).toEqual([true, false])
    expect(await withDecrypted(second.path, { identity, scratch: folder }, check)).toBe('restore')
  })
})

/** Release 62ad0f7 wrote these, and refused to restore them. */
describe('a backup of an earlier version', () => {
  beforeAll(() => {
    execFileSync('tar', ['-xzf', join(import.meta.dirname, 'refused-backups.tar.gz'), '-C', folder])
  })

  test.each(['subject-erased-in-group', 'rewrapped-in-group', 'put-after-erasure', 'erased-by-merge'])(
    'can be restored: %s',
    async (name) => {
      expect(await check(join(folder, name))).toBe('restore')
    },
  )

  test('that lacks an ended group takes its trail from elsewhere, but never the trail of a group that served data', async () => {
    const whole = join(folder, 'erased-by-merge')
    const groups = (await readManifest(whole))!.logs.flatMap((log) => /^groups\/(\w+)/.exec(log.folder)?.[1] ?? [])
    const restoreWithout = async (group: string, sources: readonly string[]) => {
      const name = await mkdtemp(join(folder, 'lacking-'))
      await cp(whole, name, { recursive: true, filter: (path) => !path.endsWith(group) })
      return rebuildCompleted(await openBackup(name), {
        name,
        sources,
        tables: memoryTables,
        scratch: `${name}-scratch`,
      })
    }
    const [ended, serving] = [groups[1]!, groups.at(-1)!]
    const lacks = (group: string) => ({ code: 'ERR_AUDIT_INVALID', message: expect.stringContaining(group) as string })
    await expect(restoreWithout(ended, [folder])).rejects.toMatchObject(lacks(ended))
    expect((await restoreWithout(ended, [folder, whole])).report.complete).toBe(true)
    await expect(restoreWithout(serving, [whole])).rejects.toMatchObject(lacks(serving))
  })
})
