/**
 * Keeps a replica from stopping at the same entry forever (docs/reference/protocol.md "Resource failures"). After three
 * stops at an entry under the same software, the replica does not try that entry again. It pauses before it, and Raft
 * continues.
 *
 * If applying an entry throws, the entry is recorded in a marker file afterwards. A process that is killed (out of
 * memory, a native abort) can record nothing. So if the last run was killed and began at the same index as this one,
 * every entry up to the end of the log at the start is recorded before it is applied. That costs a write or two to disk
 * for each entry, in this case only.
 */
import { equalBytes } from '@cipherlog/core'
import { formatVersion, type ApplyNote, type StoppedEntry } from '@cipherlog/format'
import type { Marker } from '../marker.ts'

/**
 * Number of stops at an entry after which it is not tried again. Two stops may be a coincidence: a process can be
 * killed while a slow disk writes the marker.
 */
export const stopsMax = 3

export type ApplyMarker = Marker<ApplyNote>

/** A run of the apply loop. */
export interface ApplyRun {
  /** Index up to which all entries are applied and stored. */
  readonly from: number
  /** Last index of the log when the run begins. */
  readonly logTo: number
  /** Version of this software. */
  readonly software: string
}

export type GuardedEntry = Pick<StoppedEntry, 'index' | 'digest'>

export class ApplyGuard {
  readonly #marker: ApplyMarker
  readonly #software: string
  readonly #from: number
  /** Entries up to here are recorded before they are applied; 0: none. */
  readonly #carefulTo: number
  #entry: StoppedEntry | undefined
  /** The entry that this run recorded before applying it. */
  #counted: number | undefined

  private constructor(marker: ApplyMarker, run: ApplyRun) {
    this.#marker = marker
    this.#software = run.software
    this.#from = run.from
    const last = marker.read()
    this.#carefulTo = last !== undefined && !last.ended && last.from === run.from ? run.logTo : 0
    // An earlier entry in the marker has been applied since.
    if (last?.entry !== undefined && last.entry.index > run.from) this.#entry = last.entry
  }

  static async begin(marker: ApplyMarker, run: ApplyRun): Promise<ApplyGuard> {
    const guard = new ApplyGuard(marker, run)
    await guard.#write(false)
    return guard
  }

  /** Whether {@link refuses} and {@link before} have to be called for an entry. Usually they do not. */
  concerns(index: number): boolean {
    return index <= this.#carefulTo || this.#counted !== undefined || index === this.#entry?.index
  }

  /** Whether the replica must not try this entry. */
  refuses(entry: GuardedEntry): boolean {
    return this.#knows(entry) && this.#entry!.stops >= stopsMax
  }

  /** Called before an entry is applied. Undefined if no marker is written. */
  before(entry: GuardedEntry): Promise<void> | undefined {
    if (entry.index > this.#carefulTo) return this.passed()
    // The entry in the marker is the suspect, so the entries before it must not replace it.
    if (entry.index < (this.#entry?.index ?? 0)) return undefined
    this.#counted = entry.index
    return this.#count(entry)
  }

  /**
   * Called once the recorded entry is applied. The marker is cleared, since the next entry may come late: a process
   * that is killed while it waits must not blame an applied entry. Undefined if no marker is written.
   */
  passed(): Promise<void> | undefined {
    if (this.#counted === undefined) return undefined
    this.#counted = undefined
    this.#entry = undefined
    return this.#write(false)
  }

  /** Applying the entry failed, and the replica stops. */
  async failed(entry: GuardedEntry): Promise<void> {
    if (this.#counted === entry.index) this.#counted = undefined
    else await this.#count(entry)
  }

  /** The run ends without a fault. */
  async end(): Promise<void> {
    if (this.#counted !== undefined) this.#entry = undefined
    await this.#write(true)
  }

  #knows({ index, digest }: GuardedEntry): boolean {
    const known = this.#entry
    return known?.index === index && known.software === this.#software && equalBytes(known.digest, digest)
  }

  #count(entry: GuardedEntry): Promise<void> {
    const stops = this.#knows(entry) ? this.#entry!.stops + 1 : 1
    this.#entry = { index: entry.index, digest: entry.digest, stops, software: this.#software }
    return this.#write(false)
  }

  #write(ended: boolean): Promise<void> {
    const note = { version: formatVersion, from: this.#from, ended } as const
    return this.#marker.write(this.#entry === undefined ? note : { ...note, entry: this.#entry })
  }
}
