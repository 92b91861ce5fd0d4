/** Reads every leaf of some logs, with the bodies of some namespaces, and delivers only entries that are proven. */
import { CipherlogError } from '@cipherlog/core'
import { isSelected, readPolicies, type CommandBundle, type CommandHead } from '@cipherlog/format'
import {
  contextsFor,
  entriesOf,
  erased,
  notGranted,
  type LeafOfLog,
  type LogContext,
  type WatchEntry,
} from '../log-entry.ts'
import type { Reading } from '../reading.ts'
import { AcceptedLosses, lost, missingValues } from './accepted-losses.ts'
import { GoneBodies, type Claim } from './gone-bodies.ts'
import type { ProvenLeaf } from './proven-leaves.ts'
import { sharedLeaves } from './shared-leaves.ts'

export interface ProvenReading extends Reading<WatchEntry> {
  /** Whether a bundle can have entries. */
  readonly wants: (bundle: CommandBundle) => boolean
}

/**
 * @param namespaces - undefined: all.
 * @param isKnownErased - may explain a missing body without a search of the later heads.
 */
export function provenReading(
  whole: LogContext,
  namespaces: readonly string[] | undefined,
  isKnownErased?: (claim: Claim) => Promise<boolean>,
): ProvenReading {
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
  const bodies = namespaces && { namespaces, selection }
  let gone: GoneBodies | undefined
  /** The positions of withheld values that were requested a second time. */
  const askedAgain = new Set<string>()
  const isPublic = (namespace: string): boolean =>
    whole.view.current.registry.namespace(namespace)?.readPolicy === readPolicies.public
  return {
    namespace: undefined,
    filters: { namespace: undefined, bodies },
    contexts,
    wants,
    proven: (source) => sharedLeaves(source, { wants, bodies }),
    async stepsOf(context, read: ProvenLeaf & LeafOfLog, isLastResort, signal) {
      // A loss outside the range must not stop a reader that begins or ends within its leaf.
      const all = await entriesOf(context, { ...read, isProven: true }, undefined, true)
      const entries = all.filter(read.isInRange ?? (() => true))
      for (const [i, entry] of entries.entries()) {
        const { problem, namespace, position, leaf, command, logTime } = entry
        if (problem !== erased && problem !== notGranted) continue
        gone ??= new GoneBodies(whole, contexts, isRead)
        const claim = {
          position,
          generation: read.generation,
          leaf,
          command,
          logTime,
          head: read.bundle!.heads[command]!,
        }
        if (problem === erased && (await isKnownErased?.(claim)) === true) continue
        entries[i] = { ...entry, problem: await gone.problemOf(claim, signal) }
        if (entries[i].problem === lost && !isPublic(namespace) && !askedAgain.has(position)) {
          // The replica may have sent this leaf before the client got its grant, and there may be no other replica.
          askedAgain.add(position)
          throw new CipherlogError('ERR_UNAVAILABLE', `The value at ${position} was withheld; try again.`)
        }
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
