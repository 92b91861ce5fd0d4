/** Verifies a file with an export against a trail in a folder or at a URL, with working tables on disk. */
import { stat } from 'node:fs/promises'
import { isUint8Array } from 'node:util/types'
import type { AuditOptions, AuditReport } from '@cipherlog/audit'
import { auditAppends, auditOptions } from '@cipherlog/audit/store'
import { openStream } from '@cipherlog/common/files'
import { CipherlogError, refuseUnknownOptions, type OptionsOf } from '@cipherlog/core'
import type { StateMachine } from '@cipherlog/machine'
import { matchExportedEvents, type MatchOptions } from '@cipherlog/verify/export/match-events'
import { verifyExport, type ExportDemands, type ProvenExport } from '@cipherlog/verify/export/verify-export'
import { auditTrails, openTrails, type TrailPlaces } from './trails.ts'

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
  /**
   * The steps are `files` and `replay`, which count the leaves of each log, and then `records`. A self-contained export begins with
   * `file`, which counts its bytes.
   */
  readonly onProgress?: (progress: { readonly step: string; readonly done: number; readonly total: number }) => void
}

/** What a valid export proves: these are all writes of the partition, the namespace, the name or the subject in this range. */
export interface VerifiedExport extends ProvenExport {
  /** The audit of the trail's heads. It is not `complete` if the cluster has sums, proofs or machines of its own. */
  readonly trail: AuditReport
}

/**
 * Verifies that a file from `exportWithProof`, `exportHistory` or `exportSubject` lacks no record, and has none that is added, repeated or changed. It needs no
 * key, reads no ciphertext from the trail, and keeps its working files below `TMPDIR`.
 * @param file - a self-contained export is read twice, so it cannot come from a pipe.
 * @param trail - a folder with a trail or a backup, the URL of a mirror, or the address of a node.
 * @throws VerificationError `ERR_EXPORT_FORMAT`, `ERR_EXPORT_SCOPE`, `ERR_EXPORT_RANGE`, `ERR_EXPORT_RECORD`,
 *   `ERR_EXPORT_INCOMPLETE`, `ERR_VERIFY_WRITER`; PolicyError `ERR_POLICY_BINDING`, `ERR_EXPORT_UNREADABLE`,
 *   `ERR_EXPORT_UNPROVEN`, `ERR_EXPORT_NEEDS_TRAIL`, `ERR_POLICY_WRITER_KEY`, `ERR_POLICY_CHAIN`.
 * @throws CipherlogError `ERR_AUDIT_INVALID`, `ERR_AUDIT_MISSING`, `ERR_FILE`, `ERR_UNAVAILABLE`.
 */
export async function auditExport(file: string, trail: string, options: ExportAuditOptions): Promise<VerifiedExport> {
  refuseUnknownOptions('auditExport', options, {
    trustPolicy: auditOptions.trustPolicy,
    earlier: auditOptions.earlier,
    partitionId: true,
    namespace: true,
    since: true,
    until: true,
    trustWriter: true,
    acceptUnreadable: true,
    allowUnproven: true,
    knownEvent: { leaf: true, logTime: true },
    writerKeys: true,
    policyChain: true,
    verifyCertificate: true,
    machines: true,
    onProgress: true,
  } satisfies OptionsOf<typeof options>)
  const { verifyCertificate = false, writerKeys, policyChain } = options
  if (typeof verifyCertificate !== 'boolean') throw new TypeError('verifyCertificate must be true or false')
  if (writerKeys !== undefined && !(Array.isArray(writerKeys) && writerKeys.every(isUint8Array)))
    throw new TypeError('writerKeys must be an array of public keys, each a Uint8Array')
  if (policyChain !== undefined && !isUint8Array(policyChain))
    throw new TypeError("policyChain must be a Uint8Array with the content of a trail's file policy-chain")
  return auditExportAt(file, { trail, verifyCertificate }, options)
}

/**
 * As {@link auditExport}, with the further folders that the command can name.
 * @param received - checkpoints that may have come with the export. The trail must extend them, but they do not bind its history.
 */
export async function auditExportAt(
  file: string,
  places: TrailPlaces,
  options: ExportAuditOptions,
  received: NonNullable<ExportAuditOptions['earlier']> = [],
): Promise<VerifiedExport> {
  const { trustPolicy, machines = [], earlier = [], onProgress = () => {} } = options
  const { withScratchTables } = await import('@cipherlog/storage/reading')
  const size = await sizeOfFile(file)
  return withScratchTables(async (tables) =>
    verifyExport(
      () => openStream(file),
      options,
      (scope, checkpoints) => {
        // Opening a named pipe again would wait for another writer.
        if (scope.asOf !== undefined && size === undefined) throw readOnlyOnce(file)
        return auditAppends(scope, tables, async (store, ofHeads) => {
          const checks = {
            trustPolicy,
            machines,
            earlier: [...earlier, ...received, ...checkpoints],
            onProgress,
            ...ofHeads,
          }
          return auditTrails(store, await openTrails(places, trustPolicy), checks)
        })
      },
      (progress) => onProgress(progress.step === 'file' ? { ...progress, total: size ?? 0 } : progress),
    ),
  )
}

/** The offline step alone. It reads the file once, so that may be a pipe. */
export async function matchExportAt(
  file: string,
  demands: Omit<MatchOptions, 'onProgress'>,
  onProgress: NonNullable<ExportAuditOptions['onProgress']>,
): ReturnType<typeof matchExportedEvents> {
  const total = (await sizeOfFile(file)) ?? 0
  return matchExportedEvents(await openStream(file), {
    ...demands,
    onProgress: (done) => onProgress({ step: 'file', done, total }),
  })
}

/** Undefined for a pipe or a device, and for a path that will fail when it is opened. */
async function sizeOfFile(path: string): Promise<number | undefined> {
  const found = await stat(path).catch(() => undefined)
  return found?.isFile() === true ? found.size : undefined
}

function readOnlyOnce(path: string): CipherlogError {
  const message = `${path} is a pipe or a device, but a self-contained export is read twice for the check against a trail. Save it as a file, and name that.`
  return new CipherlogError('ERR_FILE', message, { details: { path } })
}
