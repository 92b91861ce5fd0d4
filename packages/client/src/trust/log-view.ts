/**
 * The log that a writer or reader works on: who signs its answers and checkpoints, and what this client has verified and
 * used there. The first one is the root log, {@link file://./registry-view.ts}.
 *
 * The registry is the same for all logs of a cluster, because key events are stored in the root log.
 */
import { equalBytes } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import { originOfGroup, type VerifiedCheckpoint } from '@cipherlog/registry'
import type { Connection } from '../transport/connection.ts'
import type { Position } from './recent-keys.ts'
import type { Extension } from './interim/tip.ts'
import type { TrustedState } from './trusted-state.ts'
import type { Lineage } from './lineage.ts'
import type { Logs } from './logs.ts'
import type { ProvenView } from './registry-view.ts'

/** One log of a cluster. */
export interface LogId {
  /** 16 bytes; zeros for the root log. */
  readonly group: Uint8Array
  readonly generation: number
}

export interface LogView extends LogId {
  /** All logs of the cluster. */
  readonly logs: Logs
  /** This log and its predecessors. */
  readonly lineage: Lineage
  /** Log time of the newest proven leaf, milliseconds; undefined if that is not known. */
  readonly logTime: number | undefined
  /** Replicas whose signed answers count. */
  readonly signers: CosignerSet
  /** What the client has verified and used in this log: origin, newest checkpoint, session numbers and positions. */
  readonly trusted: TrustedState
  /** The last proven registry. @throws PolicyError `ERR_KEY_UNPROVEN` before the first proof. */
  readonly current: ProvenView
  /** The last proven registry if it is fresh enough for sealing, and otherwise undefined. */
  readonly freshOrUndefined: ProvenView | undefined
  /** A registry that is recent enough for sealing. */
  fresh(): Promise<ProvenView>
  /** Fetches and proves the newest registry. */
  refresh(): Promise<ProvenView>
  /** Proves newer key events that groups have reported as synced. Called before a bundle is sealed. */
  catchUp(): Promise<void> | undefined
  /** The result of `select` in the registry. Before it counts as absent, each replica is asked for a newer registry. */
  find<T>(select: (view: ProvenView) => T | undefined): Promise<T | undefined>
  /** A registry with every event that was in effect at a leaf of this log. */
  past(leaf: number): Promise<ProvenView>
  /**
   * Where the client last saw the newest value of a key, in this log or a predecessor. Positions in different logs are
   * compared by generation.
   */
  lastSeen(namespace: string, key: Uint8Array): SeenCommand | undefined
  /**
   * Finds this log or a predecessor by its origin.
   * @returns undefined for every other log.
   */
  logAt(origin: string): LogId | undefined
  /**
   * Verifies a checkpoint of this log. It must extend all earlier ones.
   * @param connection - provides the tiles that prove that one tree extends the other.
   * @param extension - came with the checkpoint, and usually makes the tiles unnecessary.
   */
  accept(connection: Connection, note: string, extension?: Extension): Promise<VerifiedCheckpoint>
  /** As {@link LogView.accept}, but also verifies a checkpoint of a predecessor, whose leaves remain provable. */
  open(connection: Connection, note: string): Promise<VerifiedCheckpoint>
}

/** The origin of a log of this cluster. */
export function originOf({ current }: Pick<LogView, 'current'>, log: LogId): string {
  return originOfGroup(current.policy, log)
}

export function isSameLog(a: LogId, b: LogId): boolean {
  return a.generation === b.generation && equalBytes(a.group, b.group)
}

/** A command that this client has written or read. */
export interface SeenCommand extends Position, LogId {
  /** Its position, if a restore has ended its group before it. */
  readonly lostAt?: string
}
