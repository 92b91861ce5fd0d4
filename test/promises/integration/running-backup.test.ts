/** Backups of a replica that goes on serving: each is whole, takes what the one before has, and has nothing that was erased. */
import { mkdtemp, readdir, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { rebuildState } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { connectCluster, cosignerMemberOf, openBackup, readNodeKeys, type ClusterClient } from '@cipherlog/server'
import { bodyPath } from '@cipherlog/merkle/verify'
import { packTableBytes } from '@cipherlog/storage'
import { backupsIn } from '@cipherlog/storage/backup-folder'
import { afterAll, beforeAll, expect, test } from 'vitest'
import {
  fetchBackup,
  type FetchedBackup,
  type FetchOptions,
} from '../../../packages/recovery/src/backup/fetch-backup.ts'
import { addBackupTo, backupAt, newerThan } from '../../../packages/recovery/src/backup/kept-backups.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
let folder: string
let replica: ClusterClient
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-running-'))
  world = await createWorld({ nodes: 1 })
  const keys = await readNodeKeys(join(world.cluster.directory, '1', 'node.keys'))
  const address = world.cluster.replicas[0]!.node!.peersAddress
  replica = await connectCluster({ address, keys, accept: [cosignerMemberOf(keys).tlsKey] })
})
afterAll(async () => {
  replica?.close()
  await world?.close()
  await rm(folder, { recursive: true, force: true })
})

function backUp(
  to: string,
  earlier: readonly string[],
  options: Partial<FetchOptions> = {},
  source: Pick<ClusterClient, 'backup' | 'status'> = replica,
): Promise<FetchedBackup> {
  const unused = (): Promise<never> => Promise.reject(new Error('the cluster has one log'))
  return fetchBackup(source, {
    to,
    earlier,
    mark: unused,
    others: unused,
    onProgress() {},
    ...options,
  })
}

async function audited(path: string) {
  const backup = await openBackup(path)
  const { trustPolicy } = world.cluster
  return (await rebuildState(trailDirectory(backup.trail), { trustPolicy, wrapsOf: backup.wrapsOf })).report
}

test('a backup is complete despite concurrent writes, and the next one fetches only new or erased data', async () => {
  const orders = world.log.kv('orders')
  // More than a tile, whose files never change again, but for erased bodies.
  for (let i = 0; i < 270; i++) await orders.put(`${i}`, i)
  const secret = await orders.put('ada', 'lives in London', { subject: 'ada' })
  await secret.receipt()
  let isWriting = true
  const writing = (async () => {
    for (let i = 0; isWriting; i++) await orders.put('busy', i)
  })()
  const first = await addBackupTo(folder, 2, (to, earlier) => backUp(to, earlier))
  await (await orders.put('between', 1)).receipt()
  const second = await addBackupTo(folder, 2, (to, earlier) => backUp(to, earlier))
  isWriting = false
  await writing
  for (const { path, made } of [first, second]) {
    expect(await audited(path)).toMatchObject({ valid: true, complete: true, problems: [], treeSize: made.treeSize })
  }
  expect(second.made.treeSize).toBeGreaterThan(first.made.treeSize)
  // The writer may have filled further tiles meanwhile, so the first backup is no measure.
  const files = await readdir(join(second.path, 'trail'), { recursive: true, withFileTypes: true })
  expect(second.made.newFiles).toBeLessThanOrEqual(files.filter((each) => each.isFile()).length - 3)
  const inodes = (name: string) =>
    Promise.all([first, second].map(async ({ path }) => (await stat(join(path, 'trail', 'tile', name, '000'))).ino))
  for (const name of ['entries', 'bundle', 'body']) {
    const [before, after] = await inodes(name)
    expect(after).toBe(before)
  }

  const erased = [await orders.erase('7'), ...(await world.log.eraseSubject('ada'))]
  expect((await world.log.untilErased(erased, { timeoutMs: 60_000 })).isDone).toBe(true)
  const third = await addBackupTo(folder, 2, (to, earlier) => backUp(to, earlier))
  expect(await audited(third.path)).toMatchObject({ valid: true, complete: true, problems: [], erased: 2 })
  const bodies = ({ path }: { path: string }) => readFile(join(path, 'trail', 'tile', 'body', '000'))
  expect(await bodies(third)).not.toEqual(await bodies(second))
  // The oldest had to go.
  expect([third.removed, await backupsIn(folder)]).toEqual([[first.path], [third.path, second.path]])
  expect([await backupAt(folder), await newerThan(second.path), await newerThan(third.path)]).toEqual([
    third.path,
    [third.path],
    [],
  ])
})

test('the backup of a growing pack contains no partly erased body', async () => {
  await (await world.log.kv('orders').put('last', 'x'.repeat(500))).receipt()
  const clean = await backUp(join(folder, 'clean'), [])
  const growing = bodyPath(Math.floor((clean.treeSize - 1) / 256))
  let requests = 0
  const erasing: Pick<ClusterClient, 'backup' | 'status'> = {
    status: () => replica.status(),
    async backup(path, options) {
      const answer = await replica.backup(path, options)
      if (!path.endsWith(growing) || requests++ > 0) return answer
      const pieces: Uint8Array[] = []
      for await (const piece of answer.body) pieces.push(piece)
      const bytes = Buffer.concat(pieces)
      // As it is read while an erasure runs: the beginning from before.
      bytes.fill(0, Math.floor((packTableBytes + bytes.length) / 2))
      return { ...answer, headers: { ...answer.headers, etag: '1' }, body: Readable.from([bytes]) }
    },
  }
  await backUp(join(folder, 'erasing'), [], {}, erasing)
  const [expected, found] = await Promise.all(
    ['clean', 'erasing'].map((name) => readFile(join(folder, name, 'trail', growing))),
  )
  expect(found!.equals(expected!)).toBe(true)
})

test('a failed backup leaves the others unchanged, and the next one resumes it', async () => {
  const before = await backupsIn(folder)
  let requests = 0
  const failing: Pick<ClusterClient, 'backup' | 'status'> = {
    status: () => replica.status(),
    backup: (path, options) =>
      ++requests > 12 ? Promise.reject(new Error('the cable is out')) : replica.backup(path, options),
  }
  const attempt = addBackupTo(folder, 1, (to, earlier) =>
    fetchBackup(failing, {
      to,
      earlier: earlier.slice(0, 0),
      onProgress() {},
      mark: () => Promise.resolve(),
      others: () => Promise.resolve([]),
    }),
  )
  await expect(attempt).rejects.toThrow('the cable is out')
  expect(await backupsIn(folder)).toEqual(before)
  const next = await addBackupTo(folder, 1, (to, earlier) => backUp(to, earlier.slice(0, 1)))
  expect(next.removed).toEqual(before)
  expect(await audited(next.path)).toMatchObject({ valid: true, complete: true })
})

test('a backup waits for a replica that lags, and says so if no quorum confirms that it has caught up', async () => {
  const orders = world.log.kv('orders')
  let applied: { leaf: number } | undefined
  let polls = 0
  const lagging: Pick<ClusterClient, 'backup' | 'status'> = {
    backup: replica.backup,
    async status() {
      if (++polls === 2) applied = await orders.put('late', 1)
      return { ...(await replica.status()), ...(applied === undefined && { appliedIndex: 0n }) }
    },
  }
  const waited = await backUp(join(folder, 'lagging'), [], {}, lagging)
  expect(waited.hasCaughtUp).toBe(true)
  expect(waited.treeSize).toBeGreaterThan(applied!.leaf)

  const answering = (status: number): Pick<ClusterClient, 'backup' | 'status'> => ({
    status: () => replica.status(),
    backup: async (path, options) => ({
      ...(await replica.backup(path, options)),
      ...(path === '/barrier' && { status }),
    }),
  })
  const made = (status: number) => backUp(join(folder, `${status}`), [], { electionMsMax: 300 }, answering(status))
  for (const status of [404, 409, 500]) expect(await made(status)).toMatchObject({ hasCaughtUp: false })
})

test('the backup of a replica without a quorum fails quickly, and says what to do', async () => {
  const alone: Pick<ClusterClient, 'backup' | 'status'> = {
    status: async () => ({ ...(await replica.status()), leaderId: '' }),
    async backup(path, options) {
      const answer = await replica.backup(path, options)
      // It has applied what no checkpoint covers.
      return path.startsWith('/envelopes/')
        ? { ...answer, headers: { ...answer.headers, 'tree-size': '9999' } }
        : answer
    },
  }
  const attempt = backUp(join(folder, 'alone'), [], { electionMsMax: 300 }, alone)
  await expect(attempt).rejects.toMatchObject({
    code: 'ERR_UNAVAILABLE',
    message: expect.stringContaining('cipherlog down') as string,
  })
  // If the checkpoint covers all, nobody else is needed.
  const { status } = alone
  await backUp(join(folder, 'quiet'), [], {}, { status, backup: replica.backup })
})
