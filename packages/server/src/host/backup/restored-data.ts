/**
 * Creates the data directory of a replica in a generation that is restored from a backup. It holds the state and the
 * trail as the group start leaves them, an empty log, a signed head without signatures, and the trails of older
 * generations. In a cluster with many logs, it holds the same for each group.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, toHex } from '@cipherlog/core'
import { rename } from '@cipherlog/core/rename'
import { parsePosition } from '@cipherlog/format'
import type { BegunLedger, ClosedBatch, Leaf, State } from '@cipherlog/machine'
import {
  copyFolderWithHoles,
  createFileDisk,
  createFileWal,
  createLevelStateStore,
  openDataDirectory,
  openFileTrail,
  openTilesPath,
  type DataDirectory,
  type DataIdentity,
} from '@cipherlog/storage'
import { olderTrailName } from '@cipherlog/storage/backup-folder'
import { beginWal, writeFirstLeaves } from '../../pipeline/groups/begin-log.ts'
import { isPartial } from './group-backups.ts'
import { openOlderTrail, publishedSizeOf } from '../data/older-trails.ts'
import { openSignedHead } from '../data/signed-head.ts'

/** A state is written in batches of this size, because it need not fit into memory. */
const batchBytesMax = 1024 * 1024

/** The initial state of a group in a restored cluster. */
export interface RestoredGroup {
  readonly state: State
  readonly started: BegunLedger
}

/** A folder with the trail of a group, whose id is in hex. */
export interface GroupTrail {
  readonly group: string
  readonly path: string
}

/**
 * Writes the data directory of one replica. Only the peer id differs between replicas.
 * @param options.started - the result of `Ledger.startGeneration`, and the state after it.
 * @param options.olderTrails - folders, which are copied.
 * @param options.groups - the groups, in a cluster with many logs.
 * @param options.groupTrails - the folders with the trails of their predecessors, which are copied.
 * @param options.holes - the positions of the values that the copied trails lack, whose loss the operator has accepted.
 * @throws CipherlogError `ERR_DATA_DIR_USED` if the directory already holds a replica; `ERR_DATA_DIR_*`.
 */
export async function writeRestoredData(options: {
  readonly dataDir: string
  readonly cluster: Uint8Array
  readonly peerId: Uint8Array
  readonly started: { readonly state: State; readonly leaf: Leaf; readonly closed: ClosedBatch }
  readonly olderTrails: readonly { readonly generation: number; readonly path: string }[]
  readonly groups?: readonly RestoredGroup[]
  readonly groupTrails?: readonly GroupTrail[]
  readonly holes?: readonly string[]
}): Promise<void> {
  const { dataDir, cluster, peerId, started, olderTrails, groups = [], groupTrails = [], holes = [] } = options
  const directory = await openDataDirectory(dataDir, { cluster, peerId })
  try {
    if (!directory.isNew) {
      throw new CipherlogError(
        'ERR_DATA_DIR_USED',
        `${dataDir} holds a replica's data already; restore into a new directory, with new keys.`,
        { details: { directory: dataDir } },
      )
    }
    for (const { generation, path } of olderTrails) {
      await adoptTrail(path, join(dataDir, olderTrailName(generation)), holes)
    }
    for (const { group, path } of groupTrails) {
      await directory.createGroup(group, (folder) => adoptTrail(path, join(folder, 'trail'), holes))
    }
    await writeLog(dataDir, started, async (state) => {
      // A node must never start from a part of the state.
      const unfinished = `${directory.state}.new`
      await writeState(unfinished, state)
      await rm(directory.state, { recursive: true, force: true })
      await rename(unfinished, directory.state)
      await createFileDisk(dataDir).syncDirectory('')
    })
    await writeGroups(directory, { cluster, peerId }, groups)
  } finally {
    await directory.close()
  }
}

/**
 * Adds groups to the data directory of a stopped replica.
 * @param trails - the trails of their predecessors, which prove their values. A trail that is already here is not
 *   copied.
 * @throws CipherlogError `ERR_DATA_DIR_*`
 */
export async function addRestoredGroups(
  dataDir: string,
  identity: DataIdentity,
  groups: readonly RestoredGroup[],
  trails: readonly GroupTrail[],
  holes: readonly string[] = [],
): Promise<void> {
  const directory = await openDataDirectory(dataDir, identity)
  try {
    for (const trail of trails) await addTrail(directory, trail, holes)
    await writeGroups(directory, identity, groups)
  } finally {
    await directory.close()
  }
}

/** A copy of another node's trail may have that node's record of what it has checked, which says nothing about these files. */
async function adoptTrail(from: string, to: string, holes: readonly string[]): Promise<void> {
  await copyFolderWithHoles(from, to)
  await rm(join(to, openTilesPath), { force: true })
  await createFileDisk(to).syncDirectory('')
  if (holes.length > 0) await acceptHoles(to, holes)
}

/** The node would otherwise report these values as a new loss. */
async function acceptHoles(folder: string, holes: readonly string[]): Promise<void> {
  const trail = await openOlderTrail(folder)
  try {
    const own = holes.map(parsePosition).filter(({ origin }) => trail?.checkpoint()?.startsWith(`${origin}\n`))
    if (own.length > 0) await trail!.storeMarks(own.map(({ leaf, command = 0 }) => ({ leaf, commands: [command] })))
  } finally {
    await trail?.close()
  }
}

async function addTrail(
  directory: DataDirectory,
  { group, path }: GroupTrail,
  holes: readonly string[],
): Promise<void> {
  if (!(await directory.groups()).includes(group)) {
    await directory.createGroup(group, (folder) => adoptTrail(path, join(folder, 'trail'), holes))
    return
  }
  const folder = directory.groupFolder(group)
  const trail = join(folder, 'trail')
  const isWhole = !(await isPartial(trail)) && ((await publishedSizeOf(trail)) ?? 0) >= (await publishedSizeOf(path))!
  if (isWhole || path === trail) return
  // The trail belongs to that state and must stay, but the restored group could not read its values from it.
  if (existsSync(join(folder, 'state'))) {
    throw new CipherlogError(
      'ERR_DATA_DIR_USED',
      `This node has a replica of group ${group} that lacks a part of the backup's history. Restore the group onto another node, which \`cipherlog cluster add\` can create.`,
      { details: { directory: folder } },
    )
  }
  await rm(`${trail}.new`, { recursive: true, force: true })
  await adoptTrail(path, `${trail}.new`, holes)
  await rm(trail, { recursive: true, force: true })
  await rename(`${trail}.new`, trail)
  await createFileDisk(folder).syncDirectory('')
}

async function writeGroups(
  directory: DataDirectory,
  identity: DataIdentity,
  groups: readonly RestoredGroup[],
): Promise<void> {
  if (groups.length === 0) return
  const wal = await createFileWal(directory.wal, { identity })
  await wal.open()
  try {
    for (const { state, started: begun } of groups) {
      const group = toHex(begun.ledger.group)
      await directory.createGroup(group, (folder) =>
        writeLog(folder, { state, ...begun }, async (pairs) => {
          // A copied store shows that the group has begun. A group with a new store would wait for a snapshot.
          const first = join(folder, 'first-state')
          await writeState(first, pairs, join(folder, 'state'))
          await rm(first, { recursive: true })
        }),
      )
      await beginWal(wal, begun.ledger)
    }
  } finally {
    await wal.close()
  }
}

/** Writes state and trail of a log after its first batch record. */
async function writeLog(
  folder: string,
  started: { readonly state: State; readonly leaf: Leaf; readonly closed: ClosedBatch },
  write: (state: State) => Promise<void>,
): Promise<void> {
  const trail = await openFileTrail(join(folder, 'trail'), 0)
  await writeFirstLeaves(trail, started)
  await trail.close()
  // Records that these new keys have signed nothing. No backup holds this file.
  await openSignedHead(join(folder, 'signed-head'), { isNew: true })
  await write(started.state)
}

/** @param copy - a folder that gets a copy of the state. */
async function writeState(folder: string, pairs: State, copy?: string): Promise<void> {
  const state = await createLevelStateStore(folder)
  let bytes = 0
  for await (const [key, value] of pairs.iterate(new Uint8Array(0))) {
    state.put(key, value)
    bytes += key.length + value.length
    if (bytes < batchBytesMax) continue
    await state.persist(state.checkpoint())
    bytes = 0
  }
  await state.persist(state.checkpoint())
  if (copy !== undefined) await state.copyTo(copy)
  await state.close()
}
