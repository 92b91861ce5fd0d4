/** Finds lost values in older backups. */
import { createReadStream } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing } from '@cipherlog/core/files'
import { bodyStates, bundleIn, parsePosition, trailBodyBytes, verdicts } from '@cipherlog/format'
import { bodyPath, bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { readSlot } from '@cipherlog/storage'
import { BackupFolder, type Manifest } from '@cipherlog/storage/backup-folder'

export interface ListedBackup {
  readonly path: string
  /** Undefined if it is damaged, or if an early version has written none. */
  readonly manifest: Manifest | undefined
}

interface FoundBody {
  readonly position: string
  /** The pack of the backup that lacks it, and the offset there. */
  readonly pack: string
  readonly offset: number
  readonly bytes: Uint8Array
}

/** Whether a backup may have one of these values, as far as its manifest tells. */
export function mayHoldAny(manifest: Manifest | undefined, positions: readonly string[]): boolean {
  const lacking = new Set(manifest?.lostValues)
  return positions.some((position) => {
    const { origin, leaf } = parsePosition(position)
    return !lacking.has(position) && (manifest?.logs.some((log) => log.origin === origin && log.size > leaf) ?? true)
  })
}

export const canBeSearched = ({ manifest }: ListedBackup): boolean => manifest?.encryptedTo.length === 0

/** @param lacking - a backup whose signed bytes are verified. Only bytes with the digests in its heads count. */
export async function findBody(
  lacking: ListedBackup,
  position: string,
  older: readonly ListedBackup[],
): Promise<FoundBody | undefined> {
  const { origin, leaf, command = 0 } = parsePosition(position)
  const tile = Math.floor(leaf / tileWidthMax)
  const trailOf = ({ manifest }: ListedBackup) => manifest!.logs.find((log) => log.origin === origin)!.folder
  const holders = older.filter((each) => canBeSearched(each) && mayHoldAny(each.manifest, [position]))
  if (holders.length === 0) return undefined
  const { heads } = bundleIn((await readPart(join(lacking.path, trailOf(lacking), bundlePath(tile)), leaf)).bytes)
  const part = { start: trailBodyBytes(heads.slice(0, command)), length: trailBodyBytes([heads[command]!]) }
  for (const holder of holders) {
    // Any other error ends the run, because a backup that was searched in vain may then be removed.
    const { bytes } =
      (await unlessMissing(readPart(join(holder.path, trailOf(holder), bodyPath(tile)), leaf, part))) ?? {}
    if (bytes === undefined || bodyStates([heads[command]!], bytes, [verdicts.applied])[0] !== 'intact') continue
    const pack = `${trailOf(lacking)}/${bodyPath(tile)}`
    return { position, pack, offset: (await readPart(join(lacking.path, pack), leaf, part)).offset, bytes }
  }
  return undefined
}

/**
 * Copies the values that older backups have into a new one. Those packs lose their tags, so the next backup fetches them again, and
 * leaves out a value that has been erased by then.
 * @returns the positions that stay lost.
 */
export async function fillFromOlder(
  backup: ListedBackup,
  positions: readonly string[],
  older: readonly ListedBackup[],
): Promise<string[]> {
  const folder = new BackupFolder(backup.path)
  const lost = new Set(positions)
  const packOf = (position: string): string => {
    const { origin, leaf } = parsePosition(position)
    return `${origin} ${Math.floor(leaf / tileWidthMax)}`
  }
  for (const ofPack of Map.groupBy(positions, packOf).values()) {
    const found: FoundBody[] = []
    for (const position of ofPack) found.push(...[await findBody(backup, position, older)].filter((each) => !!each))
    if (found.length === 0) continue
    const { pack } = found[0]!
    // The pack may be a link to that of another backup, so it is never changed in place.
    await folder.write(pack, withBodies(join(backup.path, pack), found))
    for (const { position } of found) lost.delete(position)
  }
  await folder.end()
  return [...lost]
}

async function* withBodies(pack: string, bodies: readonly FoundBody[]): AsyncGenerator<Uint8Array> {
  let start = 0
  for (const { offset, bytes } of bodies.toSorted((a, b) => a.offset - b.offset)) {
    if (offset > start) yield* createReadStream(pack, { start, end: offset - 1 })
    yield bytes
    start = offset + bytes.length
  }
  yield* createReadStream(pack, { start })
}

/** @param part - default: all of the leaf's slot. */
async function readPart(pack: string, leaf: number, part?: Readonly<Record<'start' | 'length', number>>) {
  const file = await open(pack)
  const read = async (at: number, length: number) => (await file.read(new Uint8Array(length), 0, length, at)).buffer
  try {
    const slot = readSlot(await read(8 * (leaf % tileWidthMax), 8), 0)
    const offset = slot.offset + (part?.start ?? 0)
    return { offset, bytes: await read(offset, part?.length ?? slot.length) }
  } finally {
    await file.close()
  }
}
