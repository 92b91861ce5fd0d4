/** Verification of trails and exports under Node, without a key: trails in folders, and a verifier on threads. */
export * from '@cipherlog/audit/node'
// It decrypts disclosed records, which the package `audit` must not.
export { auditExport, type ExportAuditOptions, type VerifiedExport } from './audit-export.ts'
