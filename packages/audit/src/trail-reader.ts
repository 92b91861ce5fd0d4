/**
 * A listed trail: its files, their tiles and sizes. Reads the files within bounds. An unreadable file is reported once
 * and then counts as absent.
 */
import { BoundedCache, CipherlogError } from '@cipherlog/core'
import { type TilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { tileOf, TileRuns, type Run } from './listing/tile-runs.ts'
import type { Remarks } from './report.ts'
import type { TrailLeaf } from './trail-leaves.ts'
import { sourceError, type TrailSource } from './trail-source.ts'

/** A copy of a node's trail also has its marker `trail-open`, which an audit does not read. */
const topFiles: ReadonlySet<string> = new Set(['checkpoint', 'policy-chain', 'checkpoint.witnessed', 'trail-open'])
/** A file is read soon after its size was asked, and only a few tiles are open at a time. */
const recentSizesMax = 1024

export class TrailReader {
  readonly remarks: Remarks
  /** Leaves are read without their bodies. */
  readonly headsOnly: boolean
  /** Changes each leaf that is read. */
  onRead = (leaf: TrailLeaf): TrailLeaf => leaf
  readonly #source: TrailSource
  /** Undefined: the source was not asked yet. */
  readonly #bytes = new Map<string, number | undefined>()
  /** Files of tiles and packs, by the path of the full one. */
  readonly #tiles = new Map<string, { readonly tile: TilePath; readonly widths: number[] }>()
  /** The files that have no entry of their own in the listing. */
  readonly #runs = new TileRuns()
  readonly #recentSizes = new BoundedCache<string, { readonly bytes: number | undefined }>(recentSizesMax)

  private constructor(source: TrailSource, remarks: Remarks, headsOnly: boolean) {
    this.headsOnly = headsOnly
    this.#source = source
    this.remarks = remarks
  }

  /**
   * Lists a trail. Files that do not belong to it become findings. @throws {@link CipherlogError} `ERR_AUDIT_SOURCE`.
   */
  static async open(source: TrailSource, remarks: Remarks, headsOnly = false): Promise<TrailReader> {
    const reader = new TrailReader(source, remarks, headsOnly)
    for (const { path, bytes, run } of await source.list({ runs: true })) {
      if (run === undefined || !reader.#runs.add(path, run.count, run.sizeOf)) reader.#note(path, bytes)
    }
    for (const { widths } of reader.#tiles.values()) widths.sort((a, b) => a - b)
    return reader
  }

  get isLive(): boolean {
    return this.#source.isLive === true
  }

  #note(path: string, bytes: number | undefined): void {
    const tile = topFiles.has(path) ? undefined : tileOf(path)
    if (bytes === undefined && this.#source.sizeOf === undefined) {
      this.remarks.finding('unknown file', path, 'It is not a readable regular file, and was ignored.')
    } else if (tile === undefined && !topFiles.has(path)) {
      this.remarks.finding('unknown file', path, 'The file does not belong to a trail and was ignored.')
    } else if (!this.#bytes.has(path)) {
      this.#bytes.set(path, bytes)
      if (tile !== undefined) this.#noteTile(path, tile)
    }
  }

  #noteTile(path: string, tile: TilePath): void {
    const full = path.replace(/\.p\/\d+$/, '')
    const known = this.#tiles.get(full) ?? { tile, widths: [] }
    known.widths.push('width' in tile ? tile.width : tileWidthMax)
    this.#tiles.set(full, known)
  }

  /** Tiles and packs with at least one file that is listed by itself, each with the path of the full one. */
  tiles(): Iterable<[string, { readonly tile: TilePath; readonly widths: readonly number[] }]> {
    return this.#tiles
  }

  /** The other full tiles and packs. */
  runs(): readonly Readonly<Run>[] {
    return this.#runs.all()
  }

  /** Widths of the files that hold this tile or a prefix of it, narrowest first. */
  widthsOf(fullPath: string): readonly number[] {
    const widths = this.#tiles.get(fullPath)?.widths ?? []
    return this.#bytes.has(fullPath) || this.#runs.find(fullPath) === undefined ? widths : [...widths, tileWidthMax]
  }

  /** Size of a file; undefined if it is missing. */
  async sizeOf(path: string): Promise<number | undefined> {
    const known = this.#bytes.get(path)
    if (known !== undefined) return known
    if (!this.#bytes.has(path)) return this.#sizeInRun(path)
    const bytes = await this.#source.sizeOf!(path)
    if (bytes === undefined) this.#forget(path)
    else this.#bytes.set(path, bytes)
    return bytes
  }

  async #sizeInRun(path: string): Promise<number | undefined> {
    const size = this.#recentSizes.get(path) ?? { bytes: await this.#runs.find(path)?.sizeOf(path) }
    this.#recentSizes.set(path, size)
    return size.bytes
  }

  #forget(path: string): void {
    if (!this.#bytes.delete(path)) return
    const [full, width] = path.split('.p/') as [string, string?]
    const widths = this.#tiles.get(full)?.widths
    widths?.splice(widths.indexOf(width === undefined ? tileWidthMax : Number(width)), 1)
    if (widths?.length === 0) this.#tiles.delete(full)
  }

  /** A whole file that is listed, of at most `bytesMax` bytes. Undefined, with a problem, if it is larger or cannot be read. */
  async whole(path: string, bytesMax: number): Promise<Uint8Array | undefined> {
    const bytes = await this.sizeOf(path)
    if (bytes === undefined) {
      this.remarks.problem('ERR_AUDIT_MISSING', path, 'The file is no longer there; copy it again.')
      return undefined
    }
    if (bytes > bytesMax) {
      this.remarks.problem('ERR_AUDIT_LIMIT', path, `The file has ${bytes} bytes, above the limit of ${bytesMax}.`)
      return undefined
    }
    return this.range(path, 0, bytes)
  }

  /** Part of a file. Undefined, with a problem, if it cannot be read. */
  async range(path: string, start: number, length: number): Promise<Uint8Array | undefined> {
    try {
      const bytes = await this.#source.read(path, start, length)
      if (bytes.length !== length) throw sourceError(path, 'changed while it was read')
      return bytes
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      this.remarks.problem(error.code, path, error.message)
      return undefined
    }
  }
}
