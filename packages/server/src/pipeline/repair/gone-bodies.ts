/** Decides which bodies of a fetched or scrubbed leaf must be zeros, from all ledgers on this node. */
import type { Ledger } from '@cipherlog/machine'
import { zeroedInLeaf, type ErasedCommands } from '@cipherlog/storage'
import { damagedIn, droppedIn, erasedIn, isShared } from '../read/trail-leaves.ts'

export interface GoneBodiesOptions {
  /** The ledger of the trail's own log; undefined if that has no replica here. */
  readonly own?: (() => Ledger) | undefined
  readonly ledgersOfNode: (() => readonly Ledger[]) | undefined
  /** Also zeros in a shared trail count as damage, where this node can tell. A backfill takes them, so that it cannot stall. */
  readonly isStrict?: boolean
}

/** An erased body is zeros whether the copy has overwritten it or not. Zeros in the copy stay if retention or another log may have written them. */
export function goneBodies({ own, ledgersOfNode, isStrict = false }: GoneBodiesOptions): ErasedCommands {
  return (leaf, bundle, body, writtenAt) => {
    const ledger = own?.() ?? ledgersOfNode?.().findLast(({ generation }) => generation > bundle.generation)
    if (ledger === undefined) return zeroedInLeaf(bundle, body)
    const logs = { ledger, ledgersOfNode }
    const isYoung = (command: number): boolean =>
      writtenAt !== undefined &&
      !isShared(ledger, bundle) &&
      ledger.logTime - writtenAt <
        (ledger.registry.namespace(bundle.heads[command]!.namespace)?.retention?.keepMs ?? Infinity)
    const dropped = droppedIn(ledger, leaf, bundle, body).filter((command) => !isYoung(command))
    const damaged = isStrict ? damagedIn(logs, leaf, bundle, dropped) : []
    return [...new Set([...erasedIn(logs, leaf, bundle), ...dropped.filter((command) => !damaged.includes(command))])]
  }
}
