/**
 * Trails of generations before a restore: `trail-<generation>` beside `trail`. They are copied from the backup or from
 * another replica. They are only read, and end with the checkpoint at which the next generation begins.
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import {
  archivedDisk,
  fetchFileTrail,
  openEndedTrail,
  type TrailCopies,
  type TrailSource,
  type TrailStore,
} from '@cipherlog/storage'
import { errorCode, utf8ToString } from '@cipherlog/core'
import type { OlderTrails, OlderTree } from '../../pipeline/repair/older-trails.ts'
import { readIfThere } from './replace-file.ts'
import { checkpointIn } from '../../pipeline/publish/notes.ts'

/** Folder name of the trail of a generation. */
export function olderTrailName(generation: number): string {
  return `trail-${generation}`
}

/** Names in `directory` that hold older trails, by generation, oldest first. */
export async function olderTrailsIn(directory: string): Promise<{ generation: number; path: string }[]> {
  const names = await readdir(directory)
  return names
    .flatMap((name) => {
      const [, digits] = /^trail-(0|[1-9][0-9]{0,14})$/.exec(name) ?? []
      return digits === undefined ? [] : [{ generation: Number(digits), path: join(directory, name) }]
    })
    .sort((a, b) => a.generation - b.generation)
}

/** Size of the published tree. Undefined if no checkpoint was published. */
export async function publishedSizeOf(trailDirectory: string): Promise<number | undefined> {
  const note = await readIfThere(join(trailDirectory, 'checkpoint'))
  return note === undefined ? undefined : checkpointIn(utf8ToString(note)).size
}

/**
 * Opens the trails of older generations in a data directory. The replica can run without them, so a damaged trail
 * counts as missing: it is fetched from a peer, or the node's log says what to do (backfill.ts).
 */
export async function openOlderTrails(dataDir: string): Promise<OlderTrailFiles> {
  const trails = new OlderTrailFiles(dataDir)
  for (const { generation, path } of await olderTrailsIn(dataDir)) {
    const trail = await openOlderTrail(path)
    if (trail !== undefined) trails.set(generation, trail)
  }
  return trails
}

/** Opens the trail of a log that gets no leaves here any more. Undefined if it is missing or damaged. */
export async function openOlderTrail(directory: string): Promise<TrailStore | undefined> {
  try {
    return await openEndedTrail(await archivedDisk(directory))
  } catch (error) {
    // The marker file of the archive is damaged.
    if (errorCode(error) !== 'ERR_TRAIL_DAMAGED') throw error
    return undefined
  }
}

class OlderTrailFiles extends Map<number, TrailStore> implements OlderTrails {
  readonly #dataDir: string

  constructor(dataDir: string) {
    super()
    this.#dataDir = dataDir
  }

  storeOf(generation: number): TrailStore | undefined {
    return this.get(generation)
  }

  async bring(tree: OlderTree, source: TrailSource, copies: TrailCopies): Promise<void> {
    this.set(
      tree.generation,
      await fetchFileTrail(join(this.#dataDir, olderTrailName(tree.generation)), tree, source, copies),
    )
  }
}
