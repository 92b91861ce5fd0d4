/** Finishes the logs of a cluster offline, from survivors or backups. For the command line and the simulator. */
export { findShortfall } from './backup-ends.ts'
export { NoValidBase, signersOfBase, type StoredBase } from './bases/base-choice.ts'
export { chainAsLogged } from './logged-chain.ts'
export { replayLogs, rescueLogs, type RescueOptions } from './rescue-logs.ts'
export type { PlannedLog, RescuePlan } from './plan.ts'
export type { LogName, TrailEnd, TrailSink } from './rebuilt-log.ts'
export { heldEntries, type RescueSource } from './sources.ts'
export type { LostValue } from './lost-values.ts'
