/**
 * Decides which settings of a changed configuration a running node can apply. It names the others, so that an operator
 * knows which changes need a restart.
 */
import { configKeys, type NodeConfig } from './config.ts'
import { valueAt } from './toml-lines.ts'

/** These settings are not agreed with other replicas, and no file depends on them. */
export const liveSettings: ReadonlySet<string> = new Set([
  'log.level',
  'peers',
  'advertise.api',
  'advertise.peers',
  'tls.cert_file',
  'tls.key_file',
  'allowed_origins',
  'witnesses',
  'witnesses_required',
  'storage.log_entries_max',
  'storage.log_bytes_max',
])

export interface SettingsChange {
  /** Names as in the file, such as `log.level`. */
  readonly applied: readonly string[]
  readonly needRestart: readonly string[]
}

/** Settings that should be the same on all replicas, so that others can compare them. */
export function commonSettings({ tuning }: NodeConfig): Readonly<Record<string, number>> {
  const { tickMs, heartbeatTicks, electionTicks, leaseMs } = tuning
  return {
    'tuning.tick_ms': tickMs,
    'tuning.heartbeat_ticks': heartbeatTicks,
    'tuning.election_ticks': electionTicks,
    'tuning.lease_ms': leaseMs,
  }
}

/** Lists the settings that differ. */
export function changedSettings(before: NodeConfig, after: NodeConfig): SettingsChange {
  const changed = configKeys
    .map(({ path }) => path)
    .filter((path) => textOf(before, path) !== textOf(after, path))
    // The field of NodeConfig has the deprecated name of this setting.
    .map((path) => (path === 'archive.place' ? 'archive.location' : path))
  return {
    applied: changed.filter((path) => liveSettings.has(path)),
    needRestart: changed.filter((path) => !liveSettings.has(path)),
  }
}

/** The configuration after a reload: live settings from `after`, and all others from `before`. */
export function reloaded(before: NodeConfig, after: NodeConfig): NodeConfig {
  const { logEntriesMax, logBytesMax } = after.storage
  return {
    ...before,
    log: { ...before.log, level: after.log.level },
    peers: after.peers,
    advertise: after.advertise,
    tls: after.tls,
    allowedOrigins: after.allowedOrigins,
    witnesses: after.witnesses,
    witnessesRequired: after.witnessesRequired,
    storage: { ...before.storage, logEntriesMax, logBytesMax },
  }
}

/** The value of a setting as text, so that it can be compared. */
function textOf(config: NodeConfig, path: string): string | undefined {
  const field = path.replaceAll(/_(.)/g, (_match, letter: string) => letter.toUpperCase())
  return JSON.stringify(valueAt(config, field))
}
