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
const regainedShare = 1.25
/** Large files leave this share of the reserve to the write-ahead log, whose writes cannot wait. */
const logShare = 1 / 4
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
  /** The bytes that were claimed since the last measurement. */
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

  #update(): DiskSpace | undefined {
    const space = this.#measured()
    if (space === this.#space) return space
    this.#space = space
    this.#claimedBytes = 0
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
    const leftBytes = this.freeBytes - this.#claimedBytes - bytes
    if (leftBytes < this.reservedBytes / 2 && this.#trailBytes + bytes > leftBytes * trailShare) return false
    this.claim(bytes)
    this.#trailBytes += bytes
    return true
  }

  /** Begins a large file. Even on a disk that something else has filled, the file may take half of the free space. */
  beginFile(): ClaimRoom {
    const leftBytes = Math.min(this.reservedBytes * logShare, this.freeBytes / 2)
    return (bytes) => {
      if (this.freeBytes - this.#claimedBytes - bytes < leftBytes) return false
      this.claim(bytes)
      return true
    }
  }
}

const reservedBytesOf = ({ sizeBytes }: DiskSpace): number =>
  Math.max(Math.min(reservedBytesMax, sizeBytes * reservedShare), Math.min(reservedBytesMin, sizeBytes / 4))

export const inMegabytes = (bytes: number): string => `${Math.floor(bytes / 1_000_000)} MB`
