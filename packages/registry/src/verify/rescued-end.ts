/**
 * The ends of logs that a rescue has finished (docs/reference/protocol.md "Rescue").
 *
 * Invariant: a checkpoint without cosignatures is accepted only if it is, byte for byte, the note of an end in a group start
 * that operators have signed, or if it has the recorded end of a lost group (group-directory.ts). It never counts as the checkpoint of a running log, or as evidence of a fork.
 */
import { equalBytes, PolicyError, toBase64 } from '@cipherlog/core'
import type { GroupStart, Seen } from '@cipherlog/format'
import type { RescuedLog } from '@cipherlog/format/rescue'
import { formatCheckpoint } from '@cipherlog/merkle/verify'
import type { VerifiedCheckpoint } from './checkpoint-policy.ts'

/** The verified group starts of a cluster. */
export interface Restores {
  readonly groupStarts: readonly { readonly start: Pick<GroupStart, 'rescue' | 'startedAt' | 'groups'> }[]
}

/** The record of a log that a rescue has ended, with the time of that rescue. */
export function tailOf({ groupStarts }: Restores, origin: string): (RescuedLog & { readonly at: number }) | undefined {
  for (const { start } of groupStarts) {
    const log = start.rescue?.logs.find((each) => each.origin === origin)
    if (log !== undefined) return { ...log, at: start.startedAt }
  }
  return undefined
}

/** A note needs a signature line, so this one has a line of zeros that no key verifies. */
export function rescuedNote({ origin, end }: Pick<RescuedLog, 'origin' | 'end'>): string {
  const text = formatCheckpoint({ origin, size: end.treeSize, rootHash: end.rootHash })
  return `${text}\n— rescue ${toBase64(new Uint8Array(68))}\n`
}

/** @returns undefined unless the note is that of the signed end of this log. */
export function openRescuedEnd(restores: Restores, origin: string, note: string): VerifiedCheckpoint | undefined {
  const tail = tailOf(restores, origin)
  if (tail === undefined || note !== rescuedNote(tail)) return undefined
  const { treeSize: size, rootHash } = tail.end
  const cosignedAtSeconds = Math.floor(tail.at / 1000)
  return { origin, size, rootHash, cosignedAtSeconds, cosignatures: [], witnesses: 0, unknownLines: [], rescued: true }
}

/**
 * Whether a tree that a quorum once signed may be lost. The rescued log can have other leaves at that size, and that is no fork.
 */
export function isLostTree(tail: RescuedLog | undefined, { treeSize, rootHash }: Seen): boolean {
  if (tail === undefined || treeSize <= tail.cosigned) return false
  return ![...tail.checkpoints, tail.end].some(
    (kept) => kept.treeSize === treeSize && equalBytes(kept.rootHash, rootHash),
  )
}

/** Whether a command that somebody saw at this leaf is lost, because the rescue has put a leaf without commands there. */
export function isLostLeaf(tail: RescuedLog | undefined, leaf: number): boolean {
  return tail !== undefined && leaf >= tail.held && (leaf < tail.partsFrom || leaf >= tail.end.treeSize - 1)
}

/** @throws PolicyError `ERR_POLICY_RESTORED` for a lost checkpoint that has the size of a rescued end, and would look like a fork. */
export function checkNotReplaced(restores: Restores, { origin, size, rootHash }: VerifiedCheckpoint): void {
  const tail = tailOf(restores, origin)
  if (tail?.end.treeSize !== size || !isLostTree(tail, { treeSize: size, rootHash })) return
  throw new PolicyError(
    'ERR_POLICY_RESTORED',
    `A rescue has kept ${tail.held} leaves of ${origin}, and this checkpoint covers others; ask a replica of the restored cluster.`,
    { details: { origin, restoredSize: tail.held } },
  )
}
