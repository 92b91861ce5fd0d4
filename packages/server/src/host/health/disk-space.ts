/**
 * Monitors the space on the disk of a node's data, for the pipeline, findings, metrics and the placement driver.
 */
import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { DiskStatus } from '@cipherlog/api'
import type { Clock } from '@cipherlog/core'
import { groupFolders, spaceOfDisk } from '@cipherlog/storage'
import type { Registry } from 'prom-client'
import type { DiskUse } from '../../pipeline/placement/own-report.ts'
import { DiskReserve, inMegabytes, type DiskSpace } from '../../pipeline/space/disk-reserve.ts'
import type { Problem } from '../../problem.ts'
import { scrapedGauge } from '../telemetry/metrics.ts'

const pollEveryMs = 1_000
/** Measuring a group is slow, because it visits thousands of files. */
const measureGroupEveryMs = 10 * 60_000
const sampledFoldersMax = 8
/** Growth is measured over the last week, or since the node started if that was at least an hour ago. */
const sampleEveryMs = 10 * 60_000
const samplesMax = (7 * 86_400_000) / sampleEveryMs
const samplesMin = 6
const dayMs = 86_400_000
/** The node warns this long before the disk will be full. */
const warnBeforeMs = 14 * dayMs
/** It also warns when the free space is below this multiple of the reserve. */
const warnFactor = 2

export interface DiskSpaceMonitorOptions {
  /** Peer id in hex. */
  readonly selfId: string
  readonly directory: string
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  /** Default: asks the system. */
  readonly spaceOf?: (path: string) => Promise<DiskSpace>
}

export class DiskSpaceMonitor implements DiskUse {
  readonly #options: DiskSpaceMonitorOptions
  /** Free bytes every ten minutes, oldest first. */
  readonly #samples: { readonly at: number; readonly freeBytes: number }[] = []
  readonly #groupSizes = new Map<string, { readonly bytes: number; readonly until: number }>()
  #space: DiskSpace | undefined
  readonly reserve: DiskReserve = new DiskReserve(() => this.#space)
  #polling = false
  #pollAt = 0

  constructor(options: DiskSpaceMonitorOptions) {
    this.#options = options
  }

  /** Call this often. It polls the disk in the background when that is due. */
  tick(): void {
    const now = this.#options.clock.monotonic()
    if (this.#polling || now < this.#pollAt) return
    this.#pollAt = now + pollEveryMs
    void this.poll()
  }

  async poll(): Promise<void> {
    this.#polling = true
    this.#space = await this.#measure()
    this.#polling = false
    this.#sample()
  }

  /** Never rejects: a disk that does not answer is not known to be full, and the next write reports what is wrong. */
  #measure(): Promise<DiskSpace | undefined> {
    const { directory, spaceOf = spaceOfDisk } = this.#options
    return spaceOf(directory).catch(() => undefined)
  }

  #sample(): void {
    const { clock } = this.#options
    const at = clock.monotonic()
    const last = this.#samples.at(-1)
    if (this.#space === undefined || (last !== undefined && at < last.at + sampleEveryMs)) return
    this.#samples.push({ at, freeBytes: this.#space.freeBytes })
    if (this.#samples.length > samplesMax) this.#samples.shift()
  }

  /** The free space at the last poll; 0 only if it is unknown. */
  get freeBytes(): number {
    return this.#space === undefined ? 0 : Math.max(1, this.#space.freeBytes)
  }

  /** The last known size of a group's folder, or 0. An old value is refreshed in the background. */
  ofGroup(group: string): number {
    const { directory, clock } = this.#options
    const { bytes, until } = this.#groupSizes.get(group) ?? { bytes: 0, until: -Infinity }
    if (clock.monotonic() >= until) {
      this.#groupSizes.set(group, { bytes, until: Infinity })
      void bytesIn(groupFolders(join(directory, 'groups')).groupFolder(group)).then((found) =>
        this.#groupSizes.set(group, { bytes: found, until: clock.monotonic() + measureGroupEveryMs }),
      )
    }
    return bytes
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
    if (this.reserve.isShort) {
      const says = `the disk of this replica has ${inMegabytes(freeBytes!)} left: a log that needs it for a majority accepts only deletions, erasures and key events`
      const action =
        'erase data, delete it in a namespace with a retention, shorten a retention, move groups to other nodes, or give it a larger disk'
      return [{ code: 'disk-full', severity: 'critical', subject, says, action }]
    }
    const isSoon = fullAt !== undefined && fullAt <= clock.now() + warnBeforeMs
    if (!isSoon && !(freeBytes !== undefined && freeBytes < warnFactor * this.reserve.reservedBytes)) return []
    const says = isSoon
      ? `the disk of this replica will be full on ${new Date(fullAt).toISOString().slice(0, 10)} at its current rate of growth`
      : `the disk of this replica has only ${inMegabytes(freeBytes!)} left`
    return [
      { code: 'disk-full-soon', severity: 'warning', subject, says, action: 'free up space or give it a larger disk' },
    ]
  }

  observe(registry: Registry): void {
    scrapedGauge(
      registry,
      'cipherlog_disk_size_bytes',
      'Size of the file system that holds the data.',
      async () => (await this.#measure())?.sizeBytes,
    )
    scrapedGauge(
      registry,
      'cipherlog_disk_free_bytes',
      'Bytes that this node can still use on the file system of its data.',
      async () => (await this.#measure())?.freeBytes,
    )
    scrapedGauge(
      registry,
      'cipherlog_disk_growth_bytes_per_day',
      'Daily decrease of the free space on the disk, averaged over the last week; NaN for the first hour.',
      () => this.status()?.growthPerDay,
    )
    scrapedGauge(
      registry,
      'cipherlog_disk_full_time_seconds',
      'Unix time at which the disk will be full at its current rate of growth; NaN if its use does not grow.',
      () => {
        const fullAt = this.status()?.fullAt
        return fullAt && fullAt / 1000
      },
    )
  }
}

/**
 * Files and folders that are removed meanwhile do not count. A long trail has a folder for each thousand files, of which only
 * a sample is visited.
 */
async function bytesIn(folder: string): Promise<number> {
  const entries = await readdir(folder, { withFileTypes: true }).catch(() => [])
  const numbered = entries.filter((entry) => entry.isDirectory() && /^x\d{3}$/.test(entry.name))
  const count = Math.min(numbered.length, sampledFoldersMax)
  let bytes = 0
  for (let at = 0; at < count; at++) {
    const { name } = numbered[Math.floor((at * numbered.length) / count)]!
    bytes += Math.round(((await bytesIn(join(folder, name))) * numbered.length) / count)
  }
  for (const entry of entries) {
    if (entry.isDirectory() && !numbered.includes(entry)) bytes += await bytesIn(join(folder, entry.name))
    if (!entry.isFile()) continue
    const found = await lstat(join(entry.parentPath, entry.name)).catch(() => undefined)
    bytes += found?.size ?? 0
  }
  return bytes
}
