/**
 * Monitors whether the published tree keeps up with the log, and keeps copies of the notes of transition sizes.
 *
 * No larger size can be published before a transition size, and its signers do not sign it again. A replica that lost
 * its trail takes its checkpoint from a peer. If no replica had it any more, publishing would stop forever. So a copy
 * of each such note is kept beside the trail, and used when it is needed.
 */
import { toHex } from '@cipherlog/core'
import type { Ledger } from '@cipherlog/machine'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { TrailReader } from '@cipherlog/storage'
import type { MemberStores } from '../snapshots/installation.ts'
import type { Problem } from '../../problem.ts'
import type { Replica } from '../replica.ts'
import { resumedWith } from './transition-notes.ts'

/** Milliseconds between two checks. */
const lookMs = 1_000
/** A quorum signs within seconds. After a start of the whole cluster it takes longer. */
const behindMsMax = 60_000

export interface PublishingMonitorOptions {
  readonly self: Uint8Array
  readonly replica: () => Pick<Replica, 'publishedSize' | 'receive' | 'backupPointNote'>
  readonly ledger: () => Ledger
  readonly trail: () => TrailReader
  readonly joinNotes: MemberStores['joinNotes']
  readonly monotonic: () => number
  readonly onFatal: (error: unknown) => void
}

export class PublishingMonitor {
  readonly #options: PublishingMonitorOptions
  #lookedAt = -Infinity
  #publishedSize = 0
  #treeSize = 0
  /** Since when the published tree is smaller than the log's. */
  #behindSince: number | undefined
  /** Transition sizes whose note was copied, or is missing in the trail too. */
  readonly #kept = new Set<string>()
  #keeping: Promise<void> | undefined

  constructor(options: PublishingMonitorOptions) {
    this.#options = options
  }

  tick(): void {
    const { replica, ledger, monotonic } = this.#options
    const now = monotonic()
    if (now - this.#lookedAt < lookMs) return
    this.#lookedAt = now
    const [{ publishedSize }, { treeSize }] = [replica(), ledger()]
    if (publishedSize !== this.#publishedSize || publishedSize >= treeSize) this.#behindSince = undefined
    if (publishedSize < treeSize) this.#behindSince ??= now
    this.#publishedSize = publishedSize
    this.#treeSize = treeSize
    this.#keep()
  }

  /** Reports a problem if the published tree has been behind for long. The replica stays ready for clients. */
  problems(): readonly Problem[] {
    const behindMs = this.#behindSince === undefined ? 0 : this.#options.monotonic() - this.#behindSince
    if (behindMs < behindMsMax) return []
    const seconds = Math.round(behindMs / 1000)
    return [
      {
        code: 'publishing-stalled',
        severity: 'critical',
        subject: `replica ${toHex(this.#options.self)}`,
        says: `nothing was published for ${seconds} s: the checkpoint covers ${this.#publishedSize} of ${this.#treeSize} leaves`,
        action: 'check that a quorum of the cosigners is running, with correct clocks',
      },
    ]
  }

  /** Must be called once the replica has stopped. Resolves when its notes are written. */
  async idle(): Promise<void> {
    await this.#keeping
    this.#publishedSize = this.#options.replica().publishedSize
    this.#keepNotes()
    await this.#keeping
  }

  #keep(): void {
    const { self, ledger, replica, joinNotes } = this.#options
    const { origin } = ledger()
    const due = this.#sizes.find((size) => size > this.#publishedSize)
    if (due !== undefined) {
      const own = joinNotes.read().find((note) => note.startsWith(`${origin}\n`) && checkpointIn(note).size === due)
      if (own !== undefined) replica().receive(self, { type: 'transitionCheckpoint', note: own })
    }
    this.#keepNotes()
  }

  /** The transition sizes and the newest backup point. */
  get #sizes(): readonly number[] {
    const { signers, backupPoint } = this.#options.ledger()
    return [...signers.sets.map(({ transitionSize }) => transitionSize), backupPoint?.size].filter(isSet)
  }

  #keepNotes(): void {
    const { ledger, onFatal } = this.#options
    const { origin } = ledger()
    const sizes = this.#sizes
    const unkept = sizes.filter((size) => size <= this.#publishedSize && !this.#kept.has(`${origin} ${size}`))
    if (unkept.length === 0 || this.#keeping !== undefined) return
    for (const size of unkept) this.#kept.add(`${origin} ${size}`)
    this.#keeping = this.#write(origin, sizes)
      .catch(onFatal)
      .finally(() => {
        this.#keeping = undefined
      })
  }

  /** Writes the notes of these sizes, and drops that of an earlier backup point. */
  async #write(origin: string, sizes: readonly number[]): Promise<void> {
    const { trail, ledger, joinNotes, replica } = this.#options
    const before = joinNotes.read()
    const { transitions } = await resumedWith(trail(), ledger(), before)
    const notes = new Map(
      [...transitions, replica().backupPointNote()].filter(isSet).map((note) => [checkpointIn(note).size, note]),
    )
    const others = before.filter((note) => !note.startsWith(`${origin}\n`))
    const kept = [...others, ...sizes.flatMap((size) => notes.get(size) ?? [])]
    if (kept.length !== before.length || kept.some((note) => !before.includes(note))) await joinNotes.write(kept)
  }
}

function isSet<T>(value: T | undefined): value is T {
  return value !== undefined
}
