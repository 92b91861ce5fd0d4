/**
 * Trails of generations before a restore: `trail-<generation>` beside `trail`. They are copied from the backup or from
 * another replica, and may still lack their older leaves. They are only read, and end with the checkpoint at which the next generation begins.
 */
import { join } from 'node:path'
import { errorCode, utf8ToString } from '@cipherlog/core'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { archivedDisk, beginFileTrail, openEndedTrail, type TrailSource, type TrailStore } from '@cipherlog/storage'
import { olderTrailName, olderTrailsIn } from '@cipherlog/storage/backup-folder'
import { erasable, type ErasableTrail } from '../../pipeline/erase/erasable-trail.ts'
import { fetchedTrail } from '../../pipeline/read/fetched-trail.ts'
import type { OlderTrails, OlderTree } from '../../pipeline/repair/older-trails.ts'
import type { TrailHolders } from '../../pipeline/repair/trail-holders.ts'
import { readIfThere } from '../replace-file.ts'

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
    if (trail !== undefined) trails.add(generation, trail)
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

class OlderTrailFiles implements OlderTrails {
  readonly #dataDir: string
  readonly #stores = new Map<number, TrailStore>()
  readonly #fetching = new Map<number, ErasableTrail>()
  #holdersOf: ((generation: number) => TrailHolders) | undefined

  constructor(dataDir: string) {
    this.#dataDir = dataDir
  }

  add(generation: number, store: TrailStore): void {
    this.#stores.set(generation, store)
  }

  keys(): Iterable<number> {
    return this.#stores.keys()
  }

  has(generation: number): boolean {
    return this.#stores.has(generation)
  }

  /** A trail that had a gap keeps its object, because readers and erasures remember it. */
  get(generation: number): ErasableTrail | undefined {
    const store = this.#stores.get(generation)
    if (
      store !== undefined &&
      store.trailFrom > 0 &&
      this.#holdersOf !== undefined &&
      !this.#fetching.has(generation)
    ) {
      const own = (): TrailStore => store
      this.#fetching.set(generation, erasable(fetchedTrail(own, this.#holdersOf(generation)), own))
    }
    return this.#fetching.get(generation) ?? store
  }

  storeOf(generation: number): TrailStore | undefined {
    return this.#stores.get(generation)
  }

  readonly areWhole = (): boolean => [...this.#stores.values()].every(({ trailFrom }) => trailFrom === 0)

  fetchFrom(holdersOf: (generation: number) => TrailHolders): void {
    this.#holdersOf = holdersOf
  }

  async begin(tree: OlderTree, source: TrailSource, prepare: (store: TrailStore) => Promise<void>): Promise<void> {
    const store = await beginFileTrail(join(this.#dataDir, olderTrailName(tree.generation)), tree, source)
    await prepare(store).catch(async (error: unknown) => {
      await store.close()
      throw error
    })
    this.add(tree.generation, store)
  }

  async close(): Promise<void> {
    for (const store of this.#stores.values()) await store.close()
  }
}
