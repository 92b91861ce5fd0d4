/** The lag that `cipherlog backup --follow` reports to this node. It keeps growing when the reports stop. */
import { utf8 } from '@cipherlog/core'
import type { Registry } from 'prom-client'
import type { Problem } from '../../problem.ts'
import { readIfThere, replaceFile } from '../replace-file.ts'
import { scrapedGauge } from '../telemetry/metrics.ts'

const minuteMs = 60_000
const behindMs = 5 * minuteMs

export class FollowLag {
  readonly #file: string
  /** The time, on this node's clock, up to which the followed backup has every write. */
  #completeAt: number | undefined
  #savedAt = 0

  private constructor(file: string, completeAt: number | undefined) {
    this.#file = file
    this.#completeAt = completeAt
  }

  /** A damaged file is ignored. */
  static async open(file: string): Promise<FollowLag> {
    const bytes = await readIfThere(file)
    return new FollowLag(file, bytes && followedTimeIn(bytes))
  }

  /** Of several followers, the one with the least lag counts. */
  async record(lagMs: number, now: number): Promise<void> {
    this.#completeAt = Math.min(now, Math.max(this.#completeAt ?? 0, now - lagMs))
    // The file only has to keep a restart from silencing the alert.
    if (Math.abs(now - this.#savedAt) < minuteMs) return
    this.#savedAt = now
    await replaceFile(this.#file, utf8(`${Math.floor(this.#completeAt)}\n`))
  }

  /** Undefined if no follower has ever reported. */
  lagMs(now: number): number | undefined {
    return this.#completeAt === undefined ? undefined : Math.max(0, now - this.#completeAt)
  }

  isCurrent(now: number): boolean {
    return (this.lagMs(now) ?? Infinity) < behindMs
  }

  problems(now: number): readonly Problem[] {
    const lagMs = this.lagMs(now)
    if (lagMs === undefined || this.isCurrent(now)) return []
    const says = `the continuous backup is ${Math.floor(lagMs / minuteMs)} minutes behind`
    const action = 'check the log of `cipherlog backup --follow`, such as `journalctl -u cipherlog-follow`'
    return [{ code: 'backup-behind', severity: 'warning', subject: 'cluster', says, action }]
  }

  observe(registry: Registry, now: () => number): void {
    const help = 'Age of the oldest write that the continuous backup may lack; NaN if none has reported to this node.'
    scrapedGauge(registry, 'cipherlog_backup_lag_seconds', help, () => {
      const lagMs = this.lagMs(now())
      return lagMs === undefined ? undefined : lagMs / 1000
    })
  }
}

/** Undefined if the file is damaged. */
export function followedTimeIn(bytes: Uint8Array): number | undefined {
  const text = Buffer.from(bytes).toString()
  return /^\d{1,15}\n$/.test(text) ? Number(text) : undefined
}
