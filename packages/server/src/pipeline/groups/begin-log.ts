/** Writes the first data of a log that begins with the state of another. */
import {
  Ledger,
  type ClosedBatch,
  type Leaf,
  type LedgerOptions,
  type RightGroup,
  type Successor,
} from '@cipherlog/machine'
import type { StateStore, TrailStore, Wal, WalGroupContents } from '@cipherlog/storage'
import { skipRecovery, firstTerm } from './left-log.ts'

/** The new log's part of the disk. */
export interface BegunStores {
  /** A copy of the ended log's state. */
  readonly state: StateStore
  /** Empty. */
  readonly trail: TrailStore
  readonly wal: Pick<Wal, 'append' | 'finishRecovery'>
  readonly contents: WalGroupContents
  /** Peer id of this replica, 16 bytes. */
  readonly self: Uint8Array
}

/**
 * Begins a successor, which has no folder on this node yet. Everything is durable when it resolves, and after a crash
 * it can be repeated in new stores.
 * @param right - the right group of a merge. The state in the stores is then a copy of the left group's.
 */
export async function beginGroup(
  { state, trail, wal, contents, self }: BegunStores,
  successor: Successor,
  options: LedgerOptions,
  right?: RightGroup,
): Promise<void> {
  const started = await Ledger.startSuccessor(state, successor, options, right)
  await writeFirstLeaves(trail, started)
  await state.persist(state.checkpoint())
  if (contents.recovery !== undefined) await beginWalInRecovery({ wal, self }, started.ledger, contents)
  else if (contents.baseIndex === 0) await beginWal(wal, started.ledger)
}

/** The log of a group begins after an entry that no empty replica has, so that such a replica is sent a snapshot. */
export async function beginWal(wal: Pick<Wal, 'append'>, ledger: Ledger): Promise<void> {
  const { group, appliedIndex: index, logTime: time } = ledger
  const hardState = { term: firstTerm, votedFor: undefined, commit: index }
  await wal.append({
    group,
    snapshot: { index, term: firstTerm, time },
    hardState,
    entries: [],
    fencingTerm: firstTerm,
  })
}

/**
 * As {@link beginWal}, after the disk has lost records. None of them belonged to this group, because a node takes part
 * in a group only once the group has a folder. So no peer has to be asked. The peers may be recovering too, and the
 * group would wait forever.
 */
async function beginWalInRecovery(
  { wal, self }: Pick<BegunStores, 'wal' | 'self'>,
  { group, appliedIndex: index, logTime: time }: Ledger,
  contents: WalGroupContents,
): Promise<void> {
  const fencingTerm = Math.max(firstTerm, contents.recovery!.termAtLeast)
  await wal.append({ group, snapshot: { index, term: firstTerm, time }, entries: [], fencingTerm })
  await skipRecovery(wal, { group, self }, { ...contents, baseIndex: index, baseTerm: firstTerm, refs: [] })
}

/** Whether this replica has never taken part in a group. Otherwise it may have voted, and signed its tree. */
export function isUnused({ baseIndex, refs, hardState }: WalGroupContents): boolean {
  return baseIndex <= 1 && refs.length === 0 && (hardState?.term ?? 0) <= firstTerm
}

/** Writes leaf 0 and the batch record after it. */
export async function writeFirstLeaves(
  trail: TrailStore,
  { leaf, closed }: { readonly leaf: Leaf; readonly closed: ClosedBatch },
): Promise<void> {
  for (const { leafIndex: index, record: entry, signed, trailBody: body, tiles } of [leaf, closed.leaf]) {
    trail.append({ index, entry, signed, body, tiles })
  }
  await trail.flush({ sync: true })
}
