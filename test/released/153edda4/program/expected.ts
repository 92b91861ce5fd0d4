/** What `make.ts` has noted about the data. */

/** Stands for the folder of the data in the nodes' settings, which name their seed by its whole path. */
export const dataFolder = '/DATA'

export interface Expected {
  /** The time at which the cluster was stopped. */
  endedAt: number
  /** The number of bases in each backup. */
  bases: number
}
