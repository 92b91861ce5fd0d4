/** Verifies a file with an export against a trail in a folder or at a URL, with working tables on disk. */
import type { AuditOptions, AuditReport } from '@cipherlog/audit'
import { auditAppends, auditOptions } from '@cipherlog/audit/store'
import { verifyExport, type ExportDemands, type ProvenExport } from '@cipherlog/client/verify/export'
import { openStream } from '@cipherlog/common/files'
import { screenUnknownOptions, type OptionsOf } from '@cipherlog/core'
import type { StateMachine } from '@cipherlog/machine'
import { auditTrails, openTrails, type TrailPlaces } from '@cipherlog/recovery/replay/trails'

export interface ExportAuditOptions extends ExportDemands {
  /**
   * Checkpoints that the auditor has verified before, as for `auditTrail`. The trail must extend each. Without one, a quorum of
   * present or former replicas can offer another history, in which records are missing.
   */
  readonly earlier?: AuditOptions['earlier']
  /** Refuses a server without a certificate from a known CA. The trail must then be a URL that begins with `https://`. */
  readonly verifyCertificate?: boolean | undefined
  /** An application's own state machines, as for `auditTrail`. Without them, their verdicts are not recomputed. */
  readonly machines?: readonly StateMachine[] | undefined
  /** The steps are `files` and `replay`, which count the leaves of each log, and then `records`. */
  readonly onProgress?: (progress: { readonly step: string; readonly done: number; readonly total: number }) => void
}

/** What a valid export proves: these are all appends of the partition, or of the namespace, in this range. */
export interface VerifiedExport extends ProvenExport {
  /** The audit of the trail's heads. It is not `complete` if the cluster has sums, proofs or machines of its own. */
  readonly trail: AuditReport
}

/**
 * Verifies that a file from `exportWithProof` lacks no record, and has none that is added, repeated or changed. It needs no
 * key, reads no ciphertext from the trail, and keeps its working files below `TMPDIR`.
 * @param trail - a folder with a trail or a backup, the URL of a mirror, or the address of a node.
 * @throws VerificationError `ERR_EXPORT_FORMAT`, `ERR_EXPORT_SCOPE`, `ERR_EXPORT_RANGE`, `ERR_EXPORT_RECORD`,
 *   `ERR_EXPORT_INCOMPLETE`, `ERR_VERIFY_WRITER`; PolicyError `ERR_POLICY_BINDING`, `ERR_EXPORT_UNREADABLE`.
 * @throws CipherlogError `ERR_AUDIT_INVALID`, `ERR_AUDIT_MISSING`, `ERR_FILE`, `ERR_UNAVAILABLE`.
 */
export async function auditExport(file: string, trail: string, options: ExportAuditOptions): Promise<VerifiedExport> {
  screenUnknownOptions('auditExport', options, {
    trustPolicy: auditOptions.trustPolicy,
    earlier: auditOptions.earlier,
    partitionId: true,
    namespace: true,
    since: true,
    until: true,
    trustWriter: true,
    acceptUnreadable: true,
    writerKeys: true,
    policyChain: true,
    verifyCertificate: true,
    machines: true,
    onProgress: true,
  } satisfies OptionsOf<typeof options>)
  const { verifyCertificate = false } = options
  if (typeof verifyCertificate !== 'boolean') throw new TypeError('verifyCertificate must be true or false')
  return auditExportAt(file, { trail, verifyCertificate }, options)
}

/** As {@link auditExport}, with the further folders that the command can name. */
export async function auditExportAt(
  file: string,
  places: TrailPlaces,
  options: ExportAuditOptions,
): Promise<VerifiedExport> {
  const { trustPolicy, machines = [], earlier = [], onProgress = () => {} } = options
  const { withScratchTables } = await import('@cipherlog/storage')
  return withScratchTables(async (tables) =>
    verifyExport(
      () => openStream(file),
      options,
      (scope, checkpoints) =>
        auditAppends(scope, tables, async (store, { observer, headsOnly }) => {
          const checks = {
            trustPolicy,
            machines,
            earlier: [...earlier, ...checkpoints],
            onProgress,
            observer,
            headsOnly,
          }
          return auditTrails(store, await openTrails(places, trustPolicy), checks)
        }),
      onProgress,
    ),
  )
}
