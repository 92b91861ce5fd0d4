/** The report of an offline check of a data directory. */
import type { WalRecovery, WalIdentity } from '../wal/wal.ts'
import type { CheckedTrail } from './check-trail.ts'

export type FsckStore = 'wal' | 'state' | 'trail' | 'snapshots' | 'signed-head' | 'index' | 'marker'

export interface FsckProblem {
  readonly store: FsckStore
  /** The group whose store it is, 32 hex digits; absent: the root log. The log (`wal`) is shared by all. */
  readonly group?: string
  /** Path below the store's directory; empty for the store as a whole. A marker's path is below the data directory. */
  readonly path: string
  /** Position in the file, in bytes. */
  readonly offset: number | undefined
  /** A sentence without its full stop. */
  readonly problem: string
  /**
   * `start`: the next start repairs it. `peers`: a running replica gets the missing data from its peers. `remake`:
   * remove the store's folder, and the next start rebuilds it from the newest snapshot, the log and the peers.
   * `replace`: this replica must be replaced by a new member. `none`: nothing needs the damaged data.
   */
  readonly remedy: 'start' | 'peers' | 'remake' | 'replace' | 'none'
}

export interface FsckGroup {
  /** 32 hex digits. */
  readonly group: string
  /** First and last entry in the log. The last is below the first if the log is empty. */
  readonly firstIndex: number
  readonly lastIndex: number
  readonly term: number
  readonly holes: readonly number[]
  readonly doubt: WalRecovery | undefined
}

/** State and trail of a log. Undefined if there is none, or if it cannot be read. */
export interface FsckFolder {
  /** Number of readable pairs in the newest persisted state. */
  readonly state: { readonly pairs: number } | undefined
  readonly trail: CheckedTrail | undefined
}

/** `state` and `trail` are those of the root log. */
export interface FsckReport extends FsckFolder {
  readonly identity: WalIdentity
  /** The first 10,000. */
  readonly problems: readonly FsckProblem[]
  readonly wal: { readonly segments: number; readonly groups: readonly FsckGroup[] } | undefined
  /** The other groups that have a folder here, in order of their ids. */
  readonly groups: readonly (FsckFolder & { readonly group: string })[]
}

export interface FsckOptions {
  /** `done` of `of` units of the store are checked: segments, files or leaves. Called at least once for log, state and trail. */
  readonly onProgress?: (progress: { readonly store: FsckStore; readonly done: number; readonly of: number }) => void
  /**
   * The state store is copied to this folder and the copy removed again; default: the system's folder for temporary
   * files.
   */
  readonly scratch?: string
  /** Lists the damaged marker files, whose formats the server knows. It runs while the directory is locked. */
  readonly findDamagedMarkers?: (directory: string) => Promise<readonly string[]>
}

export const problemsMax = 10_000
