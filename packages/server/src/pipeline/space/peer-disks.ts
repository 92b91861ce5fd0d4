/**
 * The reports that nodes send each other about their disks. A node with plenty of space is silent.
 * A node without a recent report therefore counts as having room.
 *
 * A report is a claim. It can only take its own sender out of a majority, which the sender could also do by stopping.
 */
import { equalBytes, type Clock } from '@cipherlog/core'
import { reportedGroupsMax, type PeerHeader } from '@cipherlog/format/peer-frame'
import type { DiskReserve } from './disk-reserve.ts'
import type { FollowerSpace } from './follower-space.ts'

export type SpaceReport = Extract<PeerHeader, { readonly type: 'spaceReport' }>

/** Reports begin below this multiple of the reserve, so that leaders can count their writes against what is left. */
const nearFactor = 4
const reportMs = 1_000
/** Longer than a connection outlasts a silent peer. */
const validMs = 15_000

/** The disk of a node, as an admission sees it. */
export interface KnownDisk {
  readonly freeBytes: number
  readonly reservedBytes: number
  readonly isShort: boolean
  /** Differs from one shortage to the next. */
  readonly shortages: number
  /** Counts bytes that are about to be written. */
  claim(bytes: number): void
}

class PeerDisk implements KnownDisk {
  #report: SpaceReport
  /** The bytes that the leaders on this node have admitted since the report. */
  #claimedBytes = 0
  shortages = 0
  validUntil = 0

  constructor(report: SpaceReport) {
    this.#report = report
  }

  update(report: SpaceReport, now: number): void {
    if (!report.isShort) this.shortages++
    this.#report = report
    this.#claimedBytes = 0
    this.validUntil = now + validMs
  }

  get freeBytes(): number {
    return this.#report.freeBytes
  }

  get reservedBytes(): number {
    return this.#report.reservedBytes
  }

  get isShort(): boolean {
    return this.#report.isShort || this.freeBytes - this.#claimedBytes < this.reservedBytes
  }

  /** Whether it stores data only in logs that need it. */
  get isFull(): boolean {
    return this.#report.isFull
  }

  /** Whether it stores nothing of this log, although the log needs it. */
  isStuckIn(group: Uint8Array): boolean {
    return this.#report.stuck.some((each) => equalBytes(each, group))
  }

  claim(bytes: number): void {
    this.#claimedBytes += bytes
  }
}

export interface PeerDisksOptions {
  readonly reserve: DiskReserve
  /** The other nodes of the cluster. */
  readonly peers: () => readonly string[]
  readonly logs: () => readonly Pick<FollowerSpace, 'group' | 'isWaiting' | 'isStuck'>[]
  readonly send: (to: string, report: SpaceReport) => unknown
  readonly clock: Pick<Clock, 'monotonic'>
}

export class PeerDisks {
  readonly #options: PeerDisksOptions
  readonly #disks = new Map<string, PeerDisk>()
  #sent = { at: -Infinity, state: '' }
  /** Until then a peer may hold a report of a shortage, perhaps from before this node was started with a larger disk. */
  #reportsUntil: number | undefined

  constructor(options: PeerDisksOptions) {
    this.#options = options
  }

  /** Undefined without a recent report. */
  of(peerId: string): (KnownDisk & Pick<PeerDisk, 'isFull' | 'isStuckIn'>) | undefined {
    const disk = this.#disks.get(peerId)
    return disk !== undefined && this.#options.clock.monotonic() < disk.validUntil ? disk : undefined
  }

  receive(from: string, report: SpaceReport): void {
    const disk = this.#disks.get(from) ?? new PeerDisk(report)
    this.#disks.set(from, disk)
    disk.update(report, this.#options.clock.monotonic())
  }

  /** Reports this node's disk: at once if its state has changed, and otherwise once a second. */
  tick(): void {
    const { reserve, peers, logs, send, clock } = this.#options
    const { leftBytes, reservedBytes } = reserve
    if (leftBytes === Infinity) return
    const now = clock.monotonic()
    if (this.#reportsUntil === undefined || leftBytes < nearFactor * reservedBytes) this.#reportsUntil = now + validMs
    if (now >= this.#reportsUntil) return
    const waiting = logs().filter(({ isWaiting }) => isWaiting)
    const stuck = waiting.flatMap(({ group, isStuck }) => (isStuck ? [group] : [])).slice(0, reportedGroupsMax)
    const isFull = reserve.isFull || waiting.length > 0
    const isShort = reserve.isShort || isFull
    const state = `${isShort} ${isFull} ${stuck.length}`
    if (state === this.#sent.state && now < this.#sent.at + reportMs) return
    this.#sent = { at: now, state }
    const sizes = { freeBytes: Math.max(0, Math.floor(leftBytes)), reservedBytes: Math.floor(reservedBytes) }
    for (const peer of peers()) send(peer, { type: 'spaceReport', ...sizes, isShort, isFull, stuck })
  }
}
