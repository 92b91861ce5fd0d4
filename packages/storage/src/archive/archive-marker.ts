/** The file `archived.json` in the folder of a trail. It says where the archive is, and how many tiles have moved. */
import { crc32 } from 'node:zlib'
import { utf8 } from '@cipherlog/core'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { replaceFile, type Disk } from '../disk/disk.ts'
import { findTiles } from '../fsck/check-trail.ts'
import { readLeavesBeforeGap } from '../trail/trail-from.ts'

export const archiveMarkerPath = 'archived.json'

export interface ArchiveMarker {
  /** The location of the archive: see open-archive.ts. */
  readonly place: string
  /** Number of tiles, from the first on. */
  readonly tiles: number
  /** Absent in the files of older releases, and in those that an operator has written. */
  readonly checksum?: unknown
}

const checksumOf = ({ place, tiles }: ArchiveMarker): number => crc32(`${tiles} ${place}`)

/** Undefined if the file is malformed. The checksum is not verified, so that an operator can point a copy of a trail at a moved archive. */
export function parseArchiveMarker(bytes: Uint8Array): ArchiveMarker | undefined {
  try {
    const marker = JSON.parse(Buffer.from(bytes).toString()) as Partial<ArchiveMarker> | null
    if (typeof marker?.place === 'string' && Number.isSafeInteger(marker.tiles) && marker.tiles! >= 0)
      return marker as ArchiveMarker
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
  }
  return undefined
}

export function isIntactArchiveMarker(bytes: Uint8Array): boolean {
  const marker = parseArchiveMarker(bytes)
  return marker !== undefined && (marker.checksum === undefined || marker.checksum === checksumOf(marker))
}

export function writeArchiveMarker(disk: Disk, marker: ArchiveMarker): Promise<void> {
  return replaceFile(disk, archiveMarkerPath, utf8(`${JSON.stringify({ ...marker, checksum: checksumOf(marker) })}\n`))
}

/**
 * Writes the marker again from the tiles that the folder lacks. The archive is not asked, because it may be down.
 * @param disk - the folder alone, without its archive.
 * @param configured - the location that the settings name. They may have changed before the files have moved.
 */
export async function rebuildArchiveMarker(disk: Disk, damaged: Uint8Array, configured: string): Promise<void> {
  const old = parseArchiveMarker(damaged)
  const isPlaceLost = old === undefined || old.checksum === checksumOf({ place: configured, tiles: old.tiles })
  const place = isPlaceLost ? configured : old.place
  const rows = await findTiles(disk)
  const newest = [...(rows.get('entries')?.keys() ?? [])].reduce((most, tile) => Math.max(most, tile), 0)
  const end = Math.min(newest, (await readLeavesBeforeGap(disk)) / tileWidthMax)
  const isHere = (tile: number): boolean =>
    ['entries', 'hashes/0', 'bundle', 'body'].every((row) => rows.get(row)?.get(tile) === tileWidthMax)
  let moved = end
  while (moved > 0 && isHere(moved - 1)) moved--
  // An interrupted move may have left a copy of the next tile, which erasures must reach.
  await writeArchiveMarker(disk, { place, tiles: Math.min(moved + 1, end) })
}
