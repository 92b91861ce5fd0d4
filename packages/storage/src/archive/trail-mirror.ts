/**
 * Copies the public files of trails to a bucket, for auditors (docs/operating/audit.md "Mirror the trail to a bucket").
 *
 * Invariants: a checkpoint is written after all files that it covers, and the index after all checkpoints that it lists. No body is
 * ever written, so an erasure need not reach the bucket. A location has one writer.
 */
import { utf8, utf8ToString } from '@cipherlog/core'
import { splitOrigin } from '@cipherlog/format'
import { bundlePath, checkpointIn, entriesPath, noteBytesMax, tilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailStore } from '../trail/trail-store.ts'
import type { Archive } from './archive.ts'

/** A log with its notes, as of one moment. */
export interface MirroredLog {
  readonly trail: Pick<TrailStore, 'file'>
  readonly checkpoint: string
  readonly witnessed: string | undefined
}

export interface MirroredLogs {
  readonly root: MirroredLog
  /** The root logs before a restore, oldest first. */
  readonly older: readonly MirroredLog[]
  readonly groups: readonly MirroredLog[]
  /** The directory of groups with its proof, in base64. A monitor cannot derive it, because it replays nothing. */
  readonly directory?: string | undefined
}

/** The state of one log in the bucket. */
interface Copy {
  /** The files of this many leaves are written. */
  size: number
  checkpoint: string | undefined
  witnessed?: string | undefined
  policyChainBytes?: number
  /** Partial tiles that this process has written, each with the tree size at which its tile is full. */
  readonly partials: Map<string, number>
}

export class TrailMirror {
  readonly #bucket: Archive
  /** By folder. */
  readonly #copies = new Map<string, Copy>()

  constructor(bucket: Archive) {
    this.#bucket = bucket
  }

  /** Calls must not overlap. After a failure, the next call continues with the tile that failed. */
  async update({ root, older, groups, directory }: MirroredLogs): Promise<void> {
    const replaced = [...this.#copies].flatMap(([folder, { partials, size }]) =>
      [...partials].filter(([, fullAt]) => fullAt <= size).map(([path]) => ({ folder, path, partials })),
    )
    const copyAll = async (logs: readonly MirroredLog[]) => {
      const notes = []
      for (const log of logs) notes.push(await this.#copy(log))
      return notes
    }
    const index = {
      version: 1,
      root: await this.#copy(root),
      older: await copyAll(older),
      groups: await copyAll(groups),
      directory,
    }
    await this.#writeText('logs.json', JSON.stringify(index))
    // A full tile replaces its partial ones. They have stayed for one more update, for readers that just missed the full one.
    for (const { folder, path, partials } of replaced) {
      partials.delete(path)
      // A bucket with Object Lock refuses. The tile is still correct, and only takes space.
      await this.#bucket.remove(`${folder}/${path}`).catch(() => undefined)
    }
  }

  /** @returns the notes that the bucket has afterwards. */
  async #copy({ trail, checkpoint, witnessed }: MirroredLog): Promise<Pick<Copy, 'checkpoint' | 'witnessed'>> {
    const { origin, size } = checkpointIn(checkpoint)
    const { folder } = splitOrigin(origin)
    const copy = this.#copies.get(folder) ?? (await this.#find(folder))
    this.#copies.set(folder, copy)
    const write = async (path: string): Promise<void> => {
      const file = await trail.file(path)
      if (file === undefined) throw new Error(`this node lacks ${folder}/${path}`)
      await this.#bucket.write(`${folder}/${path}`, file.size, (start, length) => file.read(start, length))
    }
    // After a restore or a repair the bucket can be ahead. Its packs must not be replaced by shorter ones.
    if (size < copy.size && copy.checkpoint === undefined) throw new Error(`this node has lost leaves of ${folder}`)
    if (size < copy.size) return { checkpoint: copy.checkpoint }
    while (copy.size < size) {
      const next = Math.min(size, (Math.floor(copy.size / tileWidthMax) + 1) * tileWidthMax)
      for (const path of fullTiles(copy.size, next)) await write(path)
      await write(bundlePath(Math.floor(copy.size / tileWidthMax)))
      copy.size = next
    }
    for (const [path, fullAt] of partialTiles(size)) {
      if (!copy.partials.has(path)) await write(path)
      copy.partials.set(path, fullAt)
    }
    if (checkpoint !== copy.checkpoint) {
      // The chain only grows, and groups have none.
      const chainBytes = (await trail.file('policy-chain'))?.size
      if (chainBytes !== undefined && chainBytes !== copy.policyChainBytes) await write('policy-chain')
      copy.policyChainBytes = chainBytes ?? 0
      await this.#writeText(`${folder}/checkpoint`, checkpoint)
      copy.checkpoint = checkpoint
    }
    if (witnessed !== undefined && witnessed !== copy.witnessed) {
      await this.#writeText(`${folder}/checkpoint.witnessed`, witnessed)
      copy.witnessed = witnessed
    }
    return { checkpoint, witnessed }
  }

  /** Continues where an earlier process has stopped. */
  async #find(folder: string): Promise<Copy> {
    const path = `${folder}/checkpoint`
    const bytes = await this.#bucket.size(path)
    if (bytes === undefined) return { size: 0, checkpoint: undefined, partials: new Map() }
    const checkpoint = utf8ToString(await this.#bucket.read(path, 0, Math.min(bytes, noteBytesMax)))
    return { size: checkpointIn(checkpoint).size, checkpoint, partials: new Map() }
  }

  #writeText(path: string, text: string): Promise<void> {
    const bytes = utf8(text)
    return this.#bucket.write(path, bytes.length, (start, length) =>
      Promise.resolve(bytes.subarray(start, start + length)),
    )
  }
}

const pathsOf = (level: number, index: number, width?: number): string[] => [
  tilePath(level, index, width),
  ...(level === 0 ? [entriesPath(index, width)] : []),
]

/** The tiles that become full when a tree grows by at most one tile. */
function* fullTiles(from: number, to: number): Generator<string> {
  for (let level = 0, span = tileWidthMax; to > from && to % span === 0; level++, span *= tileWidthMax) {
    yield* pathsOf(level, to / span - 1)
  }
}

/** The last tile of each level unless it is full, with the tree size at which it will be. */
function* partialTiles(size: number): Generator<[path: string, fullAt: number]> {
  for (let level = 0, span = 1; span <= size; level++, span *= tileWidthMax) {
    const count = Math.floor(size / span)
    const [index, width] = [Math.floor(count / tileWidthMax), count % tileWidthMax]
    if (width > 0) for (const path of pathsOf(level, index, width)) yield [path, (index + 1) * tileWidthMax * span]
  }
}
