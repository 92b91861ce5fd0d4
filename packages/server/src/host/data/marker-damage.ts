/**
 * Finds the damaged marker files of a data directory. `node fsck` lists them, and a starting node repairs the same list before it opens
 * any of them. Most are removed, which has these costs:
 *
 * - `apply-note`: the replica tries the entry at which it stopped again.
 * - `erasure-note`, `scrub-note`, `sweep-progress`: erasures are checked again, and the trails are read again.
 * - `trail-open`: the trail is checked again, and operators must accept its losses again. Deleting it on a stopped node forces that check.
 * - `trail-from`, `trail-held`: the trail begins again from a snapshot or a peer.
 * - `base-statements`, `join-notes`: they return with the next snapshot, or from the policy chain.
 * - `backups`, `followed`: the node cannot report late backups until it has seen new ones.
 * - `ceremonies/HASH`: the proving key is fetched from a peer. A single node needs a new upload.
 *
 * `left` has a copy, and the higher readable number counts. If neither is readable, that group cannot move back to this node. `restored-end`
 * is not checked here, and is fetched from a peer or a seed. A marker without a checksum counts as damaged only if it does not parse.
 */
import { hash } from 'node:crypto'
import { basename, dirname, join, relative } from 'node:path'
import { concatBytes, emptyBytes, toHex, utf8, type Logger } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { archiveMarkerPath, createFileDisk, opening, rebuildArchiveMarker, trailMarkerChecks } from '@cipherlog/storage'
import { backupTimesIn } from '../health/backup-age.ts'
import { followedTimeIn } from '../health/follow-lag.ts'
import { trailsIn, type TrailFolder } from '@cipherlog/storage/backup-folder'
import type { NodeContext } from '../node-context.ts'
import { addLeftCopy, readLeft, writeLeft } from './left-marker.ts'
import { markerChecks } from './marker-files.ts'
import { readMarker, removeFile, replaceFile } from '../replace-file.ts'
import { locationInArchive } from './trail-archiver.ts'

type IsIntact = (bytes: Uint8Array) => boolean

const logChecks = new Map<string, IsIntact>([
  ...markerChecks,
  ['backups', (bytes) => backupTimesIn(bytes) !== undefined],
  ['followed', (bytes) => followedTimeIn(bytes) !== undefined],
])

const ceremonyCheck = (name: string): IsIntact | undefined =>
  /^[0-9a-f]{64}$/.test(name) ? (bytes) => hash('sha256', bytes) === name : undefined

/** Changes nothing. @returns paths below `dataDir`. */
export async function findDamagedMarkers(dataDir: string): Promise<string[]> {
  return (await findDamage(dataDir)).map(({ file }) => relative(dataDir, file))
}

async function findDamage(dataDir: string): Promise<{ file: string; trail?: TrailFolder }[]> {
  const found = (await damagedIn(join(dataDir, 'ceremonies'), ceremonyCheck)).map((file) => ({ file }))
  for (const trail of await trailsIn(dataDir)) {
    const folder = dirname(join(dataDir, trail.name))
    const files = await damagedIn(join(dataDir, trail.name), (name) => trailMarkerChecks.get(name))
    // The trails of older generations are in the root log's folder.
    if (trail.generation === undefined) files.push(...(await damagedIn(folder, (name) => logChecks.get(name))))
    if ((await readLeft(folder))?.isDamaged === true) files.push(join(folder, 'left'))
    found.push(...files.map((file) => ({ file, trail })))
  }
  return found
}

async function damagedIn(folder: string, checkOf: (name: string) => IsIntact | undefined): Promise<string[]> {
  const files: string[] = []
  for (const { name } of await createFileDisk(folder).list('')) {
    const isIntact = checkOf(name)
    const bytes = isIntact && (await readMarker(join(folder, name)))
    if (bytes !== undefined && !isIntact!(bytes)) files.push(join(folder, name))
  }
  return files
}

interface RepairContext extends Pick<NodeContext, 'selfId' | 'diskDamage'> {
  readonly logger: Logger
  readonly config: Pick<NodeContext['config'], 'dataDir' | 'archive'>
}

/** The caller holds the lock of the data directory. @throws `ERR_STORAGE_FAILED` */
export function repairMarkers(context: RepairContext): Promise<void> {
  const { config, logger, diskDamage } = context
  return opening(`the marker files in ${config.dataDir}`, async () => {
    for (const { file, trail } of await findDamage(config.dataDir)) {
      logger.warn({ file }, 'a marker file is damaged: it is being rebuilt')
      diskDamage.found(1)
      const [folder, name] = [dirname(file), basename(file)]
      if (name === 'left') await writeLeft(folder, (await readLeft(folder))!.order)
      else if (name === archiveMarkerPath) await repairArchiveMarker(context, folder, trail!)
      // Without `trail-from`, a trail would look complete. With an empty one, it begins again when it is opened.
      else if (name === 'trail-from') await replaceFile(file, emptyBytes)
      else await removeFile(file)
    }
    for (const { name } of await trailsIn(config.dataDir)) await addLeftCopy(dirname(join(config.dataDir, name)))
  })
}

/** The marker is never removed, because no erasure would reach the archived files afterwards. */
async function repairArchiveMarker(
  { config: { archive }, selfId, logger }: RepairContext,
  folder: string,
  { group = toHex(group0), generation }: TrailFolder,
): Promise<void> {
  const file = join(folder, archiveMarkerPath)
  const damaged = (await readMarker(file))!
  if (archive === undefined) {
    // Readers ignore the checksum, so the file must not parse. Its text stays, for the operator.
    if (damaged[0] === '{'.charCodeAt(0)) await replaceFile(file, concatBytes(utf8('damaged: '), damaged))
    return logger.error({ folder }, `set archive.location again, so that the node can rebuild ${archiveMarkerPath}`)
  }
  const name = generation === undefined ? group : `${group}-${generation}`
  await rebuildArchiveMarker(createFileDisk(folder), damaged, locationInArchive(archive.place, selfId, name))
}
