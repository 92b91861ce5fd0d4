/**
 * A trail on a web server: a node's `/trail/`, a log in its mirror, or a copy on any static host.
 *
 * A web server does not list its files. Their names follow from the size in the checkpoint, and each is fetched when the
 * audit reaches it. The server is trusted no more than a copied folder.
 *
 * An unreachable server does not make the trail invalid. The audit waits for it.
 */
import { BoundedCache, utf8, utf8ToString } from '@cipherlog/core'
import {
  bodyPath,
  bundlePath,
  checkpointIn,
  entriesPath,
  parseTilePath,
  tilePath,
  tileWidthMax,
} from '@cipherlog/merkle/verify'
import { pathAt } from '../listing/tile-runs.ts'
import type { TrailFile, TrailSource } from '../trail-source.ts'
import { fetchRange, fetchSize, isAbsent, sourceError, type HttpTrailOptions } from './fetch-file.ts'

// Released programs import these from here.
export { fetchRange, type HttpTrailOptions }

/** Bytes that one request asks for. Most files have fewer. */
const pieceBytes = 4_194_304
/** The size of the cache of fetched pieces. A trail up to this size is fetched once for both passes. */
const heldBytesMax = 134_217_728
/** Tiles that are fetched before the audit asks for them. */
const tilesAhead = 2
/** The number of missing files that are remembered, so that they are not requested again. */
const missingMax = 1024
/** The files of a run whose sizes an estimate asks for. */
const samplesMax = 32
/** A browser keeps the state of its replay in memory. */
const browserLeavesMax = 16_777_216

/** The notes of a log, from the index of a mirror. */
export interface MirroredNotes {
  readonly checkpoint: string
  readonly witnessed: string | undefined
}

/** The beginning of a file, and how long the file is. */
interface Piece {
  readonly bytes: Uint8Array
  readonly fileBytes: number
}

/**
 * @param url - the URL of the folder that holds `checkpoint`.
 * @param mirrored - replaces the notes in that folder, which then has no bodies.
 */
export function httpTrail(url: string, options: HttpTrailOptions, mirrored?: MirroredNotes): TrailSource {
  return new HttpTrail(url.endsWith('/') ? url : `${url}/`, options, mirrored)
}

/**
 * Estimates the bytes that an audit of heads alone will download, from the sizes of some files. No tile is fetched.
 * @returns undefined if a source is not from {@link httpTrail}, or its server does not tell sizes.
 */
export async function estimateHeadBytes(sources: readonly TrailSource[]): Promise<number | undefined> {
  let bytes = 0
  for (const source of sources) bytes += source instanceof HttpTrail ? await source.estimateHeadBytes() : NaN
  return Number.isNaN(bytes) ? undefined : Math.round(bytes)
}

class HttpTrail implements TrailSource {
  readonly isLive = true
  readonly #url: string
  readonly #options: HttpTrailOptions
  readonly #mirrored: MirroredNotes | undefined
  #files: Promise<readonly TrailFile[]> | undefined
  #tiles = 0
  /** Files that may change or vanish while the log grows, as they were first fetched. */
  readonly #kept = new Map<string, Piece>()
  #growing: readonly string[] = []
  /** The least recently used piece comes first. */
  readonly #held = new Map<string, Piece>()
  #heldBytes = 0
  /** Bodies are fetched ahead only for an audit that reads them. */
  #readsBodies = false
  readonly #missing = new BoundedCache<string, true>(missingMax)
  readonly #underWay = new Map<string, Promise<Piece | undefined>>()

  constructor(url: string, options: HttpTrailOptions, mirrored: MirroredNotes | undefined) {
    this.#mirrored = mirrored
    this.#url = url
    this.#options = options
  }

  reopen(): Promise<TrailSource> {
    return Promise.resolve(new HttpTrail(this.#url, this.#options, this.#mirrored))
  }

  /** Always returns the same snapshot. */
  async list({ runs = false } = {}): Promise<readonly TrailFile[]> {
    const files = await (this.#files ??= this.#list())
    if (runs) return files
    return files.flatMap((file) => (file.run ? pathsOfRun(file.path, file.run.count).map(unsized) : [file]))
  }

  async #list(): Promise<readonly TrailFile[]> {
    const mirrored = this.#mirrored
    const notes = { checkpoint: mirrored?.checkpoint, 'checkpoint.witnessed': mirrored?.witnessed }
    for (const [path, text] of Object.entries(notes)) {
      if (text !== undefined) this.#kept.set(path, { bytes: utf8(text), fileBytes: utf8(text).length })
    }
    // The chain is fetched after the checkpoint, so it covers what the checkpoint does.
    for (const path of [...(mirrored ? [] : Object.keys(notes)), 'policy-chain']) {
      const piece = await this.#fetchPiece(path)
      if (piece !== undefined) this.#kept.set(path, piece)
    }
    const note = this.#kept.get('checkpoint')?.bytes
    if (note === undefined) {
      throw sourceError(`${this.#url} has no file named "checkpoint". Enter the address of the folder that contains it`)
    }
    const size = sizeOfNote(note, this.#options)
    const { runs, edge } = filesOfTree(size)
    const isServed = (path: string): boolean => mirrored === undefined || !isBody(path)
    const last = Math.floor(size / tileWidthMax)
    this.#growing = [bundlePath(last), bodyPath(last), ...edge.filter((path) => path.includes('.p/'))]
    this.#tiles = Math.ceil(size / tileWidthMax)
    const sizeOf = (path: string): Promise<number | undefined> => this.sizeOf(path)
    return [
      ...[...this.#kept].map(([path, { fileBytes }]) => ({ path, bytes: fileBytes })),
      ...runs
        .filter(({ path }) => isServed(path))
        .map(({ path, count }) => ({ ...unsized(path), run: { count, sizeOf } })),
      ...edge.filter(isServed).map(unsized),
    ]
  }

  /** NaN if a size is unknown. */
  async estimateHeadBytes(): Promise<number> {
    let [held, rest] = [0, 0]
    for (const { path, bytes, run } of await this.list({ runs: true })) {
      if (isBody(path)) continue
      const count = run?.count ?? 1
      const samples = Math.min(count, samplesMax)
      const sizeOfSample = async (_: unknown, i: number): Promise<number> => {
        if (bytes !== undefined) return bytes
        const tile = parseTilePath(path)
        const sample = run ? pathAt(tile, tile.index + Math.floor(((i + 0.5) * count) / samples)) : path
        return fetchSize(this.#url, sample, this.#options)
      }
      for (const size of await Promise.all(Array.from({ length: samples }, sizeOfSample))) {
        held += (Math.min(size, pieceBytes) * count) / samples
        rest += (Math.max(size - pieceBytes, 0) * count) / samples
      }
    }
    // The audit has two passes, and the second fetches again what the cache could not hold.
    return (held > heldBytesMax ? 2 * held : held) + 2 * rest
  }

  async sizeOf(path: string): Promise<number | undefined> {
    return (await this.#piece(path))?.fileBytes
  }

  async read(path: string, start: number, length: number): Promise<Uint8Array> {
    const piece = await this.#piece(path)
    if (piece === undefined) throw sourceError(`${path} is no longer there`)
    if (start + length <= piece.bytes.length) return piece.bytes.slice(start, start + length)
    const { status, bytes } = await fetchRange(this.#url, path, { start, length }, this.#options)
    if (status === 206) return bytes
    if (status === 200) return bytes.slice(start, start + length)
    throw sourceError(`${path} is no longer there (status ${status})`)
  }

  /** The beginning of a file. Those of the next tiles are fetched at the same time. */
  async #piece(path: string): Promise<Piece | undefined> {
    const kept = this.#kept.get(path)
    if (kept !== undefined) return kept
    const held = this.#held.get(path)
    if (held !== undefined) {
      this.#held.delete(path)
      this.#held.set(path, held)
      return held
    }
    if (this.#missing.get(path)) return undefined
    this.#readsBodies ||= isBody(path)
    const coming = this.#start(path)
    for (const next of pathsAhead(path, this.#tiles)) if (this.#isWanted(next)) void this.#start(next)
    return coming
  }

  #isWanted(path: string): boolean {
    if (isBody(path) && !this.#readsBodies) return false
    return !this.#held.has(path) && !this.#kept.has(path) && !this.#missing.get(path)
  }

  #start(path: string): Promise<Piece | undefined> {
    let coming = this.#underWay.get(path)
    if (coming === undefined) {
      coming = this.#fetchPiece(path).then((piece) => {
        if (piece === undefined) this.#missing.set(path, true)
        else this.#hold(path, piece)
        return piece
      })
      this.#underWay.set(path, coming)
      const forget = (): void => void this.#underWay.delete(path)
      // The caller gets the failure. A failed prefetch is repeated when the file is needed.
      coming.then(forget, forget)
    }
    return coming
  }

  #hold(path: string, piece: Piece): void {
    if (this.#growing.includes(path)) {
      this.#kept.set(path, piece)
      return
    }
    this.#held.set(path, piece)
    this.#heldBytes += piece.bytes.length
    for (const [oldest, { bytes }] of this.#held) {
      if (this.#heldBytes <= heldBytesMax) return
      this.#held.delete(oldest)
      this.#heldBytes -= bytes.length
    }
  }

  async #fetchPiece(path: string): Promise<Piece | undefined> {
    const { status, bytes, fileBytes } = await fetchRange(
      this.#url,
      path,
      { start: 0, length: pieceBytes },
      this.#options,
    )
    if (isAbsent(status, this.#mirrored !== undefined)) return undefined
    if (status === 206 && fileBytes === undefined && bytes.length === pieceBytes) {
      throw sourceError(`The size of ${path} is unknown; the server's CORS rule must expose the header Content-Range`)
    }
    // An empty file has no first byte.
    if (status === 416) return { bytes: new Uint8Array(), fileBytes: 0 }
    if (status === 200 || status === 206) return { bytes, fileBytes: fileBytes ?? bytes.length }
    throw sourceError(`The server refuses ${path} (status ${status})`)
  }
}

function sizeOfNote(note: Uint8Array, { leavesMax = browserLeavesMax }: HttpTrailOptions): number {
  const { size } = checkpointIn(utf8ToString(note))
  if (size <= leavesMax) return size
  throw sourceError(
    `The trail has ${size} leaves, and at most ${leavesMax} are read over HTTP here; use cipherlog audit verify on a copy`,
  )
}

/** Names of the files that a tree of this size can have. */
export function pathsOfTree(size: number): string[] {
  const { runs, edge } = filesOfTree(size)
  return [...runs.flatMap(({ path, count }) => pathsOfRun(path, count)), ...edge]
}

/** The full files of each row, and the files of the tiles that are not full. Those may have become full meanwhile. */
function filesOfTree(size: number): { runs: { path: string; count: number }[]; edge: string[] } {
  const runs: { path: string; count: number }[] = []
  const edge: string[] = []
  for (let level = 0, items = size; items > 0; level++, items = Math.floor(items / tileWidthMax)) {
    const [count, width] = [Math.floor(items / tileWidthMax), items % tileWidthMax]
    const tilesAt = (index: number, each?: number): string[] => [
      tilePath(level, index, each),
      ...(level === 0 ? [entriesPath(index, each)] : []),
    ]
    const fullAt = (index: number): string[] => [
      ...tilesAt(index),
      ...(level === 0 ? [bundlePath(index), bodyPath(index)] : []),
    ]
    if (count > 0) runs.push(...fullAt(0).map((path) => ({ path, count })))
    if (width > 0) edge.push(...tilesAt(count, width), ...fullAt(count))
  }
  return { runs, edge }
}

function pathsOfRun(first: string, count: number): string[] {
  const tile = parseTilePath(first)
  return Array.from({ length: count }, (_, i) => pathAt(tile, tile.index + i))
}

const unsized = (path: string): TrailFile => ({ path, bytes: undefined })
const isBody = (path: string): boolean => path.startsWith('tile/body/')

/** Files that the audit needs soon after this one, in a trail of that many tiles. */
function pathsAhead(path: string, tiles: number): string[] {
  const tile = path.startsWith('tile/') ? parseTilePath(path) : undefined
  if (tile?.kind !== 'entries') return []
  return Array.from({ length: Math.min(tilesAhead, tiles - tile.index - 1) }, (_, i) => tile.index + i + 1).flatMap(
    (index) => [entriesPath(index), tilePath(0, index), bundlePath(index), bodyPath(index)],
  )
}
