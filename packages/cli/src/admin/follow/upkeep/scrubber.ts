/** Reads a followed folder again, a little in each round, and has damaged files repaired while the cluster still has them. */
import { hash } from 'node:crypto'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { zeroedInLeaf } from '@cipherlog/storage'
import { unlessMissing } from '../../../files.ts'
import { folderSource } from '../../backup/named-files.ts'
import { titleOf, type ClusterView } from '../cluster-view.ts'
import type { FollowedFolder, ScrubProgress } from '../followed-folder.ts'
import type { Nodes } from '../nodes.ts'
import type { Pruner } from '../pruner.ts'
import { checkWraps, repairTrail, unlessDamaged, type TileWork } from './repair.ts'

/** A pass over the whole folder takes at most this long, and a tile is read at least this often. */
const [passMsMax, tileMsMax] = [7 * 86_400_000, 10_000]
/** Each run begins with this many tiles, so that short runs get on too. */
const firstTiles = 16
const retryMs = 10_000
/** The manifest lists no more. A later pass finds the others again. */
const damagedMax = 256

export interface ScrubberOptions {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly pruner: Pick<Pruner, 'hasRemovedWraps'>
  /** Makes all erasures run again. */
  readonly forgetErasures: () => Promise<void>
  readonly warn: (sentence: string) => void
}

export class Scrubber {
  readonly #options: ScrubberOptions
  readonly #progress: ScrubProgress
  #dueTiles = firstTiles
  #retryAt = 0

  constructor(options: ScrubberOptions) {
    this.#options = options
    this.#progress = structuredClone(options.folder.manifest.followed.scrub) ?? {
      log: 0,
      tile: 0,
      at: Date.now(),
      damaged: [],
    }
  }

  /** A file that is damaged, and that no node has supplied. */
  get damagedFile(): string | undefined {
    return this.#progress.damaged[0]?.path
  }

  /** @param isLast - no commit may follow, so the progress is written at once. @returns false if tiles are still due. */
  async run(view: ClusterView, mustStop: (since: number) => boolean, isLast: boolean): Promise<boolean> {
    const [start, progress] = [performance.now(), this.#progress]
    const { folder, nodes } = this.#options
    const counts = view.logs.map((log) => Math.ceil((folder.committedOf(log)?.size ?? 0) / tileWidthMax))
    const total = counts.reduce((sum, count) => sum + count, 0)
    const elapsedMs = Math.max(0, Date.now() - progress.at)
    progress.at = Date.now()
    this.#dueTiles = Math.min(total, this.#dueTiles + elapsedMs * Math.max(total / passMsMax, 1 / tileMsMax))
    const isRetryDue = start >= this.#retryAt
    const met = [...folder.takeDamage(view), ...(isRetryDue ? progress.damaged : [])]
    if (isRetryDue) this.#retryAt = start + retryMs
    for (const { log, tile } of met)
      if (view.logs[log] !== undefined) await this.#check({ folder, nodes, view, log: view.logs[log], tile })
    for (; this.#dueTiles >= 1 && !mustStop(start); this.#dueTiles--, progress.tile++) {
      while (progress.tile >= (counts[progress.log] ?? 0))
        Object.assign(progress, { log: progress.log + 1 < counts.length ? progress.log + 1 : 0, tile: 0 })
      if (progress.log === 0 && progress.tile === 0) await this.#checkNamedFiles()
      await this.#check({ folder, nodes, view, log: view.logs[progress.log]!, tile: progress.tile })
    }
    await folder.saveScrub(structuredClone(progress), isLast && this.#dueTiles < 1)
    return this.#dueTiles < 1
  }

  async #check(work: TileWork): Promise<void> {
    const { folder, pruner, forgetErasures, warn } = this.#options
    const { log, tile } = work
    const { trail } = await folder.copyOf(log)
    await trail.scrub(tile, { erased: (_, bundle, body) => zeroedInLeaf(bundle, body), beforeRead: () => {} })
    const wrong = trail.takeDamage().get(tile)
    const isIntact = wrong === undefined || (await repairTrail(work, forgetErasures))
    const wraps =
      isIntact && tile * tileWidthMax < trail.size ? await unlessDamaged(checkWraps(work, pruner)) : 'intact'
    // The reads of the repair have met the same damage.
    trail.takeDamage()
    const path = wrong === undefined ? `the wraps of tile ${tile} in ${titleOf(log)}` : `${log.folder}/${wrong}`
    const others = this.#progress.damaged.filter((each) => each.log !== log.number || each.tile !== tile)
    const isLost = !isIntact || wraps === undefined || wraps === 'damaged'
    this.#progress.damaged = isLost ? [...others, { log: log.number, tile, path }].slice(0, damagedMax) : others
    if (isLost) warn(damageMessage(path))
    else if (wrong !== undefined || wraps === 'repaired')
      warn(`The backup had damage in ${path}, which was repaired from the nodes. Check its disk.`)
  }

  /** The next round fetches a file that is missing. */
  async #checkNamedFiles(): Promise<void> {
    const { folder, warn } = this.#options
    for (const kind of ['ceremonies', 'machines']) {
      for (const name of (await unlessMissing(readdir(join(folder.path, kind)))) ?? []) {
        const bytes = await folderSource(folder.path)(`${kind}/${name}`)
        if (bytes === undefined || !/^[\da-f]{64}/.test(name) || name.startsWith(hash('sha256', bytes))) continue
        await rm(join(folder.path, kind, name))
        warn(`The backup had damage in ${kind}/${name}, which is fetched again. Check its disk.`)
      }
    }
  }
}

export const damageMessage = (path: string): string =>
  `The backup has damage in ${path}, and no node has supplied an intact copy. Start the nodes that are down, or make a backup in a new folder.`
