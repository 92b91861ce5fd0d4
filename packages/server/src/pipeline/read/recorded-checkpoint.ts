/**
 * The witnessed checkpoint of a group: the one that the root log has recorded, once outside witnesses have signed the
 * root log with that record. That takes a minute, or seconds if a client waits for it.
 */
import { decode, equalBytes, sleep, type TimedClock } from '@cipherlog/core'
import { groupEntry, type Seen } from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { RootLog, RootAttestation } from '../root/root-log.ts'

const lookMs = 500

export interface RecordedCheckpointOptions {
  readonly root: RootLog
  readonly group: Uint8Array
  readonly clock: TimedClock
  /** The note of the newest checkpoint that this replica of the group has published. */
  readonly newest: () => string | undefined
}

export class RecordedCheckpoint {
  readonly #options: RecordedCheckpointOptions
  #seen: { readonly attestation: RootAttestation; readonly size: number; readonly note: string } | undefined
  /** The lookup in progress, which all waiting callers share. */
  #looking: Promise<void> | undefined
  /** Size of the recorded checkpoint whose note was not in the root log's newest leaves. Later leaves do not have it either. */
  #missing: number | undefined

  constructor(options: RecordedCheckpointOptions) {
    this.#options = options
  }

  get publishedSize(): number {
    return this.#seen?.size ?? 0
  }

  get note(): string | undefined {
    return this.#seen?.note
  }

  /** The root log, whose attestation names the same checkpoint as {@link note}. */
  get root(): RootLog {
    const { root } = this.#options
    const attestation = (group: Uint8Array): Promise<RootAttestation> =>
      this.#seen === undefined ? root.witnessedAttestation(group) : Promise.resolve(this.#seen.attestation)
    return { ...root, attestation }
  }

  /** Resolves to true once a checkpoint of at least `size` is witnessed; to false after `waitMs` or an abort. */
  async published(size: number, waitMs: number, signal?: AbortSignal): Promise<boolean> {
    const { root, group, clock } = this.#options
    const end = clock.monotonic() + waitMs
    for (; ; await sleep(clock, lookMs)) {
      if (this.publishedSize < size) {
        this.#looking ??= this.#look().finally(() => {
          this.#looking = undefined
        })
        await this.#looking
      }
      if (this.publishedSize >= size) return true
      root.recordSoon(group)
      if (signal?.aborted === true || clock.monotonic() + lookMs > end) return false
    }
  }

  async #look(): Promise<void> {
    const { root, group } = this.#options
    const attestation = await root.witnessedAttestation(group)
    const recorded = attestation.entry && decode(groupEntry, attestation.entry.entry).recorded
    if (recorded === undefined || recorded.treeSize === this.#seen?.size) return
    const note = this.#ownNote(recorded) ?? (await this.#searched(recorded))
    if (note !== undefined) this.#seen = { attestation, size: recorded.treeSize, note }
  }

  /** A group that does not grow was recorded long ago, and this replica has its newest checkpoint. */
  #ownNote({ treeSize, rootHash }: Seen): string | undefined {
    const note = this.#options.newest()
    if (note === undefined) return undefined
    const newest = checkpointIn(note)
    return newest.size === treeSize && equalBytes(newest.rootHash, rootHash) ? note : undefined
  }

  async #searched(recorded: Seen): Promise<string | undefined> {
    if (recorded.treeSize === this.#missing) return undefined
    const { root, group } = this.#options
    const note = await root.recordedNote(group, recorded)
    if (note === undefined) this.#missing = recorded.treeSize
    return note
  }
}
