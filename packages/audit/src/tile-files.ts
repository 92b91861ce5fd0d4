/**
 * Chooses the file from which the first items of a tile are read, and checks that the tile's other files agree with it.
 *
 * A full tile replaces its partial ones, and C2SP lets the partial ones stay (https://c2sp.org/tlog-tiles). Verifiers
 * ignore them. An audit reads and compares them all, so that no difference in a trail goes unnoticed.
 */
import { DecodeError, equalBytes, unlessThrown } from '@cipherlog/core'
import {
  entriesPath,
  entryBytesMax,
  hashBytes,
  parseEntryBundle,
  tilePath,
  tileWidthMax,
} from '@cipherlog/merkle/verify'
import type { TrailReader } from './trail-reader.ts'

/** One row of tiles: the hashes of a level, or the leaf records. */
export interface TileRow {
  /** Names the items in messages about a missing file. */
  readonly items: string
  path(index: number, width?: number): string
  bytesMax(width: number): number
  /** @throws {@link DecodeError}. */
  parse(bytes: Uint8Array): Uint8Array[]
}

export function hashRow(level: number): TileRow {
  return {
    items: 'hashes',
    path: (index, width) => tilePath(level, index, width),
    bytesMax: (width) => width * hashBytes,
    parse(bytes) {
      if (bytes.length % hashBytes !== 0) {
        throw new DecodeError(
          'ERR_AUDIT_TILE',
          `The tile has ${bytes.length} bytes, which is not a multiple of ${hashBytes}.`,
        )
      }
      return Array.from({ length: bytes.length / hashBytes }, (_, i) =>
        bytes.subarray(i * hashBytes, (i + 1) * hashBytes),
      )
    },
  }
}

export const recordRow: TileRow = {
  items: 'leaf records',
  path: entriesPath,
  bytesMax: (width) => width * (2 + entryBytesMax),
  parse: parseEntryBundle,
}

/** The valid items of a tile, which were read from `path`. */
export interface TileItems {
  readonly path: string
  /** The requested number of items. */
  readonly items: readonly Uint8Array[]
}

/** Width of the file to read for the first `width` items: the full one, else the narrowest that has them. */
async function widthToRead(
  reader: TrailReader,
  row: TileRow,
  index: number,
  width: number,
): Promise<number | undefined> {
  const wide = reader.widthsOf(row.path(index)).filter((stored) => stored >= width)
  for (const stored of wide.at(-1) === tileWidthMax ? [tileWidthMax, ...wide.slice(0, -1)] : wide) {
    if ((await reader.sizeOf(row.path(index, stored))) !== undefined) return stored
  }
  return undefined
}

/** Whether any file holds the first `width` items. */
export async function hasTile(reader: TrailReader, row: TileRow, index: number, width: number): Promise<boolean> {
  return (await widthToRead(reader, row, index, width)) !== undefined
}

/** The first `width` items of a tile; undefined, with a problem, if they are missing or malformed. */
export async function readTile(
  reader: TrailReader,
  row: TileRow,
  index: number,
  width: number,
): Promise<TileItems | undefined> {
  const stored = await widthToRead(reader, row, index, width)
  if (stored === undefined) {
    const where = row.path(index, width)
    reader.remarks.problem('ERR_AUDIT_MISSING', where, `The file with these ${row.items} is missing; copy it again.`)
    return undefined
  }
  const path = row.path(index, stored)
  const bytes = await reader.whole(path, row.bytesMax(stored))
  const items = bytes && reader.remarks.attempt(path, () => row.parse(bytes))
  if (items === undefined) return undefined
  if (items.length !== stored) {
    const message = `The file holds ${items.length} ${row.items}, but its name says ${stored}.`
    reader.remarks.problem('ERR_AUDIT_TILE', path, message)
    return undefined
  }
  return { path, items: items.slice(0, width) }
}

/**
 * Compares all files of a tile. Each must begin with the items that were read, and be a prefix of the wider ones. A
 * difference is a finding, and so are items beyond the checkpoint.
 * @param width - number of items that the checkpoint covers.
 */
export async function compareFiles(
  reader: TrailReader,
  row: TileRow,
  index: number,
  width: number,
  { path: readPath, items }: TileItems,
): Promise<void> {
  const widths = reader.widthsOf(row.path(index))
  if (widths.at(-1)! > width) {
    const message = `Only the first ${width} ${row.items} are covered by the checkpoint so far.`
    reader.remarks.finding('beyond the checkpoint', row.path(index, widths.at(-1)!), message)
  }
  let longest = items
  for (const stored of [...widths]) {
    const path = row.path(index, stored)
    if (path === readPath && stored <= width) continue
    const bytes = await reader.sizeOf(path)
    if (bytes === undefined) continue
    const found = await readQuietly(reader, row, { path, bytes, width: stored })
    if (found === undefined || !commonPrefix(found, longest)) {
      const message = `Its ${row.items} differ from those in ${readPath}; verifiers do not use it.`
      reader.remarks.finding('redundant file differs', path, message)
    } else if (found.length > longest.length) {
      longest = found
    }
  }
}

/** Items of a file that is only compared; undefined if it is malformed. */
async function readQuietly(
  reader: TrailReader,
  row: TileRow,
  { path, bytes, width }: { readonly path: string; readonly bytes: number; readonly width: number },
): Promise<readonly Uint8Array[] | undefined> {
  if (bytes > row.bytesMax(width)) return undefined
  const content = await reader.range(path, 0, bytes)
  if (content === undefined) return undefined
  // The caller reports a malformed file as one that differs.
  const items = unlessThrown(DecodeError, () => row.parse(content))
  return items?.length === width ? items : undefined
}

function commonPrefix(a: readonly Uint8Array[], b: readonly Uint8Array[]): boolean {
  return a.slice(0, b.length).every((item, i) => equalBytes(item, b[i]!))
}
