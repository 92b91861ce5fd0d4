/**
 * Backups of a stopped replica (docs/reference/protocol.md "Restore"). A backup holds the trail up to the published
 * checkpoint, the trails of older generations, and the wrapped keys that trails do not hold. In a cluster with many
 * logs it also has the trails of groups ({@link file://./group-backups.ts}).
 *
 * Invariant: a backup holds neither the replica's keys nor its signed head. A restore makes new ones.
 */
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, decode, toHex } from '@cipherlog/core'
import { backedUpEnvelopes, backedUpEnvelopesBytesMax, policyChain } from '@cipherlog/format'
import { storedEnvelopes } from '@cipherlog/machine'
import {
  createLevelStateStore,
  openDataDirectory,
  syncFolder,
  withScratchTables,
  type LevelTables,
  type DataDirectory,
  type StateStore,
} from '@cipherlog/storage'
import {
  BackupFolder,
  backupFiles,
  EnvelopeFiles,
  envelopesIn,
  olderTrailName,
  olderTrailsIn,
} from '@cipherlog/storage/backup-folder'
import {
  badTrail,
  copyTrailToPoint,
  copyGroups,
  copyTrail,
  groupTrailsIn,
  isPartial,
  readRootBackupPoint,
  type CopiedGroups,
} from './group-backups.ts'
import { publishedSizeOf } from '../data/older-trails.ts'
import { readIfThere } from '../replace-file.ts'

/** The contents of a backup. */
export interface BackupContents {
  /** Number of leaves under the trail's checkpoint. */
  readonly treeSize: number
  readonly envelopes: number
  /** Older generations whose trails it has. */
  readonly olderGenerations: readonly number[]
  /** Set for a cluster with many logs. */
  readonly groups?: CopiedGroups
}

/** A stopped replica, and the folder of a backup. */
export interface BackedUpReplica {
  readonly dataDir: string
  readonly cluster: Uint8Array
  readonly peerId: Uint8Array
  readonly to: string
}

/**
 * Copies everything that a restore needs from the data directory of a stopped replica. In a cluster with many logs,
 * each trail is copied up to the newest key event `backup`.
 * @param options.to - a folder that is created, and must be empty.
 * @throws CipherlogError `ERR_DATA_DIR_*` if a node has the directory open or it belongs to another replica;
 *   `ERR_BACKUP_TRAIL` if its trail is incomplete, nothing was published, or it has groups and no such event;
 *   `ERR_BACKUP_FOLDER`; `ERR_TRAIL_*`.
 */
export function backUp(options: BackedUpReplica): Promise<BackupContents> {
  const { dataDir, to } = options
  return withReplica(options, async (directory, state, tables) => {
    const published = await publishedSizeOf(directory.trail)
    if (published === undefined) throw badTrail('has no published checkpoint', directory.trail)
    if (await isPartial(directory.trail)) throw badTrail('does not begin with leaf 0 yet', directory.trail)
    const point = await readRootBackupPoint(state)
    await createEmpty(to)
    if (point === undefined) await copyTrail(directory.trail, join(to, 'trail'), published)
    else if (!(await copyTrailToPoint(dataDir, join(to, 'trail'), point.size))) {
      throw badTrail('has no checkpoint of the newest key event `backup`', directory.trail)
    }
    const older = await olderTrailsIn(dataDir)
    for (const { generation, path } of older) {
      const size = await publishedSizeOf(path)
      if (size === undefined) throw badTrail('has no published checkpoint', path)
      await copyTrail(path, join(to, olderTrailName(generation)), size)
    }
    const [signedGenesis] = decode(policyChain, new Uint8Array(await readFile(join(to, 'trail', 'policy-chain'))))
    const folder = new BackupFolder(to)
    await folder.write(backupFiles.genesis, [signedGenesis])
    const envelopes = new EnvelopeFiles(folder, tables)
    const onState = (each: StateStore) => addEnvelopes(envelopes, each)
    await onState(state)
    const groups = point && (await copyGroups(directory, { to, ...point, onState }))
    const count = await envelopes.end()
    await syncFolder(to)
    return {
      treeSize: point?.size ?? published,
      envelopes: count,
      olderGenerations: older.map(({ generation }) => generation),
      ...(groups === undefined ? {} : { groups }),
    }
  })
}

/**
 * Adds the groups that a backup lacks from another replica.
 * @param contents - the contents of the backup so far.
 * @returns the new contents. @throws as {@link backUp}.
 */
export function addToBackup(options: BackedUpReplica, contents: BackupContents): Promise<BackupContents> {
  const { groups: before } = contents
  if (before === undefined || before.missing.length === 0) return Promise.resolve(contents)
  const { to } = options
  return withReplica(options, async (directory, state, tables) => {
    const envelopes = new EnvelopeFiles(new BackupFolder(to), tables)
    const { event, missing } = before
    const point = await readRootBackupPoint(state)
    const wanted = point?.event === event ? point.wanted.filter(({ group }) => missing.includes(toHex(group))) : []
    if (wanted.length < missing.length) {
      throw badTrail('has another key event `backup` than the copy from the first node', directory.trail)
    }
    const found = await copyGroups(directory, { to, event, wanted, onState: (group) => addEnvelopes(envelopes, group) })
    const groups = { ...found, copied: [...before.copied, ...found.copied] }
    const added = await envelopes.end()
    await syncFolder(to)
    return { ...contents, envelopes: contents.envelopes + added, groups }
  })
}

async function withReplica<T>(
  { dataDir, cluster, peerId }: BackedUpReplica,
  use: (directory: DataDirectory, state: StateStore, tables: LevelTables) => Promise<T>,
): Promise<T> {
  const directory = await openDataDirectory(dataDir, { cluster, peerId })
  try {
    const state = await createLevelStateStore(directory.state)
    try {
      return await withScratchTables((tables) => use(directory, state, tables))
    } finally {
      await state.close()
    }
  } finally {
    await directory.close()
  }
}

async function addEnvelopes(files: EnvelopeFiles, state: StateStore): Promise<void> {
  for await (const envelope of storedEnvelopes(state)) await files.add(envelope)
}

/** An opened backup. */
export interface Backup {
  readonly signedGenesis: Uint8Array
  /** Folder of the newest trail. */
  readonly trail: string
  /** Folders of older trails, oldest first. */
  readonly olderTrails: readonly { readonly generation: number; readonly path: string }[]
  /** Folders of the trails of groups, whose ids are in hex. */
  readonly groupTrails: readonly { readonly group: string; readonly path: string }[]
  /** Wrapped keys of an envelope, by its id. They are not checked yet against the trail. The first call loads all of them. */
  readonly wrapsOf: (envelope: Uint8Array) => Promise<Uint8Array | undefined>
  /** The files that hold the wrapped keys, for a reader that must not load all of them. */
  readonly envelopeFiles?: readonly string[]
}

/**
 * Opens a backup. Its contents are untrusted until an audit. @throws CipherlogError `ERR_BACKUP_FOLDER`.
 */
export async function openBackup(directory: string): Promise<Backup> {
  const signedGenesis = await readIfThere(join(directory, backupFiles.genesis))
  if (signedGenesis === undefined) throw badFolder(directory, 'holds no genesis.cbor, so it is not a backup')
  const envelopeFiles = (await envelopesIn(directory)).map((name) => join(directory, name))
  let wraps: Promise<Map<string, Uint8Array>> | undefined
  return {
    signedGenesis,
    trail: join(directory, 'trail'),
    olderTrails: await olderTrailsIn(directory),
    groupTrails: await groupTrailsIn(directory),
    wrapsOf: async (envelope) => (await (wraps ??= loadWraps(envelopeFiles))).get(toHex(envelope)),
    envelopeFiles,
  }
}

async function loadWraps(files: readonly string[]): Promise<Map<string, Uint8Array>> {
  const loaded = new Map<string, Uint8Array>()
  for (const file of files) {
    const bytes = new Uint8Array(await readFile(file))
    for (const { id, wraps } of decode(backedUpEnvelopes, bytes, backedUpEnvelopesBytesMax))
      loaded.set(toHex(id), wraps)
  }
  return loaded
}

/**
 * Opens the trails of a stopped node as if they were a backup.
 * @param group - 32 hex digits: the wrapped keys are those of this group.
 */
export async function copyOnNode(dataDir: string, group: string): Promise<Backup> {
  const state = await createLevelStateStore(join(dataDir, 'groups', group, 'state'))
  const wraps = new Map<string, Uint8Array>()
  try {
    for await (const { id, wraps: found } of storedEnvelopes(state)) wraps.set(toHex(id), found)
  } finally {
    await state.close()
  }
  const [signedGenesis] = decode(policyChain, new Uint8Array(await readFile(join(dataDir, 'trail', 'policy-chain'))))
  return {
    signedGenesis,
    trail: join(dataDir, 'trail'),
    olderTrails: await olderTrailsIn(dataDir),
    groupTrails: await groupTrailsIn(dataDir),
    wrapsOf: (envelope) => Promise.resolve(wraps.get(toHex(envelope))),
  }
}

async function createEmpty(directory: string): Promise<void> {
  try {
    await mkdir(directory)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'EEXIST') throw cause
    throw badFolder(directory, 'already exists; name a new folder', cause)
  }
}

function badFolder(directory: string, problem: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_BACKUP_FOLDER', `${directory} ${problem}.`, { cause, details: { directory } })
}
