/** Reads every leaf of some logs, with the bodies of some namespaces, and delivers only entries that are proven. */
import { isSelected, type CommandBundle, type CommandHead } from '@cipherlog/format'
import { contextsFor, entriesOf, type LeafOfLog, type LogContext, type WatchEntry } from '../log-entry.ts'
import type { Reading } from '../reading.ts'
import { AcceptedLosses, lost, missingValues } from './accepted-losses.ts'
import { GoneBodies } from './gone-bodies.ts'
import { provenLeaves, type ProvenLeaf } from './proven-leaves.ts'

export interface ProvenReading extends Reading<WatchEntry> {
  /** Whether a bundle can have entries. */
  readonly wants: (bundle: CommandBundle) => boolean
}

/** @param namespaces - undefined: all. */
export function provenReading(whole: LogContext, namespaces: readonly string[] | undefined): ProvenReading {
  const { selection, losses = new AcceptedLosses() } = whole
  const isRead = (namespace: string): boolean => namespaces?.includes(namespace) ?? true
  const isWanted = (head: CommandHead): boolean =>
    selection === undefined
      ? isRead(head.namespace) || (head.op === 'erase' && head.key === undefined)
      : isRead(head.namespace) && isSelected(head, selection)
  const wants = ({ heads }: CommandBundle): boolean => heads.some(isWanted)
  const contexts = async (): Promise<LogContext[]> => {
    const all = await Promise.all(
      (namespaces ?? [undefined]).map((each) => contextsFor({ ...whole, namespaces }, each)),
    )
    return [...new Map(all.flat().map((context) => [context.view.lineage.origin, context])).values()]
  }
  let gone: GoneBodies | undefined
  return {
    namespace: undefined,
    filters: { namespace: undefined, bodies: namespaces && { namespaces, selection } },
    contexts,
    wants,
    proven: (source) => provenLeaves(source, { wants }),
    async stepsOf(context, read: ProvenLeaf & LeafOfLog, isLastResort, signal) {
      // A loss outside the range must not stop a reader that begins or ends within its leaf.
      const entries = (await entriesOf(context, read, undefined, true)).filter(read.isInRange ?? (() => true))
      for (const [i, entry] of entries.entries()) {
        const { problem, position, leaf, command, logTime } = entry
        if (problem !== 'ERR_ERASED' && problem !== 'ERR_POLICY_READ') continue
        gone ??= new GoneBodies(whole, contexts, isRead)
        const claim = {
          position,
          generation: read.generation,
          leaf,
          command,
          logTime,
          head: read.bundle!.heads[command]!,
        }
        entries[i] = { ...entry, problem: await gone.problemOf(claim, signal) }
        // Each unexplained body costs a search and a pause, so the first one that ends the attempt is enough.
        if (entries[i].problem === lost && !losses.has(position)) break
      }
      const missing = entries.filter(({ problem }) => problem === lost).map(({ position }) => position)
      const refused = missing.filter((position) => !losses.has(position))
      if (refused.length > 0) throw missingValues(refused)
      // Another replica may have a copy of an accepted loss.
      if (missing.length > 0 && !isLastResort) throw missingValues(missing)
      for (const position of missing) losses.report(position)
      return entries
    },
  }
}
