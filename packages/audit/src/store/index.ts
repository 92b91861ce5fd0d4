/** Audits whose caller provides the tables, such as on disk. For the command line. */
export { auditInto, auditOptions, rebuildInto } from '../audit-trail.ts'
export { ReplayStore, type KeptLog } from './replay-store.ts'
export { memoryTables, TableMap, type Tables } from './tables.ts'
export { notValid } from '../report.ts'
export { auditAppends } from './audit-appends.ts'
export type { ReplayedBatch } from '../replay-leaf.ts'
