/** Keeps the bases of a followed folder recent. Each is computed by a replay from the previous one, beside the rounds of copying. */
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { replayLogs, signersOfBase } from '../../rescued-logs/index.ts'
import type { ReplayedBatch } from '@cipherlog/audit/store'
import { decode, doubledPause, errorCode } from '@cipherlog/core'
import { policyChain } from '@cipherlog/format'
import { withScratchTables } from '@cipherlog/storage'
import { basesIn, isIntact, otherStateWarning, writeBase, type BaseFile } from '../../backup/bases/base-files.ts'
import { Statements, type Confirmed } from '../../backup/bases/statements.ts'
import { withRescueTools } from '../../rescue/rescue-tools.ts'
import { ownersOf, type ClusterView, type KnownLog } from '../cluster-view.ts'
import { workName, type FollowedFolder } from '../followed-folder.ts'
import type { Nodes } from '../nodes.ts'

/** The pause after a run is four times its duration, within these bounds. A restore replays about that much of the log. */
const [restMsMin, restMsMax] = [10 * 60_000, 3_600_000]
/** The pause while a snapshot is awaited. */
const waitMs = 10_000
/** A replay lets the rounds of copying run after this time. */
const turnMs = 10
const dayMs = 86_400_000

/** Ends a replay. */
class Stopped extends Error {}

export interface BaseKeeperOptions {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly signal: AbortSignal
  readonly warn: (sentence: string) => void
}

export class BaseKeeper {
  readonly #options: BaseKeeperOptions
  /** The files whose digests this process has checked. */
  readonly #intact = new Set<string>()
  /** After a difference, the replay begins once at the first leaves, in case the previous base was wrong. */
  #hasDiffered = false
  /** By origin: the last request for a snapshot that has not led to a base. */
  readonly #requests = new Map<string, { readonly at: number; readonly pauseMs: number }>()
  #running: Promise<unknown> | undefined
  #next = { at: 0, members: '' }
  #isStopped = false

  constructor(options: BaseKeeperOptions) {
    this.#options = options
  }

  /** Begins a run in the background if one is due, as it is after a split or a change of members. */
  tick(view: ClusterView, onFault: (error: unknown) => void): void {
    const members = serving(view)
      .map((log) => `${log.origin} ${log.members.members.map(({ peerId }) => peerId.join()).join()}`)
      .join()
    const start = performance.now()
    if (this.#running !== undefined || (start < this.#next.at && members === this.#next.members)) return
    this.#running = this.run(view)
      .then((isSettled) => {
        const restMs = Math.min(restMsMax, Math.max(isSettled ? restMsMin : waitMs, 4 * (performance.now() - start)))
        this.#next = { at: performance.now() + restMs, members }
      }, onFault)
      .finally(() => (this.#running = undefined))
  }

  /** @returns false if a log waits for a snapshot that its present members confirm. */
  async run(view: ClusterView): Promise<boolean> {
    const { folder, nodes, warn } = this.#options
    try {
      const bases = await this.#intactBases()
      const wanted = new Map<string, Confirmed>()
      let isSettled = true
      for (const log of serving(view)) {
        const { origin, members } = log
        const [statements, size] = [await Statements.fetch(origin, nodes), folder.committedOf(log)?.size ?? 0]
        const own = bases.find(
          (base) => base.claimed!.origin === origin && signersOfBase(base, members).length >= members.quorum,
        )
        const confirmed = statements.confirmedBy(members, size)
        if (confirmed !== undefined && confirmed.treeSize > (own?.claimed!.treeSize ?? 0)) wanted.set(origin, confirmed)
        if ((own ?? confirmed) !== undefined) this.#requests.delete(origin)
        else if (statements.confirmedBy(members) !== undefined || (await this.#request(log, statements, size)))
          isSettled = false
      }
      if (wanted.size > 0) await this.#write(view, wanted, bases)
      for (const { path } of outdated(await basesIn(folder.path), view, folder)) await rm(path)
      return isSettled
    } catch (error) {
      if (errorCode(error) === undefined && (error as NodeJS.ErrnoException).syscall === undefined) throw error
      warn(`The backup gets no new base, so a restore takes longer: ${(error as Error).message}`)
      return true
    }
  }

  /** A snapshot is costly, and may never be confirmed, so the pause doubles with each request. @returns whether one is awaited. */
  async #request({ origin, members }: KnownLog, statements: Statements, size: number): Promise<boolean> {
    const { at = -Infinity, pauseMs = waitMs } = this.#requests.get(origin) ?? {}
    if (performance.now() < at + pauseMs) return true
    if (!(await statements.requestUnlessConfirmed(members, size))) return false
    this.#requests.set(origin, { at: performance.now(), pauseMs: doubledPause(pauseMs, dayMs) })
    return true
  }

  async #intactBases(): Promise<BaseFile[]> {
    const { folder, warn } = this.#options
    const intact: BaseFile[] = []
    for (const base of await basesIn(folder.path)) {
      // The two newest of a log are the ones that a restore without a time uses.
      const isRecent = intact.filter(({ claimed }) => claimed!.origin === base.claimed?.origin).length < 2
      if (!isRecent || this.#intact.has(base.path) || (await isIntact(base))) intact.push(base)
      else await rm(base.path).then(() => warn(`${base.name} was damaged, and is removed. Check the disk.`))
      if (isRecent) this.#intact.add(base.path)
    }
    return intact
  }

  async #write(view: ClusterView, wanted: Map<string, Confirmed>, all: readonly BaseFile[]): Promise<void> {
    const { folder, signal, warn } = this.#options
    const bases = all.filter(({ claimed }) => claimed!.treeSize <= (wanted.get(claimed!.origin)?.treeSize ?? Infinity))
    const differing = new Map<string, Confirmed>()
    let turnAt = performance.now()
    const onBatch = async (batch: ReplayedBatch): Promise<void> => {
      const { origin, treeSize } = batch.ledger
      const confirmed = wanted.get(origin)
      if (
        confirmed?.treeSize === treeSize &&
        wanted.delete(origin) &&
        !(await writeBase(folder.path, confirmed, batch))
      )
        differing.set(origin, confirmed)
      if (wanted.size === 0 || this.#isStopped || signal.aborted) throw new Stopped()
      if (performance.now() > turnAt + turnMs) turnAt = await setImmediate().then(() => performance.now())
    }
    const work = join(folder.path, workName)
    await mkdir(work, { recursive: true, mode: 0o700 })
    const sources = [{ name: 'the backup', folder: folder.path, isNode: false }]
    const [signedGenesis] = decode(policyChain, view.policyChain)
    try {
      await withRescueTools(work, { sources, signedGenesis, bases, onBatch, warn }, (opened, scratch) =>
        withScratchTables((tables) => {
          const withoutWraps = opened.sources.map((source) => ({ ...source, wraps: async function* () {} }))
          // A base of an earlier group may simply be of no use any more.
          return replayLogs({
            ...opened,
            sources: withoutWraps,
            tables,
            bases: { stored: bases, needsNoSignatures: true, onRejected: () => {} },
          })
        }, scratch),
      )
    } catch (error) {
      if (!(error instanceof Stopped)) throw error
    } finally {
      await rm(work, { recursive: true, force: true })
    }
    if (differing.size > 0 && bases.length > 0 && !this.#hasDiffered) {
      this.#hasDiffered = true
      return this.#write(view, differing, [])
    }
    for (const [origin, { treeSize }] of differing) warn(otherStateWarning(origin, treeSize))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#running
  }
}

const serving = ({ logs, root }: ClusterView) => logs.filter((log) => log === root || log.end === undefined)

/** Each log keeps its two newest bases, the first one of each day of the history, and the last one before the history. */
function outdated(bases: readonly BaseFile[], view: ClusterView, { manifest }: FollowedFolder): BaseFile[] {
  const since = manifest.time - manifest.followed.historyMs
  const byLog = Map.groupBy(bases, ({ claimed }) => claimed?.origin)
  const timeOf = (base: BaseFile | undefined): number => base?.claimed?.time ?? -Infinity
  return [...byLog].flatMap(([origin, own]) => {
    const log = view.logs.find((each) => each.origin === origin)
    const hasHeirs =
      log?.end !== undefined &&
      ownersOf(log).every((owner) => timeOf(byLog.get(owner.origin)?.at(-1)) <= since && byLog.has(owner.origin))
    if (hasHeirs) return own
    return own.filter((base, i) => {
      const isFirstOfDay = Math.floor(timeOf(base) / dayMs) !== Math.floor(timeOf(own[i + 1]) / dayMs)
      return i >= 2 && !(timeOf(base) > since ? isFirstOfDay : timeOf(own[i - 1]) > since)
    })
  })
}
