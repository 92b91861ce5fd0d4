/** Reads the initial state of the Raft core from the WAL. */
import { decodeMembershipChange, type NamedAddress } from '@cipherlog/format'
import { membershipKind, type ConfState, type EntryRef, type PersistedState, type SnapshotMeta } from '@cipherlog/raft'
import type { Wal, WalGroupContents } from '@cipherlog/storage'

export interface RaftState {
  readonly persisted: PersistedState
  /** Addresses that membership entries of the log name, by the entry's index. */
  readonly addresses: ReadonlyMap<number, readonly NamedAddress[]>
}

/**
 * Adds the changes of membership to the refs of their entries, since the core cannot read payloads. If a membership
 * entry up to `confIndex` is damaged, the core's log begins after `confIndex`: the entry is no longer needed, and the
 * peers may not have its payload any more.
 * @param confState - the configuration as of `confIndex`: that of the genesis (0) or of the newest snapshot.
 * @param filled - resolves once a payload that is damaged on this disk was fetched from a peer. Without it, reading
 *   such an entry throws `ERR_WAL_PAYLOAD_DAMAGED`.
 */
export async function readRaftState(options: {
  readonly group: Uint8Array
  readonly wal: Pick<Wal, 'read'>
  readonly contents: Pick<WalGroupContents, 'hardState' | 'baseIndex' | 'baseTerm' | 'baseTime' | 'refs' | 'holes'>
  readonly applied: number
  readonly confState: ConfState
  readonly confIndex: number
  readonly snapshot?: SnapshotMeta | undefined
  readonly filled?: (index: number) => Promise<void>
}): Promise<RaftState> {
  const { group, wal, contents, applied, confState, confIndex, snapshot, filled } = options
  const isHole = (index: number): boolean => contents.holes.some((hole) => hole.index === index)
  const isUnreadable = ({ kind, index }: EntryRef): boolean => kind === membershipKind && isHole(index)
  const start = contents.refs.some((ref) => ref.index <= confIndex && isUnreadable(ref)) ? confIndex : 0
  const last = contents.refs.find(({ index }) => index === start)
  const base =
    last === undefined
      ? { index: contents.baseIndex, term: contents.baseTerm, time: contents.baseTime }
      : { index: last.index, term: last.term, time: last.time }
  const addresses = new Map<number, readonly NamedAddress[]>()
  const refs: EntryRef[] = []
  for (const ref of contents.refs) {
    if (ref.index <= base.index) continue
    if (ref.kind !== membershipKind) {
      refs.push(ref)
      continue
    }
    if (isHole(ref.index)) await filled?.(ref.index)
    const [entry] = await wal.read(group, ref.index, ref.index, Number.MAX_SAFE_INTEGER)
    const { change, addresses: named } = decodeMembershipChange(entry!.payload)
    refs.push({ ...ref, change })
    addresses.set(ref.index, named)
  }
  return {
    persisted: {
      hardState: contents.hardState ?? { term: 0, votedFor: undefined, commit: 0 },
      ...(base.index === 0 ? {} : { base }),
      refs,
      applied,
      confState,
      confIndex,
      ...(snapshot === undefined ? {} : { snapshot }),
    },
    addresses,
  }
}
