/** Verification of trails and exports under Node, without a key: trails in folders, and a verifier on threads. */
export {
  createWorkerVerifier,
  trailDirectory,
  auditTrail,
  rebuildState,
  trailFiles,
  type AuditedGroup,
  type AuditedLeaf,
  type AuditOptions,
  type AuditProgress,
  type AuditRemark,
  type AuditReport,
  type AuditWatchers,
  type FindingCode,
  type RebuiltState,
  type TrailFile,
  type TrailSource,
} from '@cipherlog/audit/node'
// These decrypt disclosed records, which the package `audit` must not.
export { checkpointsIn, type EarlierCheckpoint } from '@cipherlog/verify/evidence/earlier'
export { auditExport, type ExportAuditOptions, type VerifiedExport } from './audit-export.ts'
