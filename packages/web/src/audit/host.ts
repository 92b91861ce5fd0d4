/** What the parts of the Audit tab get from it. */
import type { PageContext } from '../shell/context.ts'
import type { Companions } from './drop/look.ts'
import type { AuditRequest } from './thread-api.ts'
import type { ThreadClient } from './thread-client.ts'

export interface AuditHost {
  readonly page: PageContext
  readonly thread: ThreadClient
  readonly draw: () => void
  /** Moves the keyboard's focus to the first element that matches. */
  readonly focus: (selector: string) => void
  /** Shows the error of a task that nobody awaits. */
  readonly run: (task: Promise<unknown>) => void
}

/**
 * The user's trust as the worker takes it. Files that came with the trail or the export add checkpoints to extend, which can
 * only make a check stricter.
 */
export function trustedPart(
  { trust, checkpoint, trailUrl }: PageContext,
  { receipts, disclosures, reports }: Companions,
  url: string | undefined,
): Pick<AuditRequest, 'policy' | 'earlier' | 'proofs' | 'url'> {
  // A trail that was copied earlier may end before what the page sees now.
  const seen = url !== undefined && url === trailUrl ? checkpoint : undefined
  const policy = trust.cluster?.bytes
  return {
    earlier: [
      ...trust.checkpoints,
      ...reports.flatMap((report) => report.seen),
      ...(seen === undefined ? [] : [{ origin: seen.origin, treeSize: seen.size, rootHash: seen.rootHash }]),
    ],
    proofs: [...receipts, ...disclosures],
    ...(url && { url }),
    ...(policy && { policy }),
  }
}
