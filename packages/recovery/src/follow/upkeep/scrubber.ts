/** Reads a followed folder again, a little in each round, and has damaged files repaired while the cluster still has them. */
import { hash } from 'node:crypto'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { folderSource } from '@cipherlog/cluster/named-files'
import { unlessMissing } from '@cipherlog/core/files'
import { commandsWith, isBodyGone } from '@cipherlog/format'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { titleOf, type ClusterView } from '../cluster-view.ts'
import { unlessDamaged } from '../copied-log.ts'
import type { FollowedFolder, ScrubProgress } from '../followed-folder.ts'
import type { Nodes } from '../nodes.ts'
import type { Pruner } from '../pruner.ts'
import { checkWraps, findDamage, repairTrail, type TileWork } from './repair.ts'

/** A pass over the whole folder takes at most this long, and a tile is read at least this often. */
const [passMsMax, tileMsMax] = [7 * 86_400_000, 10_000]
/** Each run begins with this many tiles, so that short runs get on too. */
const firstTiles = 16
const retryMs = 10_000
/** The manifest lists no more. A later pass finds the others again. */
const damagedMax = 256
const intact = { hasUnexplained: false, wraps: 'intact' } as const

export interface ScrubberOptions {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly pruner: Pick<Pruner, 'hasRemovedWraps' | 'hasRemoved' | 'judge' | 'noteIncomplete' | 'save'>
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
    const { folder, pruner, warn } = this.#options
    const { log, tile } = work
    const { trail } = await folder.copyOf(log)
    const wrong = await findDamage(work, pruner)
    if (wrong !== undefined) await repairTrail(work, pruner)
    const isIntact = wrong === undefined || (await findDamage(work, pruner)) === undefined
    const read = isIntact && tile * tileWidthMax < trail.size ? await unlessDamaged(this.#checkLeaves(work)) : intact
    // The reads of the repair have met the same damage.
    trail.takeDamage()
    const path = wrong === undefined ? `the wraps of tile ${tile} in ${titleOf(log)}` : `${log.folder}/${wrong}`
    const others = this.#progress.damaged.filter((each) => each.log !== log.number || each.tile !== tile)
    const isLost = !isIntact || read === undefined || read.wraps === 'damaged'
    this.#progress.damaged = isLost ? [...others, { log: log.number, tile, path }].slice(0, damagedMax) : others
    if (isLost) warn(damageMessage(path))
    else if (wrong !== undefined && read.hasUnexplained) warn(`The backup had damage in ${path}. Check its disk.`)
    else if (wrong !== undefined || read.wraps === 'repaired')
      warn(`The backup had damage in ${path}, which was repaired from the nodes. Check its disk.`)
  }

  /** Lists the leaves whose missing bodies the index does not explain, and checks the wraps. */
  async #checkLeaves(work: TileWork) {
    const [{ folder, view, log, tile }, { pruner }] = [work, this.#options]
    const copy = await folder.copyOf(log)
    const withWraps = []
    let hasUnexplained = false
    for (let index = tile * tileWidthMax; index < Math.min(copy.trail.size, (tile + 1) * tileWidthMax); index++) {
      const leaf = await copy.read(index)
      const { entry, bundle, bodies } = leaf
      if (bundle === undefined) continue
      if (bundle.heads.some(({ wraps }) => wraps)) withWraps.push({ ...leaf, index })
      const asked = { leaf: index, entry, bundle, commands: commandsWith(bodies, 'zeros') }
      if (pruner.judge(view, log.number, asked, true).every(isBodyGone)) continue
      pruner.noteIncomplete(log.number, index)
      hasUnexplained = true
    }
    await pruner.save()
    return { hasUnexplained, wraps: await checkWraps(work, withWraps, pruner) }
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
