/** Finishes the logs of a cluster offline, from survivors or backups. For the command line and the simulator. */
export { rescueLogs, type RescueOptions } from './rescue-logs.ts'
export type { PlannedLog, RescuePlan } from './plan.ts'
export type { LogName, TrailSink } from './rebuilt-log.ts'
export { heldEntries, type RescueSource } from './sources.ts'
