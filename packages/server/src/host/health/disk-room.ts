/**
 * Keeps room on the disk of a node's data. A disk that is full would stop the node, so the node takes no more commands
 * before that, and goes on by itself when there is room again. Followers go on storing what the leader sends them.
 */
import { RefusedError, type Clock } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { Gauge, type Registry } from 'prom-client'
import { type DiskStatus } from '../../node-api.ts'
import { type Problem } from '../../problem.ts'
import { admit, type Admitted } from '../../pipeline/propose/admission.ts'
import { spaceOfDisk, type DiskSpace } from './disk-space.ts'

/** Room that stays free: enough for a snapshot and the log of a busy minute. */
const reservedBytes = 512 * 1024 * 1024
/** On a small disk, at most this share of it. */
const reservedShare = 0.02
/** Commands are taken again only with this much more room, so that a node does not change its mind all the time. */
const regainedShare = 1.25
const lookEveryMs = 1_000
/** The growth is that of the last week, or since the start of the node, if that was an hour ago. */
const sampleEveryMs = 10 * 60_000
const samplesMax = (7 * 86_400_000) / sampleEveryMs
const samplesMin = 6
const dayMs = 86_400_000
/** A warning names the day on which the disk is full from this time before it on. */
const warnBeforeMs = 14 * dayMs
/** It also warns when there is only so much more room than what stays free. */
const warnFactor = 2

export interface DiskRoomOptions {
  /** Peer id in hex. */
  readonly selfId: string
  readonly directory: string
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  /** Default: asks the system. */
  readonly spaceOf?: (path: string) => Promise<DiskSpace>
}

export class DiskRoom {
  readonly #options: DiskRoomOptions
  /** Free bytes every ten minutes, oldest first. */
  readonly #samples: { readonly at: number; readonly freeBytes: number }[] = []
  #space: DiskSpace | undefined
  #isShort = false
  #looking = false
  #lookAt = 0

  constructor(options: DiskRoomOptions) {
    this.#options = options
  }

  /** Looks at the disk if that is due. To be called often; the work goes on in the background. */
  tick(): void {
    const now = this.#options.clock.monotonic()
    if (this.#looking || now < this.#lookAt) return
    this.#lookAt = now + lookEveryMs
    void this.look()
  }

  /** Never rejects: a disk that cannot be asked is not known to be full, and writing to it says what is wrong. */
  async look(): Promise<void> {
    const { directory, spaceOf = spaceOfDisk } = this.#options
    this.#looking = true
    this.#space = await spaceOf(directory).catch(() => undefined)
    this.#looking = false
    this.#judge()
  }

  #judge(): void {
    const { clock } = this.#options
    const { freeBytes = Infinity } = this.#space ?? {}
    this.#isShort = freeBytes < this.#reserved * (this.#isShort ? regainedShare : 1)
    const at = clock.monotonic()
    const last = this.#samples.at(-1)
    if (this.#space === undefined || (last !== undefined && at < last.at + sampleEveryMs)) return
    this.#samples.push({ at, freeBytes })
    if (this.#samples.length > samplesMax) this.#samples.shift()
  }

  /** Undefined if the disk does not answer. */
  status(): DiskStatus | undefined {
    if (this.#space === undefined) return undefined
    const { freeBytes } = this.#space
    const [first] = this.#samples
    const last = this.#samples.at(-1)
    if (first === undefined || last === undefined || this.#samples.length <= samplesMin) return this.#space
    const growthPerDay = Math.round(((first.freeBytes - last.freeBytes) / (last.at - first.at)) * dayMs)
    if (growthPerDay <= 0) return { ...this.#space, growthPerDay }
    return { ...this.#space, growthPerDay, fullAt: this.#options.clock.now() + (freeBytes / growthPerDay) * dayMs }
  }

  problems(): readonly Problem[] {
    const { selfId, clock } = this.#options
    const { freeBytes, fullAt } = this.status() ?? {}
    const subject = `replica ${selfId}`
    if (this.#isShort) {
      const says = `the disk of this replica has ${inMegabytes(freeBytes!)} left: it takes no commands until there is room`
      const action = 'make room or give it a larger disk, and let another replica lead until then'
      return [{ code: 'disk-full', severity: 'critical', subject, says, action }]
    }
    const isSoon = fullAt !== undefined && fullAt <= clock.now() + warnBeforeMs
    if (!isSoon && !(freeBytes !== undefined && freeBytes < warnFactor * this.#reserved)) return []
    const says = isSoon
      ? `the disk of this replica is full on ${new Date(fullAt).toISOString().slice(0, 10)} at its present growth`
      : `the disk of this replica has only ${inMegabytes(freeBytes!)} left`
    return [
      { code: 'disk-full-soon', severity: 'warning', subject, says, action: 'make room or give it a larger disk' },
    ]
  }

  /** Room that stays free. */
  get #reserved(): number {
    return Math.min(reservedBytes, (this.#space?.sizeBytes ?? 0) * reservedShare)
  }

  observe(registry: Registry): void {
    const valueOf = (read: (status: DiskStatus) => number | undefined): number => read(this.status() ?? noDisk) ?? NaN
    const gauge = (name: string, help: string, read: (status: DiskStatus) => number | undefined) =>
      new Gauge({
        name,
        help,
        registers: [registry],
        collect() {
          this.set(valueOf(read))
        },
      })
    gauge(
      'cipherlog_disk_growth_bytes_per_day',
      'Bytes by which the free space of the disk has shrunk a day, over the last week; NaN for the first hour.',
      ({ growthPerDay }) => growthPerDay,
    )
    gauge(
      'cipherlog_disk_full_time_seconds',
      'Unix time at which the disk is full at its present growth; NaN if it does not grow.',
      ({ fullAt }) => fullAt && fullAt / 1000,
    )
  }

  /**
   * As the admission of the pipeline, but takes no commands and sessions while there is no room. Events of operators and
   * what the log itself needs are small, and may make room.
   * @throws RefusedError `ERR_DISK_FULL`
   */
  readonly admit: typeof admit = async (ledger, verifier, proposal, reserve, context): Promise<Admitted> => {
    const { kind } = proposal
    const isCommand = kind === entryKinds.commandBundle || kind === entryKinds.sessionOpening
    if (!this.#isShort || !isCommand) return admit(ledger, verifier, proposal, reserve, context)
    throw new RefusedError(
      'ERR_DISK_FULL',
      `The disk of the leader has ${inMegabytes(this.#space!.freeBytes)} left, so it takes no commands; make room, or let another replica lead.`,
      { details: { freeBytes: this.#space!.freeBytes } },
    )
  }
}

const noDisk: DiskStatus = { sizeBytes: 0, freeBytes: 0 }

const inMegabytes = (bytes: number): string => `${Math.floor(bytes / 1_000_000)} MB`
