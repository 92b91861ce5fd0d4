/**
 * Opens the files of a trail at the size in the database. It truncates files above that size, and reads the data that appending
 * needs. A replay of the log writes the dropped leaves again, byte for byte. Only the end of the trail is listed, so the cost does
 * not grow with the history: an older file that is missing is repaired when a read or the scrubber meets it.
 *
 * A partial tile is removed only after a wider one or the full file is durable. So the narrowest one that is wide
 * enough can be trusted.
 */
import { equalBytes, errorCode } from '@cipherlog/core'
import { bodyPath, bundlePath, leafHash, parseTilePath, type TilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { type Disk, parentOf } from '../disk/disk.ts'
import { TrailShortError } from '../errors.ts'
import { packSlots, PackTable, packTableBytes } from './pack.ts'
import { entriesRow, firstTile, hashRow, TileRow, type TileRowFormat } from './tile-row.ts'
import type { TrailFiles } from './trail-files.ts'

const tilesPerFolder = 1000

export interface RecoveredTrail {
  readonly entries: TileRow
  /** One row for each level that the tree has. */
  readonly hashes: TileRow[]
  readonly bundle: PackTable
  readonly body: PackTable
  /** Paths of the stored partial tiles. */
  readonly partials: Set<string>
}

/** Tile files of one row. */
interface Found {
  readonly full: Set<number>
  readonly partials: { readonly index: number; readonly width: number }[]
  /** Incomplete replacements that a crash has left. */
  readonly temporaries: string[]
}

export async function recoverTrail(
  disk: Disk,
  files: TrailFiles,
  treeSize: number,
  publishedSize: number,
  trailFrom: number,
): Promise<RecoveredTrail> {
  const of = async (format: Pick<TileRowFormat, 'span' | 'path'>): Promise<Found> => {
    const found = await listEnd(disk, format, Math.min(publishedSize, treeSize), treeSize)
    for (const path of found.temporaries) await files.remove(path)
    return found
  }
  const partials = new Set<string>()

  async function recoverRow(format: TileRowFormat): Promise<TileRow> {
    const { full, partials: widths } = await of(format)
    const count = Math.floor(treeSize / format.span)
    const fullCount = Math.floor(count / tileWidthMax)
    // The newest items are in this file if no partial tile follows it.
    if (fullCount > firstTile(format, trailFrom) && count % tileWidthMax === 0 && !full.has(fullCount - 1)) {
      throw new TrailShortError(format.path(fullCount - 1), treeSize, 'is missing')
    }
    const width = count % tileWidthMax
    const items = width === 0 ? [] : await readTail(format, fullCount, width, full, widths)
    const row = new TileRow(format, fullCount * tileWidthMax, items)
    const keep = new Set<string>()
    if (width > 0) keep.add(format.path(fullCount, width))
    const published = Math.floor(publishedSize / format.span)
    if (
      publishedSize <= treeSize &&
      published % tileWidthMax > 0 &&
      Math.floor(published / tileWidthMax) === fullCount
    ) {
      keep.add(format.path(fullCount, published % tileWidthMax))
    }
    for (const { index, width: other } of widths) {
      const path = format.path(index, other)
      if (keep.has(path)) partials.add(path)
      else await removePartial(path)
    }
    for (const index of full) if (index >= fullCount) await files.remove(format.path(index))
    return row
  }

  /**
   * Returns the first `width` items of the tile that is not full yet, and writes the partial tile of exactly this
   * width.
   */
  async function readTail(
    format: TileRowFormat,
    index: number,
    width: number,
    full: ReadonlySet<number>,
    widths: Found['partials'],
  ): Promise<Uint8Array[]> {
    const wide = widths.filter((one) => one.index === index && one.width >= width).map((one) => one.width)
    const narrowest = wide.length > 0 ? Math.min(...wide) : full.has(index) ? tileWidthMax : undefined
    const exact = format.path(index, width)
    if (narrowest === undefined) throw new TrailShortError(exact, treeSize, 'is missing')
    const path = format.path(index, narrowest)
    const items = parseTile(format, (await disk.readFile(path))!)
    if (items === undefined || items.length < width)
      throw new TrailShortError(path, treeSize, 'is cut off or malformed')
    const kept = items.slice(0, width)
    if (narrowest !== width) {
      // Atomically, because the next start would trust a torn file of this width.
      await files.replace(exact, format.format(kept))
      await files.sync()
      partials.add(exact)
    }
    return kept
  }

  async function removePartial(path: string): Promise<void> {
    await files.remove(path)
    if ((await disk.list(parentOf(path))).length === 0) await files.removeDirectory(parentOf(path))
  }

  async function recoverPack(pathOf: (index: number) => string): Promise<PackTable> {
    const { full: packs } = await of({ span: 1, path: pathOf })
    const fullCount = Math.floor(treeSize / packSlots)
    const leaves = treeSize % packSlots
    const last = Math.ceil(treeSize / packSlots) - 1
    if (last >= 0 && !packs.has(last)) throw new TrailShortError(pathOf(last), treeSize, 'is missing')
    for (const index of packs) if (index * packSlots >= treeSize) await files.remove(pathOf(index))
    return leaves === 0 ? new PackTable() : cutPack(pathOf(fullCount), leaves)
  }

  async function cutPack(path: string, leaves: number): Promise<PackTable> {
    const file = await disk.open(path)
    const [before, size] = await Promise.all([file.read(0, packTableBytes), file.size()]).finally(() => file.close())
    const table = before.length === packTableBytes ? PackTable.prefix(before, leaves) : undefined
    if (table === undefined || table.end > size) throw new TrailShortError(path, treeSize, 'ends too early')
    if (!equalBytes(table.bytes, before)) await files.write(path, table.bytes)
    if (size > table.end) await files.truncate(path, table.end)
    return table
  }

  const entries = await recoverRow(entriesRow)
  const hashes: TileRow[] = []
  const levels = (await disk.list('tile')).flatMap(({ name }) => (/^\d$/.test(name) ? Number(name) : []))
  for (let level = 0; level <= Math.max(0, ...levels) || tileWidthMax ** level <= treeSize; level++) {
    const row = await recoverRow(hashRow(level))
    if (row.count > 0) hashes.push(row)
  }
  for (let number = entries.first; number < treeSize; number++) {
    if (!equalBytes(leafHash(entries.item(number)!), hashes[0]!.item(number)!)) {
      throw new TrailShortError(
        hashRow(0).path(entries.first / tileWidthMax),
        treeSize,
        'does not fit the leaf records',
      )
    }
  }
  const bundle = await recoverPack(bundlePath)
  const body = await recoverPack(bodyPath)
  await files.sync()
  return { entries, hashes, bundle, body, partials }
}

/** The items of a tile, or undefined if it is malformed. */
export function parseTile(format: TileRowFormat, bytes: Uint8Array): Uint8Array[] | undefined {
  try {
    return format.parse(bytes)
  } catch (error) {
    if (error instanceof RangeError || errorCode(error) === 'ERR_DECODE_ENTRY_BUNDLE') return undefined
    throw error
  }
}

/** The files of a row from just before leaf `from` on: up to leaf `to`, and further until a folder is empty. */
export async function listEnd(
  disk: Pick<Disk, 'list'>,
  format: Pick<TileRowFormat, 'span' | 'path'>,
  from: number,
  to: number,
): Promise<Found> {
  const found: Found = { full: new Set(), partials: [], temporaries: [] }
  async function walk(directory: string): Promise<number> {
    // A folder that begins with `x` holds other thousands.
    const names = (await disk.list(directory)).filter(({ name }) => !name.startsWith('x'))
    for (const { name, isDirectory } of names) {
      const path = `${directory}/${name}`
      const tile = isDirectory ? undefined : tileOf(path)
      if (isDirectory) await walk(path)
      else if (path.endsWith('.tmp')) found.temporaries.push(path)
      else if (tile === undefined) continue
      else if ('width' in tile && tile.width < tileWidthMax)
        found.partials.push({ index: tile.index, width: tile.width })
      else found.full.add(tile.index)
    }
    return names.length
  }
  const tileAt = (leaf: number): number => Math.floor(leaf / (format.span * tileWidthMax))
  const first = Math.max(0, tileAt(from) - 1)
  for (let index = first - (first % tilesPerFolder); ; index += tilesPerFolder) {
    if ((await walk(parentOf(format.path(index)))) === 0 && index >= tileAt(to)) return found
  }
}

/** The tile that a path names, or undefined if it names none. */
export function tileOf(path: string): TilePath | undefined {
  try {
    return parseTilePath(path)
  } catch (error) {
    if (errorCode(error) === 'ERR_DECODE_TILE_PATH') return undefined
    throw error
  }
}
