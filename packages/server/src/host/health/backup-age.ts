/**
 * The time of the newest backup, which `cipherlog backup --keep` reports to this node. The node warns if regular
 * backups stop.
 */
import { utf8 } from '@cipherlog/core'
import type { Registry } from 'prom-client'
import type { Problem } from '../../problem.ts'
import { readIfThere, replaceFile } from '../replace-file.ts'
import { scrapedGauge } from '../telemetry/metrics.ts'

/** Even frequent backups count as late only after a day. */
const lateMsMin = 25 * 3_600_000
const hourMs = 3_600_000

export class BackupAge {
  readonly #file: string
  /** The times of the last two backups, in milliseconds, the newest last. */
  #times: readonly number[]

  private constructor(file: string, times: readonly number[]) {
    this.#file = file
    this.#times = times
  }

  /** A damaged file is ignored. */
  static async open(file: string): Promise<BackupAge> {
    const bytes = await readIfThere(file)
    return new BackupAge(file, (bytes && backupTimesIn(bytes)) ?? [])
  }

  /**
   * @param reported - the time on another machine. It is capped at `now`, or a clock that runs ahead would hide later
   *   backups.
   */
  async record(reported: number, now: number): Promise<void> {
    const time = Math.min(reported, now)
    // A damaged digit can put a time into the future, where it would hide all later backups.
    const past = this.#times.filter((each) => each <= now)
    const newest = past.at(-1)
    if (newest !== undefined && time <= newest) return
    const times = [...past, time].slice(-2)
    await replaceFile(this.#file, utf8(times.map((each) => `${each}\n`).join('')))
    this.#times = times
  }

  problems(now: number): readonly Problem[] {
    const [before, newest] = this.#times
    if (before === undefined || newest === undefined) return []
    const age = now - newest
    if (age < Math.max(lateMsMin, 2 * (newest - before))) return []
    const says = `the newest backup is ${Math.floor(age / hourMs)} hours old, and the one before it came ${Math.ceil((newest - before) / hourMs)} hours earlier`
    const action = 'check the log of the job that runs `cipherlog backup`, such as `journalctl -u cipherlog-backup`'
    return [{ code: 'backup-late', severity: 'warning', subject: 'cluster', says, action }]
  }

  observe(registry: Registry): void {
    scrapedGauge(
      registry,
      'cipherlog_backup_timestamp_seconds',
      'Unix time of the newest backup that was reported to this replica; 0 if there is none.',
      () => (this.#times.at(-1) ?? 0) / 1000,
    )
  }
}

/** Undefined if the file is damaged. */
export function backupTimesIn(bytes: Uint8Array): number[] | undefined {
  const text = Buffer.from(bytes).toString()
  return /^(\d{1,15}\n){1,2}$/.test(text) ? text.trim().split('\n').map(Number) : undefined
}
