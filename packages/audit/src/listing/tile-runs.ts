/**
 * The files of full tiles and packs in a trail, as runs of consecutive numbers. A trail has four such files for every 256 leaves,
 * so their paths would not fit into memory. Runs take room only for each gap.
 */
import { DecodeError, unlessThrown } from '@cipherlog/core'
import {
  bodyPath,
  bundlePath,
  entriesPath,
  parseTilePath,
  tilePath,
  tileWidthMax,
  type TilePath,
} from '@cipherlog/merkle/verify'
import type { TrailFile } from '../trail-source.ts'

type SizeOf = (path: string) => Promise<number | undefined>

/** The tiles of one row from `tile` on, and before the index `end`. */
export interface Run {
  readonly tile: TilePath
  end: number
  readonly sizeOf: SizeOf
}

export class TileRuns {
  readonly #rows = new Map<string, Run[]>()
  /** Whether the runs of each row ascend, with a gap between any two. */
  #isMerged = true

  /**
   * Adds `count` files from `path` on, in any order. Runs that touch become one, so all must have an equivalent `sizeOf`.
   * @returns false if the path is not that of a full tile or pack.
   */
  add(path: string, count: number, sizeOf: SizeOf): boolean {
    const tile = fullTileOf(path)
    if (tile === undefined) return false
    const runs = this.#rows.get(rowOf(tile)) ?? []
    this.#rows.set(rowOf(tile), runs)
    const last = runs.at(-1)
    if (last?.end === tile.index) last.end += count
    else runs.push({ tile, end: tile.index + count, sizeOf })
    this.#isMerged = false
    return true
  }

  /** The run that has this file. */
  find(path: string): Run | undefined {
    const tile = this.#rows.size === 0 ? undefined : fullTileOf(path)
    if (tile === undefined) return undefined
    const runs = this.#merged().get(rowOf(tile)) ?? []
    let [low, high] = [0, runs.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (runs[middle]!.end <= tile.index) low = middle + 1
      else high = middle
    }
    return low < runs.length && runs[low]!.tile.index <= tile.index ? runs[low] : undefined
  }

  /** Those of one row ascend. */
  all(): readonly Readonly<Run>[] {
    return [...this.#merged().values()].flat()
  }

  /** The runs as entries of a listing. The newest `singles` files of each row get entries of their own, with their sizes. */
  async listing(singles: number): Promise<TrailFile[]> {
    const files: TrailFile[] = []
    for (const runs of this.#merged().values()) {
      let left = singles
      for (const { tile, end, sizeOf } of runs.toReversed()) {
        const split = Math.max(tile.index, end - left)
        left -= end - split
        if (split > tile.index) {
          files.push({ path: pathAt(tile, tile.index), bytes: undefined, run: { count: split - tile.index, sizeOf } })
        }
        for (let index = split; index < end; index++) {
          const path = pathAt(tile, index)
          files.push({ path, bytes: await sizeOf(path) })
        }
      }
    }
    return files
  }

  #merged(): ReadonlyMap<string, readonly Run[]> {
    for (const [row, runs] of this.#isMerged ? [] : this.#rows) {
      const merged: Run[] = []
      for (const run of runs.sort((a, b) => a.tile.index - b.tile.index)) {
        const last = merged.at(-1)
        if (last !== undefined && run.tile.index <= last.end) last.end = Math.max(last.end, run.end)
        else merged.push(run)
      }
      this.#rows.set(row, merged)
    }
    this.#isMerged = true
    return this.#rows
  }
}

/** The path of the full file with this index, in the row of `tile`. */
export function pathAt(tile: TilePath, index: number): string {
  if (tile.kind === 'hashes') return tilePath(tile.level, index)
  return { entries: entriesPath, bundle: bundlePath, body: bodyPath }[tile.kind](index)
}

/** Undefined if the path is not that of a tile or pack. */
export function tileOf(path: string): TilePath | undefined {
  return unlessThrown(DecodeError, () => parseTilePath(path))
}

function fullTileOf(path: string): TilePath | undefined {
  const tile = path.startsWith('tile/') ? tileOf(path) : undefined
  return tile !== undefined && 'width' in tile && tile.width < tileWidthMax ? undefined : tile
}

const rowOf = (tile: TilePath): string => (tile.kind === 'hashes' ? String(tile.level) : tile.kind)
