/** The part of an export's verification that reads the trail: step 2 of docs/reference/protocol.md "Exports with proofs". */
import { CipherlogError } from '@cipherlog/core'
import { notValid, type AuditReport } from '../report.ts'
import type { TimelineEntry } from '../timeline/entries.ts'
import type { ExportRange } from './excuses.ts'
import { OwedWrites } from './owed-writes.ts'
import { ReplayStore } from './replay-store.ts'
import { TableMap, type Tables } from './tables.ts'

export interface AuditedWrites {
  readonly owed: OwedWrites
  readonly trail: AuditReport
  /** The entries of the timeline about the export and these writers, whose ids are in hex. */
  readonly timelineFor: (writers: ReadonlySet<string>) => TimelineEntry[]
  readonly verdicts: 'recomputed' | 'signed'
  readonly createMap: <T>() => TableMap<T>
  readonly settle: () => Promise<void>
}

/**
 * Finds the writes that an export covers, from heads alone.
 * @param audit - audits the trails of the cluster with these options.
 * @throws CipherlogError `ERR_AUDIT_INVALID`
 */
export async function auditAppends(
  range: ExportRange,
  tables: Tables,
  audit: (store: ReplayStore, options: { observer: OwedWrites; headsOnly: true }) => Promise<AuditReport>,
): Promise<AuditedWrites> {
  const owed = new OwedWrites(range, tables)
  const trail = await audit(new ReplayStore(tables), { observer: owed, headsOnly: true })
  if (!trail.valid) throw range.asOf !== undefined && isOnlyShorter(trail) ? lacksExported(trail) : notValid(trail)
  const verdicts = owed.areRecomputed(trail) ? 'recomputed' : 'signed'
  const timelineFor = (writers: ReadonlySet<string>) => trail.timeline.filter((entry) => isAbout(entry, range, writers))
  return {
    owed,
    trail,
    timelineFor,
    verdicts,
    createMap: () => new TableMap(tables.create()),
    settle: () => tables.settle(),
  }
}

function isAbout(entry: TimelineEntry, range: ExportRange, writers: ReadonlySet<string>): boolean {
  const { partitionId, subjects } = range
  const namespaces = subjects === undefined ? [range.namespace] : range.namespaces
  const isOfNamespace = entry.namespaces.some((name) => namespaces?.includes(name) ?? true)
  if (entry.kind === 'restore' || entry.kind === 'quarantine') return true
  if (entry.kind !== 'erasure') return entry.client === undefined ? isOfNamespace : writers.has(entry.client.id)
  const { erases, count, partitionIds, namespaces: erasedIn } = entry
  // An entry lists only the first of many partitions.
  const mayBeOwn = partitionId === undefined || partitionIds.includes(partitionId) || count > partitionIds.length
  return (isOfNamespace || erasedIn.length === 0) && (erases !== 'partition' || mayBeOwn)
}

const isOnlyShorter = ({ problems }: AuditReport): boolean =>
  problems.length > 0 && problems.every(({ code }) => code === 'ERR_AUDIT_ROLLED_BACK')

/** The checkpoints of a self-contained export count as earlier ones, although its reader has never verified a checkpoint. */
function lacksExported(trail: AuditReport): CipherlogError {
  const cause = notValid(trail)
  const message = `The trail lacks a part of the log that the export, or your earlier evidence, proves (ERR_AUDIT_ROLLED_BACK). Either the trail is older than the export, or a restore from a backup has given up that part, with any events in it. Keep the file, because its events can still be checked offline. Ask for the newest trail, or after a restore for a new export.`
  return new CipherlogError('ERR_AUDIT_INVALID', message, { cause, details: cause.details })
}
