/**
 * The successors of an ended log: how its state stores them, and how that state becomes a successor's state.
 *
 * Records that both logs share stay in place, so the change takes the same time for any number of values. Data of other
 * groups is left out whenever the state is read.
 */
import {
  CipherlogError,
  concatBytes,
  decode,
  encode,
  equalBytes,
  invariant,
  readU64,
  toHex,
  utf8,
} from '@cipherlog/core'
import { memberAddress, storedLedger, successorStart, type CosignerSet, type SuccessorStart } from '@cipherlog/format'
import { storedGroup, storedSuccessors, type StoredSuccessor } from '@cipherlog/format/group-state'
import type { KeyRange } from '@cipherlog/registry'
import { inheritKeyUses, keyUseLogs, keyUsesMissing } from '../state/idempotency-keys.ts'
import { putMemberAddresses } from '../state/member-addresses.ts'
import type { Successor } from './log-role.ts'
import {
  groupKeys,
  groupPrefixes,
  stateKeys,
  statePrefixes,
  transactionKeys,
  transactionPrefixes,
} from '../state/state-keys.ts'
import { clear, decodeStored, pairs, readStored, type State } from '../state/state.ts'
import { routedRanges } from './served-pairs.ts'
import { mergeStates, type RightGroup } from './merge-states.ts'

/** The successors of an ended log; undefined while it serves. */
export function readSuccessors(state: Pick<State, 'get'>): readonly Successor[] | undefined {
  return readStored(state, groupKeys.successors, storedSuccessors)?.map(opened)
}

/** Writes the successors of a log that ends with the batch that is being closed. All have the same members at first. */
export function writeSuccessors(
  state: Pick<State, 'get' | 'put'>,
  starts: readonly SuccessorStart[],
  { members, cellCount }: { readonly members: CosignerSet; readonly cellCount: number },
): readonly Successor[] {
  const addresses = members.members.flatMap(
    ({ peerId }) => readStored(state, stateKeys.memberAddress(peerId), memberAddress) ?? [],
  )
  const stored = starts.map((start): StoredSuccessor => {
    return { start: encode(successorStart, start), members, addresses, cellCount }
  })
  state.put(groupKeys.successors, encode(storedSuccessors, stored))
  return stored.map(opened)
}

function opened({ start, members, addresses, cellCount }: StoredSuccessor): Successor {
  return {
    group: decode(successorStart, start).group,
    start,
    members,
    addresses: addresses.map((address) => ({ ...address, peerId: toHex(address.peerId) })),
    cellCount,
  }
}

/** A successor with its start and its number of cells. */
export interface BegunSuccessor {
  readonly start: SuccessorStart
  readonly cellCount: number
}

/**
 * @param state - the state of the ended log at its end. For the root log, any later batch record will do.
 * @param right - the right group of a merge. `state` is then the left group's.
 * @throws CipherlogError `ERR_GROUP_STATE` if the root log's replica no longer has the data, or never had it.
 */
export async function becomeSuccessor(
  state: State,
  { start: startBytes, members, addresses, cellCount }: Successor,
  right?: RightGroup,
): Promise<BegunSuccessor> {
  const start = decodeStored(successorStart, startBytes)
  const before = state.get(groupKeys.group)
  if (before === undefined && state.get(groupKeys.handedOver) === undefined) {
    throw new CipherlogError(
      'ERR_GROUP_STATE',
      'This replica lacks the data that the root log has handed over; take a snapshot of the group from its other members.',
    )
  }
  const endedAt = start.startedAt
  const keyUses = [state, ...(right === undefined ? [] : [right.state])].flatMap((each) => {
    const ended = each.get(groupKeys.group)
    // The first group succeeds the root log, whose generation is the one before.
    const generation = ended === undefined ? start.generation - 1 : startIn(ended).generation
    return [...keyUseLogs(each), { generation, endedAt }]
  })
  const joined = start.predecessors[1] === undefined ? undefined : await join(state, start, right)
  const { heardAt, rootSize } =
    before === undefined
      ? { heardAt: start.startedAt, rootSize: start.predecessors[0]!.end.treeSize }
      : decodeStored(storedGroup, before)
  // The left half of a split keeps the counts, so that all groups together have counted each command once.
  const isRightHalf = before !== undefined && right === undefined && !equalBytes(start.from, rangeOf(before).from)
  if (isRightHalf) await clear(state, statePrefixes.versionUses)
  const { seen, quarantines, memberAddresses, quotas } = statePrefixes
  for (const prefix of [seen, quarantines, memberAddresses, quotas, groupPrefixes.entries]) await clear(state, prefix)
  for (const key of [groupKeys.successors, groupKeys.lastOrder, groupKeys.handedOver]) state.delete(key)
  // The root log may have decided transactions by now. A group has locks here only if operators restore it after its loss.
  for (const prefix of Object.values(transactionPrefixes)) await clear(state, prefix)
  for (const key of [transactionKeys.reserved, transactionKeys.decisionChain]) state.delete(key)
  // The root log may be further ahead. The successor syncs the later key events like any group.
  for (const [key] of await pairs(state, statePrefixes.keyEvents)) {
    if (readU64(key, 1) > start.registryHead.number) state.delete(key)
  }
  inheritKeyUses(state, keyUses, endedAt)
  putMemberAddresses(state, addresses)
  state.put(groupKeys.group, encode(storedGroup, { start: startBytes, members, heardAt, rootSize }))
  return { start, cellCount: joined ?? cellCount }
}

/** @returns the number of cells of both groups. */
async function join(state: State, { predecessors }: SuccessorStart, right: RightGroup | undefined): Promise<number> {
  const [left, other] = [state, right?.state].map((each, i) => {
    const [ledger, group] = [each?.get(stateKeys.ledger), each?.get(groupKeys.group)]
    invariant(each !== undefined && ledger !== undefined && group !== undefined, 'A merge lacks the state of a group.')
    const { origin, treeSize } = decodeStored(storedLedger, ledger)
    const { origin: expected, end } = predecessors[i]!
    invariant(origin === expected && treeSize === end.treeSize, 'A merge got the state of another log.', { origin })
    return { state: each, range: rangeOf(group) }
  })
  return mergeStates(state, left!.range, { ...right, ...other! })
}

/** @param group - its `stored-group`. */
const startIn = (group: Uint8Array): SuccessorStart =>
  decodeStored(successorStart, decodeStored(storedGroup, group).start)

function rangeOf(group: Uint8Array): KeyRange {
  const { from, to } = startIn(group)
  return to === undefined ? { from } : { from, to }
}

/**
 * Ranges of keys under which the right group of a merge has the records of its routing keys, and its idempotency
 * keys, in order. Their number has no bound, so a merge need not copy them before the successor begins ({@link RightGroup}).
 * @param left - the state of the left group.
 */
export function valueKeys(
  right: Pick<State, 'get'>,
  left: Pick<State, 'get'>,
): { readonly from: Uint8Array; readonly to: Uint8Array }[] {
  const group = right.get(groupKeys.group)
  invariant(group !== undefined, 'The state does not belong to a group.')
  return [
    ...keyUsesMissing(left, right).map((generation) => ({
      from: stateKeys.keyUsesOf(generation),
      to: stateKeys.keyUsesOf(generation + 1),
    })),
    ...[...routedRanges(rangeOf(group))].map(([letter, { from, to }]) => ({
      from: concatBytes(utf8(letter), from),
      to: to === undefined ? utf8(String.fromCharCode(letter.charCodeAt(0) + 1)) : concatBytes(utf8(letter), to),
    })),
  ]
}
