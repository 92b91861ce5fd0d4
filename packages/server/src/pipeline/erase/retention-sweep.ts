/**
 * Drops the bodies whose retention has expired (machine/src/state/retention.ts), in the background. Values that stay
 * for a while after their end are left to value-sweep.ts.
 *
 * Each pack of 256 leaves is scanned once, soon after the kept snapshots have passed it, and the bytes of the bodies
 * that must stay are counted. When that count has doubled since the last round, or enough time has passed, a new round
 * scans the packs that still have such bodies. So a trail holds about twice what its namespaces retain, and a write
 * costs the same however long the trail is.
 *
 * After a start all packs are scanned again. The newest come first, so that a long trail does not delay recent packs,
 * however often the node is restarted.
 *
 * Invariant: a body is dropped only after a published checkpoint covers the command that replaced it, so that a copy of
 * the trail shows why it is missing.
 */
import { decode, errorCode, Semaphore, type Logger } from '@cipherlog/core'
import { leafRecord, trailFromOf } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { zeroedInLeaf, type ErasedBodies } from '@cipherlog/storage'
import { readLeaf } from '../read/trail-leaves.ts'
import type { ErasableTrail } from './erasable-trail.ts'

export const packLeaves = 256
/** The number of packs whose bodies are dropped together. Each drop waits for a checkpoint. */
const packsAtOnce = 16
/**
 * The number of leaves that are read concurrently. Read one by one, they would be dropped more slowly than a busy node
 * appends them.
 */
export const leavesAtOnce = 32
/** A round begins when the kept bytes exceed twice those of the last round by this amount. */
const keptBytesMin = 16 * 1024 * 1024
/** After this fraction of the shortest retention time a round begins anyway, and a snapshot is requested. */
const roundShare = 1 / 8
const roundMsMin = 3_600_000
/** The time between rounds if a namespace keeps only the newest values. */
const roundMsNewest = 86_400_000
/** Ticks until an idle log is checked again. */
const pauseTicks = 10

export interface SweptLog {
  readonly ledger: Pick<Ledger, 'retention' | 'erasures' | 'treeSize' | 'logTime' | 'successors'>
  readonly trail: ErasableTrail
  /** The trail is that of an earlier log, whose last pack never fills. */
  readonly isEnded?: boolean
  readonly replica: { status(): { readonly publishedSize: number } }
  readonly ownSnapshots: { readonly oldestTreeSize: number; request(): Promise<boolean> }
}

export interface RetentionSweepOptions {
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

interface LookedAt {
  readonly pack: number
  readonly outdated: readonly ErasedBodies[]
  /** Bytes of bodies that may expire later. */
  readonly keptBytes: number
}

interface Found {
  readonly packs: readonly LookedAt[]
  readonly size: number
  readonly isRound: boolean
}

export class RetentionSweep {
  readonly #log: SweptLog
  readonly #options: RetentionSweepOptions
  /** Packs before this one were scanned, or are in {@link #unseen}. */
  #next = 0
  /** Ranges of packs that were not scanned yet, the newest last. `to` is exclusive. */
  #unseen: { readonly from: number; to: number }[] = []
  /** As of the last step: the namespaces with a retention limit, and the leaves that were here. */
  #before = { forgetting: [] as readonly string[], trailFrom: 0, size: 0 }
  /** The packs that the round has yet to scan. */
  #round: number[] = []
  /** The result of a scan, which waits for a checkpoint of its size. */
  #found: Found | undefined
  /** Bytes of bodies that may expire later, by pack. */
  readonly #kept = new Map<number, number>()
  #keptBytes = 0
  #keptAfterRound = 0
  /** Log time of the last round. */
  #roundAt = 0
  /** Log time of the last request for a snapshot. */
  #requestedAt: number
  #working: Promise<void> | undefined
  #pause = 0
  #stopped = false

  constructor(log: SweptLog, options: RetentionSweepOptions) {
    this.#log = log
    this.#options = options
    this.#requestedAt = log.ledger.logTime
  }

  /** Does the next step, if there is one. */
  tick(): void {
    if (this.#working !== undefined || this.#stopped || this.#pause-- > 0) return
    const step = this.#nextStep()
    this.#pause = step === undefined ? pauseTicks : 0
    this.#working = step
      ?.catch((error: unknown) => {
        this.#found = undefined
        if (!this.#stopped && !isTransient(error)) this.#options.onFatal(error)
      })
      .finally(() => (this.#working = undefined))
  }

  #nextStep(): Promise<void> | undefined {
    const { ledger, trail, replica } = this.#log
    const keepMs = ledger.retention.keepMsMin
    // The newest values of an ended log are in the state of its successors.
    if (keepMs === undefined || ledger.successors.length > 0) return undefined
    const { forgetting } = ledger.retention
    // Packs that come from a peer contain the bodies that the peer had not dropped yet.
    const hasGrown = this.#log.isEnded === true && trail.size !== this.#before.size
    const isFetched = trail.trailFrom > this.#before.trailFrom || hasGrown
    if (isFetched || forgetting.some((name) => !this.#before.forgetting.includes(name))) this.#restart()
    this.#before = { forgetting, trailFrom: trail.trailFrom, size: trail.size }
    if (this.#found !== undefined) {
      return replica.status().publishedSize < this.#found.size ? undefined : this.#drop(this.#found)
    }
    const end = changeablePacks(this.#log)
    if (end > this.#next) this.#unseen.push({ from: this.#next, to: end })
    this.#next = Math.max(this.#next, end)
    const { from, to } = this.#unseen.at(-1) ?? { from: 0, to: 0 }
    // Older packs may still be on their way here.
    const length = Math.min(packsAtOnce, to - Math.max(from, trail.trailFrom / packLeaves))
    const newest = Array.from({ length }, (_, at) => to - 1 - at)
    if (newest.length > 0) return this.#look(newest, false)
    if (this.#round.length === 0 && this.#isRoundDue(keepMs)) {
      this.#roundAt = ledger.logTime
      this.#round = [...this.#kept.keys()]
    }
    if (this.#round.length > 0) return this.#look(this.#round.slice(0, packsAtOnce), true)
    return this.#isSnapshotDue(keepMs) ? this.#requestSnapshot() : undefined
  }

  #restart(): void {
    this.#next = 0
    this.#unseen = []
    this.#round = []
    this.#kept.clear()
    this.#keptBytes = 0
    this.#found = undefined
  }

  #isRoundDue(keepMs: number): boolean {
    if (this.#keptBytes > 2 * this.#keptAfterRound + keptBytesMin) return true
    return this.#kept.size > 0 && this.#log.ledger.logTime > this.#roundAt + waitMs(keepMs)
  }

  /** A log with few writes would take snapshots too rarely. */
  #isSnapshotDue(keepMs: number): boolean {
    const { treeSize, logTime } = this.#log.ledger
    if (this.#log.isEnded === true) return false
    return treeSize >= (changeablePacks(this.#log) + 2) * packLeaves && logTime > this.#requestedAt + waitMs(keepMs)
  }

  async #requestSnapshot(): Promise<void> {
    if (await this.#log.ownSnapshots.request()) this.#requestedAt = this.#log.ledger.logTime
  }

  async #look(numbers: readonly number[], isRound: boolean): Promise<void> {
    const packs: LookedAt[] = []
    for (const pack of numbers) packs.push({ pack, ...(await this.#lookAt(pack)) })
    this.#found = { packs, size: this.#log.ledger.treeSize, isRound }
  }

  async #drop({ packs, isRound }: Found): Promise<void> {
    for (const { pack, outdated, keptBytes } of packs) {
      if (outdated.length > 0) await this.#log.trail.erase(outdated)
      this.#keptBytes += keptBytes - (this.#kept.get(pack) ?? 0)
      if (keptBytes === 0) this.#kept.delete(pack)
      else this.#kept.set(pack, keptBytes)
    }
    this.#found = undefined
    if (!isRound) {
      const newest = this.#unseen.at(-1)!
      newest.to -= packs.length
      if (newest.to === newest.from) this.#unseen.pop()
      return
    }
    this.#round.splice(0, packs.length)
    if (this.#round.length > 0) return
    this.#keptAfterRound = this.#keptBytes
    this.#options.logger.debug({ keptBytes: this.#keptBytes }, 'bodies whose retention has expired were dropped')
  }

  async #lookAt(pack: number): Promise<Omit<LookedAt, 'pack'>> {
    const semaphore = new Semaphore(leavesAtOnce)
    const length = Math.min(packLeaves, this.#log.trail.size - pack * packLeaves)
    const leaves = await Promise.all(
      Array.from({ length }, (_, slot) => semaphore.take(() => this.#lookAtLeaf(pack * packLeaves + slot))),
    )
    return {
      outdated: leaves.flatMap(({ leaf, commands }) => (commands.length > 0 ? { leaf, commands } : [])),
      keptBytes: leaves.reduce((sum, { keptBytes }) => sum + keptBytes, 0),
    }
  }

  async #lookAtLeaf(leaf: number): Promise<ErasedBodies & Pick<LookedAt, 'keptBytes'>> {
    const { trail, ledger } = this.#log
    const { record, bundle } = await readLeaf(trail, leaf)
    if (bundle === undefined) return { leaf, commands: [], keptBytes: 0 }
    const commands = ledger.retention.outdated(leaf, bundle, ledger.logTime - decode(leafRecord, record).logTime)
    let keptBytes = 0
    for (const [command, head] of bundle.heads.entries()) {
      const canExpire = ledger.retention.keepMs(head) !== undefined && !commands.includes(command)
      if (canExpire) keptBytes += head.ciphertext!.bytes
    }
    const gone = commands.length === 0 ? [] : zeroedInLeaf(bundle, await trail.readBody(leaf))
    return { leaf, commands: commands.filter((command) => !gone.includes(command)), keptBytes }
  }

  /** Resolves when the trail is not used any more. */
  async stop(): Promise<void> {
    this.#stopped = true
    await this.#working
  }
}

export const waitMs = (keepMs: number): number =>
  keepMs === 0 ? roundMsNewest : Math.max(roundMsMin, keepMs * roundShare)

/**
 * The first pack that must not be changed yet: snapshots contain the last leaves before them, with equal bytes on all
 * replicas.
 */
export function changeablePacks({ isEnded, trail, ownSnapshots }: SweptLog): number {
  if (isEnded === true) return Math.ceil(trail.size / packLeaves)
  const { oldestTreeSize } = ownSnapshots
  return oldestTreeSize === 0 ? 0 : trailFromOf(oldestTreeSize) / packLeaves
}

/** The trail was closed for a snapshot, or its archive does not answer: a later tick continues. */
export function isTransient(error: unknown): boolean {
  return ['ERR_STORAGE_CLOSED', 'ERR_TRAIL_NOT_HERE', 'ERR_UNAVAILABLE'].includes(errorCode(error) ?? '')
}
