/**
 * Copies of trails in a cluster with many logs. Each copy ends at the backup point that the newest key event `backup`
 * sets in its log (packages/machine/src/logs/backup-point.ts).
 *
 * A backup also has the trails of groups that had ended by then, because the state of a group is computed from the logs
 * before it. The caller syncs the whole backup at its end.
 */
import { existsSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, decode, encode, toHex, utf8ToString, silentLogger } from '@cipherlog/core'
import { group0, policyChain } from '@cipherlog/format'
import { groupsAtBackupPoint, hasDirectory, readBackupPoint } from '@cipherlog/machine'
import { checkpointIn, type Checkpoint } from '@cipherlog/merkle/verify'
import {
  archivedDisk,
  copyFolderWithHoles,
  createLevelStateStore,
  openFileTrail,
  type DataDirectory,
  type StateStore,
} from '@cipherlog/storage'
import { groupTrailName, trailsIn } from '@cipherlog/storage/backup-folder'
import { openJoinNotes } from '../data/marker-files.ts'
import { publishedSizeOf } from '../data/older-trails.ts'
import { readIfThere } from '../replace-file.ts'

/** Copies the trail up to its checkpoint, without the leaves that were appended later. */
export async function copyTrail(from: string, to: string, treeSize: number): Promise<void> {
  await copyFolderWithHoles(from, to, { durable: false })
  // The copy must include archived files, because the archive belongs to the node.
  await (await archivedDisk(to)).bringAll()
  const trail = await openFileTrail(to, treeSize)
  await trail.close()
}

/** A checkpoint, and the policy chain as it was then. */
export interface Publication {
  readonly size: number
  readonly checkpoint: string
  readonly policyChain: Uint8Array
}

/**
 * The checkpoint of a size in the folder of a log. Its replica may run.
 * @returns undefined if the replica was not a member when that checkpoint was published.
 */
export async function publicationAt(folder: string, size: number): Promise<Publication | undefined> {
  const trail = join(folder, 'trail')
  const newest = await readIfThere(join(trail, 'checkpoint'))
  if (newest === undefined) return undefined
  const { origin } = checkpointIn(utf8ToString(newest))
  const notes = await openJoinNotes(join(folder, 'join-notes'), silentLogger)
  const checkpoint = [...notes.read(), utf8ToString(newest)].find((each) => {
    const found = checkpointIn(each)
    return found.size === size && found.origin === origin
  })
  return checkpoint === undefined
    ? undefined
    : { size, checkpoint, policyChain: await policyChainAt(trail, { origin, size }) }
}

/**
 * The newest checkpoint of a trail.
 * @throws CipherlogError `ERR_BACKUP_TRAIL` if there is none, or the trail is incomplete.
 */
export async function publishedOf(trail: string): Promise<Publication> {
  const newest = await readIfThere(join(trail, 'checkpoint'))
  if (newest === undefined) throw badTrail('has no published checkpoint', trail)
  if (await isPartial(trail)) throw badTrail('does not begin with leaf 0 yet', trail)
  const checkpoint = utf8ToString(newest)
  const { origin, size } = checkpointIn(checkpoint)
  return { size, checkpoint, policyChain: await policyChainAt(trail, { origin, size }) }
}

/**
 * Copies the trail in the folder of a log up to its backup point.
 * @returns false if this replica does not have the checkpoint of that size: it was not a member when that was
 *   published.
 */
export async function copyTrailToPoint(folder: string, to: string, size: number): Promise<boolean> {
  const from = join(folder, 'trail')
  const publication = await publicationAt(folder, size)
  if (publication === undefined) return false
  await copyFolderWithHoles(from, to, { durable: false })
  // The copy must include archived files, because the archive belongs to the node.
  await (await archivedDisk(to)).bringAll()
  // These cover more leaves than the copy keeps.
  for (const name of ['checkpoint', 'checkpoint.witnessed']) await rm(join(to, name), { force: true })
  const trail = await openFileTrail(to, size)
  await trail.publish(publication)
  await trail.close()
  return true
}

/** The groups of a backup, by their ids in hex. */
export interface CopiedGroups {
  /** Number of the key event `backup` that sets the backup point of all logs. */
  readonly event: number
  readonly copied: readonly string[]
  /** Other replicas must add these. */
  readonly missing: readonly string[]
}

/** The backup point of the root log. */
export interface RootBackupPoint {
  readonly event: number
  /** Leaves of the root log up to there. */
  readonly size: number
  /** All groups that a backup needs. */
  readonly wanted: Awaited<ReturnType<typeof groupsAtBackupPoint>>
}

/**
 * @param state - the state of the root log.
 * @returns undefined if the cluster has one log.
 * @throws CipherlogError `ERR_BACKUP_TRAIL` if it has many, and the key event is missing.
 */
export async function readRootBackupPoint(state: StateStore): Promise<RootBackupPoint | undefined> {
  const point = readBackupPoint(state)
  if (point !== undefined && point.size > 0) {
    return { event: point.event, size: point.size, wanted: await groupsAtBackupPoint(state) }
  }
  if (!hasDirectory(state)) return undefined
  throw new CipherlogError(
    'ERR_BACKUP_TRAIL',
    'The cluster has many logs, and this replica has no key event `backup` that gives them a common backup point; run `cipherlog backup` while the cluster runs.',
  )
}

/**
 * Copies the trails of the groups that this replica has.
 * @param from.onState - gets the state of each group that served data.
 */
export async function copyGroups(
  directory: DataDirectory,
  from: Pick<RootBackupPoint, 'event' | 'wanted'> & {
    readonly to: string
    readonly onState: (state: StateStore) => Promise<void>
  },
): Promise<CopiedGroups> {
  const { event, wanted, to, onState } = from
  const copied: string[] = []
  const missing: string[] = []
  for (const { group: id, endedSize } of wanted) {
    const group = toHex(id)
    const folder = directory.groupFolder(group)
    const target = join(to, groupTrailName(group))
    const isCopied =
      endedSize === undefined
        ? await copyServing(folder, target, event, onState)
        : await copyEnded(join(folder, 'trail'), target, endedSize)
    ;(isCopied ? copied : missing).push(group)
  }
  return { event, copied, missing }
}

/**
 * @returns false if this replica has no complete trail of the group, or the group has not reached the backup point
 *   here.
 */
async function copyServing(
  folder: string,
  to: string,
  event: number,
  onState: (state: StateStore) => Promise<void>,
): Promise<boolean> {
  if (!existsSync(join(folder, 'state', 'generation')) || (await isPartial(join(folder, 'trail')))) return false
  const state = await createLevelStateStore(join(folder, 'state'))
  try {
    const point = readBackupPoint(state)
    if (point?.event !== event || point.size === 0 || !(await copyTrailToPoint(folder, to, point.size))) return false
    await onState(state)
    return true
  } finally {
    await state.close()
  }
}

async function copyEnded(trail: string, to: string, size: number): Promise<boolean> {
  const published = await publishedSizeOf(trail)
  if (published === undefined || published < size || (await isPartial(trail))) return false
  await copyTrail(trail, to, published)
  return true
}

/** Folders of the trails of groups in a backup. */
export async function groupTrailsIn(backup: string): Promise<{ group: string; path: string }[]> {
  const trails = (await trailsIn(backup)).filter(({ group }) => group !== toHex(group0))
  return trails.map(({ group, name }) => ({ group, path: join(backup, name) }))
}

/** Whether a trail lacks its first leaves, which are still being fetched from other replicas. */
export async function isPartial(trail: string): Promise<boolean> {
  return (await readIfThere(join(trail, 'trail-from'))) !== undefined
}

/** The published policy chain without the cosigner sets that came after the backup point. */
export async function policyChainAt(trail: string, point: Pick<Checkpoint, 'origin' | 'size'>): Promise<Uint8Array> {
  const [signedGenesis, links] = decode(policyChain, new Uint8Array(await readFile(join(trail, 'policy-chain'))))
  const isBefore = ({ origin, leafIndex }: (typeof links)[number]): boolean =>
    origin !== point.origin || leafIndex < point.size
  return encode(policyChain, [signedGenesis, links.filter(isBefore)])
}

export function badTrail(problem: string, path: string): CipherlogError {
  const message = `The trail in ${path} ${problem}; take the backup of another replica.`
  return new CipherlogError('ERR_BACKUP_TRAIL', message, { details: { path } })
}
