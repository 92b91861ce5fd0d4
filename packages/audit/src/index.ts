/** Verifies a whole trail offline, without a server or a secret. For Node and browsers. */
export { auditTrail, rebuildState, type AuditOptions, type RebuiltGroup, type RebuiltState } from './audit-trail.ts'
export type { AuditedGroup, AuditRemark, AuditReport, FindingCode } from './report.ts'
export type { AcceptedGaps, AuditGap } from './losses/gaps.ts'
export type {
  ErasureEntry,
  KeyEventEntry,
  LossEntry,
  QuarantineEntry,
  RestoreEntry,
  RevocationEntry,
  TimelineClient,
  TimelineEntry,
  TimelineFacts,
} from './timeline/entries.ts'
export type { AuditedLeaf, AuditProgress, AuditWatchers } from './watch.ts'
export { LeafReader } from './leaf-reader.ts'
export { trailFiles, type TrailFile, type TrailSource } from './trail-source.ts'
