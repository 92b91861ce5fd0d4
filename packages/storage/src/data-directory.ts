/**
 * A replica's data directory. It belongs to one replica forever, and one process at a time has it open.
 *
 * ```
 * identity.json   the replica that owns the directory; written once, before anything else
 * lock/           held by the process that has the directory open
 * wal/ index/     shared by all groups
 * state/ trail/ snapshots/
 * groups/<id>/    the same for each further group; `<id>.unfinished` until its first files are written. If this replica
 *                 has no part in the group, only some of it
 * ```
 *
 * Two processes on one log, or a disk under the id of another replica, could break promises to other voters
 * (docs/reference/protocol.md "Members"). So both are refused.
 */
import path from 'node:path'
import { CipherlogError, equalBytes, fromHex, toHex, utf8, utf8ToString } from '@cipherlog/core'
import { removeFolder, replaceFile } from './disk/disk.ts'
import { createDirectory, createFileDisk } from './disk/file-disk.ts'
import { opening } from './errors.ts'
import { type Level, openLevel } from './level/open-level.ts'

const identityPath = 'identity.json'
const formatNumber = 1

/** The replica that owns a directory with the data of all its groups. */
export interface DataIdentity {
  /** SHA-256 of the genesis, 32 bytes. */
  readonly cluster: Uint8Array
  /** 12 random bytes ‖ u32 incarnation. */
  readonly peerId: Uint8Array
}

/** An open data directory, with the path of each store. */
export interface DataDirectory {
  readonly wal: string
  readonly state: string
  readonly trail: string
  readonly snapshots: string
  /** Whether the directory held no store before. */
  readonly isNew: boolean
  /** The folder of a group. @param group - its id in hex. */
  groupFolder(group: string): string
  /** The groups that have a folder, by their ids in hex. */
  groups(): Promise<string[]>
  /**
   * Creates the folder of a group. After a crash at any moment it is there as a whole, or not at all.
   * @param fill - writes into the folder that it gets, and makes that durable. It may have to run again after a crash.
   * @throws `ERR_STORAGE_FAILED`, and what `fill` throws.
   */
  createGroup(group: string, fill: (folder: string) => Promise<void>): Promise<void>
  /** Frees the directory for the next process. Close the stores first. */
  close(): Promise<void>
}

/**
 * Locks `directory`, creates it if it is missing, and checks that it belongs to `identity`.
 * @throws `ERR_DATA_DIR_LOCKED` if a process has it open, `ERR_DATA_DIR_FOREIGN` if it belongs to another replica,
 *   `ERR_DATA_DIR_FORMAT` if it holds data of unknown owner or format, `ERR_STORAGE_FAILED`.
 */
export function openDataDirectory(directory: string, identity: DataIdentity): Promise<DataDirectory> {
  return opening(`the data directory ${directory}`, () => openOwn(directory, identity))
}

async function openOwn(directory: string, identity: DataIdentity): Promise<DataDirectory> {
  await createDirectory(directory)
  const lock = await takeLock(directory)
  try {
    const isNew = await checkIdentity(directory, identity)
    const at = (name: string) => path.join(directory, name)
    return {
      wal: at('wal'),
      state: at('state'),
      trail: at('trail'),
      snapshots: at('snapshots'),
      isNew,
      ...groupFolders(at('groups')),
      close: () => lock.close(),
    }
  } catch (error) {
    await lock.close()
    throw error
  }
}

/** @param directory - the folder `groups` of a data directory. */
export function groupFolders(directory: string): Pick<DataDirectory, 'groupFolder' | 'groups' | 'createGroup'> {
  const disk = createFileDisk(directory)
  return {
    groupFolder: (group) => path.join(directory, group),
    async groups() {
      const names = (await disk.list('')).map(({ name }) => name)
      return names.filter((name) => /^[0-9a-f]{32}$/.test(name)).sort()
    },
    createGroup: (group, fill) =>
      opening(`the folder of group ${group}`, async () => {
        const unfinished = `${group}.unfinished`
        await removeFolder(disk, unfinished)
        await createDirectory(path.join(directory, unfinished))
        await fill(path.join(directory, unfinished))
        await disk.syncDirectory(unfinished)
        await disk.rename(unfinished, group)
        await disk.syncDirectory('')
      }),
  }
}

/** Keeps every process out of an existing data directory. @throws `ERR_DATA_DIR_LOCKED`, `ERR_STORAGE_FAILED`. */
export function lockDataDirectory(directory: string): Promise<{ close(): Promise<void> }> {
  return opening(`the data directory ${directory}`, () => takeLock(directory))
}

/** The owner of a data directory. @throws `ERR_DATA_DIR_FORMAT` if it has none, or does not exist. */
export async function readIdentity(directory: string): Promise<DataIdentity> {
  const bytes = await createFileDisk(directory).readFile(identityPath)
  if (bytes === undefined) throw malformed(directory, `has no ${identityPath}`)
  return parseIdentity(directory, utf8ToString(bytes))
}

/** LevelDB takes a lock of the kernel, which is freed however the process ends. A file with a process id would stay. */
async function takeLock(directory: string, isRetry = false): Promise<Level> {
  try {
    return await openLevel(path.join(directory, 'lock'), 'nothing')
  } catch (cause) {
    if (((cause as Error).cause as { code?: string } | undefined)?.code !== 'LEVEL_LOCKED') {
      if (isRetry) throw cause
      // The database is empty, so a damaged one can begin again. The file that the kernel locks stays.
      await createFileDisk(directory).remove('lock/CURRENT')
      return takeLock(directory, true)
    }
    throw new CipherlogError(
      'ERR_DATA_DIR_LOCKED',
      `A process has ${directory} open already; stop it first, or give this replica a directory of its own.`,
      { cause, details: { directory } },
    )
  }
}

/** Returns true if the directory is new; it has an owner afterwards. */
async function checkIdentity(directory: string, identity: DataIdentity): Promise<boolean> {
  const disk = createFileDisk(directory)
  const bytes = await disk.readFile(identityPath)
  if (bytes === undefined) {
    const names = (await disk.list('')).map((entry) => entry.name)
    if (names.some((name) => ['wal', 'state', 'trail', 'snapshots'].includes(name))) {
      throw malformed(directory, `has stores but no ${identityPath}`)
    }
    await replaceFile(disk, identityPath, utf8(formatIdentity(identity)))
    return true
  }
  checkOwner(directory, parseIdentity(directory, utf8ToString(bytes)), identity)
  return false
}

/** @param found - the owner of `directory`. @throws `ERR_DATA_DIR_FOREIGN` if that is not `identity`. */
export function checkOwner(directory: string, found: DataIdentity, identity: DataIdentity): void {
  for (const name of ['cluster', 'peerId'] as const) {
    if (equalBytes(found[name], identity[name])) continue
    throw new CipherlogError(
      'ERR_DATA_DIR_FOREIGN',
      `${directory} belongs to ${name} ${toHex(found[name])}, not ${toHex(identity[name])}; start this replica with its own directory.`,
      { details: { directory, field: name, found: toHex(found[name]), expected: toHex(identity[name]) } },
    )
  }
}

function formatIdentity({ cluster, peerId }: DataIdentity): string {
  const fields = { format: formatNumber, cluster: toHex(cluster), peerId: toHex(peerId) }
  return `${JSON.stringify(fields, undefined, 2)}\n`
}

/** Accepts only what {@link formatIdentity} writes. */
function parseIdentity(directory: string, text: string): DataIdentity {
  const match = /"cluster": "([0-9a-f]{64})",\n {2}"peerId": "([0-9a-f]{32})"/.exec(text)
  const identity = match && { cluster: fromHex(match[1]!), peerId: fromHex(match[2]!) }
  if (identity === null || formatIdentity(identity) !== text) {
    throw malformed(directory, `has an ${identityPath} that this software cannot read`)
  }
  return identity
}

function malformed(directory: string, problem: string): CipherlogError {
  return new CipherlogError(
    'ERR_DATA_DIR_FORMAT',
    `${directory} ${problem}; name the data directory of this replica; if that is damaged, replace the replica by one with new keys (\`cipherlog cluster replace\`).`,
    { details: { directory } },
  )
}
