/** The items that the operator of a history has put aside for a restore, and the model's record of each. */
import type { Backup } from '../model.ts'
import type { Source } from './prediction.ts'

export interface ShelvedBackup extends Source {
  readonly path: string
  readonly lacks: Set<string>
  /** The rules version of the cluster at that time. A restore may have raised it since. */
  readonly rules: number
  readonly history: Moment['history']
}

/** A time at which the cluster had exactly this data. */
export interface Moment {
  readonly time: number
  readonly state: Backup
  readonly history: { readonly restores: number }
}

/** The cases that a history has reached. The report of a run adds these up, so that a generator that misses a case shows. */
export type Reached =
  | 'restores of the cluster'
  | 'restores of a group'
  | "restores of a group after a cluster's"
  | 'restores that lost a value'
  | 'restores that needed a second source for a value'
  | 'restores to a time'
  | 'restores from a base'
  | 'restores with a list from before an earlier restore'
  | 'restores that repeated more than a small list holds'
  | 'backups beside erasures'
  | 'backups with a hole'

export class Shelf {
  /** The backups that are left of the series, the oldest first. */
  backups: ShelvedBackup[] = []
  /** The exported lists, the oldest first. Each knows the model's first `erasureCount` erasures. */
  readonly lists: { readonly path: string; erasureCount: number; readonly restores: number }[] = []
  /** The ends of the steps since the last restore. */
  moments: Moment[] = []
  /** The accepted losses at each restore of a group. */
  readonly formerLosses = new Set<string>()
  readonly reached: Partial<Record<Reached, number>> = {}

  count(what: Reached, isReached = true): void {
    if (isReached) this.reached[what] = (this.reached[what] ?? 0) + 1
  }
}
