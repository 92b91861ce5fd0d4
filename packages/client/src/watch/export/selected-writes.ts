/**
 * Finds the few writes of a name or a subject. It proves all heads of their logs, and then fetches only the bodies of those writes.
 * An index would be quicker, but one replica could leave a write out of it.
 */
import { decode } from '@cipherlog/core'
import { leafRecord, verdicts, type CommandHead } from '@cipherlog/format'
import { entriesOf, type LogContext, type StoredEntry, type WatchEntry } from '../log-entry.ts'
import { openedEntries } from '../proven/past-values.ts'
import { provenLeaves, withBodies, type ProvenLeaf } from '../proven/proven-leaves.ts'
import type { Reading } from '../reading.ts'

export interface WriteSelection {
  /** Undefined: all. */
  readonly namespaces: readonly string[] | undefined
  /** Gets each head in the order of its log, before it is proven, and again afterwards. */
  readonly isWanted: (head: CommandHead) => boolean
  /** Gets the number of leaves that were searched since the last call. */
  readonly onSearched?: (leaves: number) => void
}

/** A reading of the selected applied writes, which are opened. */
export function selectedWrites(whole: LogContext, selection: WriteSelection): Reading<StoredEntry> {
  const heads = selectedHeads(whole, selection)
  const wantedIn = ({ bundle, record }: ProvenLeaf): number[] => {
    const decided = bundle && decode(leafRecord, record).verdicts
    return [...(bundle?.heads.keys() ?? [])].filter(
      (command) => decided?.[command] === verdicts.applied && selection.isWanted(bundle!.heads[command]!),
    )
  }
  return {
    ...heads,
    stepsOf: openedEntries(whole, selection.namespaces, isAppliedAnd(selection)).stepsOf,
    async *proven(source) {
      for await (const leaf of heads.proven!(source)) {
        const commands = wantedIn(leaf)
        yield commands.length === 0 ? leaf : await withBodies(source, leaf, commands, source.signal)
      }
    },
  }
}

/** As {@link selectedWrites}, without any body. */
export function selectedHeads(whole: LogContext, selection: WriteSelection): Reading<StoredEntry> {
  const { namespaces, isWanted, onSearched } = selection
  return {
    namespace: undefined,
    filters: { namespace: undefined, bodies: { commands: [] } },
    contexts: openedEntries(whole, namespaces, () => true).contexts,
    async *proven(source) {
      let next = source.fromLeaf
      // Each head is passed, because the envelopes among them decide about later ones.
      for await (const leaf of provenLeaves(source, { wants: ({ heads }) => heads.filter(isWanted).length > 0 })) {
        const after = leaf.leaf + Number(leaf.record.length > 0)
        onSearched?.(after - next)
        next = after
        yield leaf
      }
    },
    async stepsOf(context, leaf) {
      const entries = await entriesOf(context, { ...leaf, isProven: true }, undefined, true)
      return entries.filter(isAppliedAnd(selection)) as StoredEntry[]
    },
  }
}

const isAppliedAnd =
  ({ isWanted }: WriteSelection) =>
  (entry: WatchEntry): boolean =>
    entry.verdict === verdicts.applied && isWanted((entry as StoredEntry).stored.head)
