/**
 * Builds the state of a merged group: adds the data of the right group to a copy of the left group's state.
 *
 * Both may have data outside their ranges, which their replicas delete at different times. So values, names of cells,
 * polls and cells are taken by range alone. Records of common predecessors are equal in both.
 */
import { emptyBytes, encode, readU64, utf8 } from '@cipherlog/core'
import { storedCell, storedEnvelope, storedErasure, type StoredCell, type StoredErasure } from '@cipherlog/format'
import { routingKeyOf, rangeContains, type KeyRange } from '@cipherlog/registry'
import { dropStrayRewraps } from '../state/envelopes.ts'
import { mergeSubjectErasures } from '../state/erasures.ts'
import { isAfter } from '../state/positions.ts'
import { keyUsesMissing } from '../state/idempotency-keys.ts'
import { pairsInRange, routedRanges } from './served-pairs.ts'
import { groupPrefixes, stateKeys, statePrefixes } from '../state/state-keys.ts'
import { decodeStored, pairs, type State, type ReadableState } from '../state/state.ts'
import { mergeVersionUses } from '../state/version-uses.ts'

/** The right group of a merge. */
export interface RightGroup {
  /** The state with which it ended. */
  readonly state: ReadableState
  /** The left one's state has its {@link valueKeys} already. There may be any number of them. */
  readonly isJoined?: boolean
}

/** A log that has ended. */
interface JoinedLog {
  readonly state: ReadableState
  readonly range: KeyRange
}

const subjects = utf8('y')

/**
 * @param state - the left group's state at its end. It becomes the merged state.
 * @returns the number of cells.
 */
export async function mergeStates(
  state: State,
  leftRange: KeyRange,
  right: JoinedLog & Pick<RightGroup, 'isJoined'>,
): Promise<number> {
  const left = { state, range: leftRange }
  if (right.isJoined !== true) {
    for (const generation of keyUsesMissing(state, right.state)) {
      for await (const [key, value] of right.state.iterate(stateKeys.keyUsesOf(generation))) state.put(key, value)
    }
  }
  const cells = [...(await cellsOf(left)), ...(await cellsOf(right))]
  await renumberCells(state, cells)

  for (const [letter, range] of right.isJoined === true ? [] : routedRanges(right.range)) {
    for await (const [key] of pairsInRange(state, utf8(letter), emptyBytes, range)) state.delete(key)
    for await (const [key, value] of pairsInRange(right.state, utf8(letter), emptyBytes, range)) state.put(key, value)
  }
  const { envelopes, clientSessions, sessions } = statePrefixes
  const ofEndedLogs = [clientSessions, sessions, groupPrefixes.clientSessions, groupPrefixes.sessions]
  for (const prefix of [envelopes, subjects, statePrefixes.aborted, statePrefixes.valueMarks, ...ofEndedLogs]) {
    for await (const [key, value] of right.state.iterate(prefix)) {
      const own = state.get(key)
      if (own === undefined || (prefix === envelopes && prevails(value, own))) state.put(key, value)
    }
  }
  const [own, others] = [state, right.state].map((each) => each.get(stateKeys.newestErasure))
  if (others !== undefined && (own === undefined || isAfter(erasureIn(others), erasureIn(own)))) {
    state.put(stateKeys.newestErasure, others)
  }
  await mergeSubjectErasures(state, right.state)
  await mergeVersionUses(state, right.state)
  await dropStrayRewraps(state)
  return cells.length
}

/**
 * Whether the right group's record of an envelope replaces the left one's. An erased envelope stays erased. Otherwise the first wraps
 * stay, because replicas cannot check wraps: a writer could later send useless ones to the other group, and so destroy its values.
 */
function prevails(ofRight: Uint8Array, ofLeft: Uint8Array): boolean {
  const [right, left] = [decodeStored(storedEnvelope, ofRight), decodeStored(storedEnvelope, ofLeft)]
  if (right.erased !== undefined) return true
  // An envelope without a time is from before rules 8.
  return (left.erased ?? left.rewrapped) === undefined && (right.logTime ?? 0) < (left.logTime ?? 0)
}

const erasureIn = (bytes: Uint8Array): StoredErasure => decodeStored(storedErasure, bytes)

/**
 * Replaces all cells by these, numbered from 0 without tombstones. Otherwise the number of tombstones would double with
 * each split and merge.
 */
async function renumberCells(state: State, cells: readonly StoredCell[]): Promise<void> {
  const before = await pairs(state, statePrefixes.cells)
  for (const [number, cell] of cells.entries())
    state.put(stateKeys.cell(number), encode(storedCell, { ...cell, number }))
  for (const [key] of before) if (readU64(key, statePrefixes.cells.length) >= cells.length) state.delete(key)
}

async function cellsOf({ state, range }: JoinedLog): Promise<StoredCell[]> {
  const cells = (await pairs(state, statePrefixes.cells)).map(([, value]) => decodeStored(storedCell, value))
  return cells.filter(({ namespace, key }) => rangeContains(range, routingKeyOf(namespace, key)))
}
