/**
 * The part of a node's disk that ordinary writes must leave free. A full disk would stop the node, and removing data
 * takes space before it frees any: for the commands, for a snapshot, and for a shorter copy of the write-ahead log.
 */

/** Enough for a snapshot and the log of a busy minute. */
const reservedBytesMax = 512 * 1024 * 1024
/** On a small disk, the reserve is this share of it. */
const reservedShare = 0.02
/** A tiny disk still needs room for a few of the largest bundles, up to a quarter of its size. */
const reservedBytesMin = 64 * 1024 * 1024
/** A shortage ends only above this multiple of the reserve, so that the node does not flap. */
export const regainedShare = 1.25
/** The share of the reserve that each kind of write leaves free for the kinds below it. */
export const keptShares = {
  /** Values that the other members of their log can commit alone, and the history that a node fetches. */
  data: 0.5,
  /** Removals, and large files such as snapshots. */
  removal: 0.25,
  /** The entries of operators and of the logs themselves, and the first files of a group. */
  upkeep: 0.0625,
  /** Anything that a client sends, so that operators can always revoke one. */
  operators: 0.015625,
  /** Any entry on a follower. The rest is for votes. */
  last: 0.0078125,
} as const
/** During one shortage, files of trails may always take this share of what they leave. */
const trailShare = 1 / 4
/** Work that frees less than this share of the reserve is not worth its cost. */
const worthwhileShare = 1 / 32

export interface DiskSpace {
  readonly sizeBytes: number
  /** The bytes that this node can still use. */
  readonly freeBytes: number
}

/** Claims room for the next part of a large file. @returns false if the part must not be written. */
export type ClaimRoom = (bytes: number) => boolean

/** All logs of a node share one instance. */
export class DiskReserve {
  readonly #measured: () => DiskSpace | undefined
  #space: DiskSpace | undefined
  #unwrittenBytes = (): number => 0
  /** The bytes that were yet to be written at the last measurement, and those that were claimed since. */
  #claimedBytes = 0
  /** The bytes that files of trails have claimed during this shortage. */
  #trailBytes = 0
  #isShort = false
  #shortages = 0

  /**
   * @param measured - returns the last measurement, as the same object until the next one. Undefined means that the disk
   *   does not answer, and is not known to be full.
   */
  constructor(measured: () => DiskSpace | undefined = () => undefined) {
    this.#measured = measured
  }

  /** A follower that catches up stores entries faster than it applies them, and each will take its space again in the trail. */
  countUnwritten(unwrittenBytes: () => number): void {
    this.#unwrittenBytes = unwrittenBytes
  }

  #update(): DiskSpace | undefined {
    const space = this.#measured()
    if (space === this.#space) return space
    this.#space = space
    this.#claimedBytes = this.#unwrittenBytes()
    this.#judge()
    return space
  }

  #judge(): void {
    const [space, wasShort] = [this.#space, this.#isShort]
    const limit = space === undefined ? 0 : reservedBytesOf(space) * (wasShort ? regainedShare : 1)
    this.#isShort = space !== undefined && space.freeBytes - this.#claimedBytes < limit
    if (this.#isShort && !wasShort) this.#shortages++
    if (!this.#isShort || !wasShort) this.#trailBytes = 0
  }

  /** Counts bytes that are about to be written. A second of uploads, between two measurements, could use up the reserve. */
  claim(bytes: number): void {
    this.#update()
    this.#claimedBytes += bytes
    this.#judge()
  }

  /** Whether ordinary writes have reached the reserve. */
  get isShort(): boolean {
    this.#update()
    return this.#isShort
  }

  /** How often space has become short. */
  get shortages(): number {
    this.#update()
    return this.#shortages
  }

  /** Infinite if the disk does not answer. */
  get freeBytes(): number {
    return this.#update()?.freeBytes ?? Infinity
  }

  /** The free bytes that nobody has claimed. */
  get leftBytes(): number {
    return this.freeBytes - this.#claimedBytes
  }

  /** Whether a write leaves one of the {@link keptShares} free. */
  fits(bytes: number, keptShare: number): boolean {
    return this.leftBytes - bytes >= this.reservedBytes * keptShare
  }

  /** Whether data have taken all that they may of the reserve. */
  get isFull(): boolean {
    return !this.fits(0, keptShares.data)
  }

  get reservedBytes(): number {
    const space = this.#update()
    return space === undefined ? 0 : reservedBytesOf(space)
  }

  /** The least gain for which a node takes a snapshot or rewrites its log while space is short. */
  get worthwhileBytes(): number {
    return this.reservedBytes * worthwhileShare
  }

  /**
   * Claims room for files of a trail that come from a peer. A history could fill any disk, so it leaves half of the reserve. A
   * deletion may need a missing leaf, so on a disk that something else has filled these files still get a share of the rest.
   */
  readonly claimForTrail: ClaimRoom = (bytes) => {
    const leftBytes = this.leftBytes - bytes
    if (!this.fits(bytes, keptShares.data) && this.#trailBytes + bytes > leftBytes * trailShare) return false
    this.claim(bytes)
    this.#trailBytes += bytes
    return true
  }

  /** Claims room for the snapshot of a peer. A full follower is offered one after the other, so the limit does not give way. */
  readonly claimForInstallation: ClaimRoom = (bytes) => {
    if (!this.fits(bytes, keptShares.removal)) return false
    this.claim(bytes)
    return true
  }

  get #keptFromFiles(): number {
    return Math.min(this.reservedBytes * keptShares.removal, this.freeBytes / 2)
  }

  /** Whether {@link beginFile} would allow a file of this size. It claims nothing. */
  fitsFile(bytes: number): boolean {
    return this.leftBytes - bytes >= this.#keptFromFiles
  }

  /** Begins a large file that frees space. Even on a disk that something else has filled, the file may take half of the free space. */
  beginFile(): ClaimRoom {
    const leftBytes = this.#keptFromFiles
    return (bytes) => {
      if (this.leftBytes - bytes < leftBytes) return false
      this.claim(bytes)
      return true
    }
  }
}

const reservedBytesOf = ({ sizeBytes }: DiskSpace): number =>
  Math.max(Math.min(reservedBytesMax, sizeBytes * reservedShare), Math.min(reservedBytesMin, sizeBytes / 4))

export const inMegabytes = (bytes: number): string => `${Math.floor(bytes / 1_000_000)} MB`
