/**
 * The groups of a restored cluster. The restored root log shows each group that served data as ended, and names its
 * successor: a group with the same range, and with the new replicas of the root log as its members.
 *
 * Such a group begins with the old group's data, and with the key events of the restored root log.
 */
import { encode, equalBytes, VerificationError } from '@cipherlog/core'
import {
  groupEntry,
  storedGroupStart,
  storedLedger,
  successorStart,
  type GroupEntry,
  type GroupStart,
  type ListedErasures,
  type SuccessorStart,
} from '@cipherlog/format'
import { storedGroup, storedLastOrder } from '@cipherlog/format/group-state'
import { openGroupStart, originOfGroup, successorId, type Registry } from '@cipherlog/registry'
import type { Directory } from './directory.ts'
import type { Successor } from './log-role.ts'
import { groupKeys, groupPrefixes, stateKeys, statePrefixes, transactionKeys } from '../state/state-keys.ts'
import { clear, decodeStored, type State } from '../state/state.ts'
import { readSuccessors, writeSuccessors } from './successors.ts'

/**
 * Each generation of the root log has this many order numbers. A restore drops orders whose groups may still be known
 * somewhere, so a later order must never reuse their numbers.
 */
const ordersOfGeneration = 2 ** 32

/** The groups that serve data, by number. */
function servingGroups(directory: Pick<Directory, 'entries'> | undefined): readonly GroupEntry[] {
  return directory?.entries.filter(({ endedAt, successors }) => (endedAt ?? successors) === undefined) ?? []
}

/**
 * Checks that a group start names exactly the groups that serve data.
 * @throws VerificationError `ERR_VERIFY_GROUP_START`.
 */
export function checkRestoredGroups(
  directory: Pick<Directory, 'entries'> | undefined,
  { groups = [] }: Pick<GroupStart, 'groups'>,
): void {
  const serving = servingGroups(directory)
  if (serving.length === groups.length && serving.every(({ group }, i) => equalBytes(group, groups[i]!.group))) return
  throw new VerificationError(
    'ERR_VERIFY_GROUP_START',
    `The group start names ${groups.length} groups, which do not match the ${serving.length} that served data; sign a group start for all groups of the backup.`,
  )
}

/**
 * Changes the directory of a root log that begins a new generation. Its first batch record has the new one.
 * @param state - the state of the old root log.
 * @param log - the registry of the new generation.
 */
export function restoreGroups(
  state: State,
  directory: Pick<Directory, 'entries' | 'nextGeneration'>,
  log: Pick<Registry, 'cluster' | 'genesis'>,
  { generation, cosigners: members, groups = [], registryHead, startedAt }: GroupStart,
): void {
  const { entries, nextGeneration } = directory
  const firstOrder = generation * ordersOfGeneration
  const put = (entry: GroupEntry): void => state.put(groupKeys.entry(entry.number), encode(groupEntry, entry))
  // Readers of the first group also read its predecessor, up to where it handed its data over.
  const before = (readSuccessors(state) ?? []).flatMap(({ start }) => decodeStored(successorStart, start).predecessors)
  const handedOver = before.find(({ origin }) => origin === originOfGroup(log, entries[0]!))?.end
  if (handedOver !== undefined) put({ ...entries[0]!, recorded: handedOver })
  const starts = servingGroups(directory).map((entry, i): SuccessorStart => {
    const { end } = groups[i]!
    const { from, to, height } = entry
    const order = firstOrder + i
    const parts = {
      group: successorId(log.cluster, order, 0),
      generation: nextGeneration + i,
      height: height + 1,
      from,
      ...(to === undefined ? {} : { to }),
    }
    put({ ...entry, recorded: end, order: undefined, successors: [parts.group], endedAt: startedAt })
    put({ ...parts, number: entries.length + i, members })
    const predecessors = [{ origin: originOfGroup(log, entry), end }]
    return { version: 2, cluster: log.cluster, ...parts, order, predecessors, registryHead, startedAt }
  })
  state.put(groupKeys.lastOrder, encode(storedLastOrder, [firstOrder + groups.length]))
  state.delete(groupKeys.handedOver)
  // The links of the chain name leaves, which count from 0 again.
  state.delete(transactionKeys.decisionChain)
  writeSuccessors(state, starts, { members, cellCount: 0 })
}

/**
 * Replaces the key events in the state of an old group by those of the restored root log. Its successor can then begin
 * like any other.
 * @param root - the state of the restored root log, at any batch record.
 * @param successor - as the restored root log names it.
 * @returns the successor, with the number of cells that the old group had, which the root log does not know.
 */
export async function takeRootRegistry(
  state: State,
  root: Pick<State, 'get' | 'iterate'>,
  successor: Successor,
): Promise<Successor> {
  for (const prefix of [statePrefixes.keyEvents, statePrefixes.groupStarts, groupPrefixes.followedEvents]) {
    await clear(state, prefix)
  }
  for (const prefix of [statePrefixes.keyEvents, statePrefixes.groupStarts]) {
    for await (const [key, value] of root.iterate(prefix)) state.put(key, value)
  }
  const stored = decodeStored(storedGroup, state.get(groupKeys.group)!)
  const { startedAt: heardAt } = decodeStored(successorStart, successor.start)
  // Tree sizes of the restored root log start again from 0.
  state.put(groupKeys.group, encode(storedGroup, { ...stored, heardAt, rootSize: 0 }))
  const { cellCount } = decodeStored(storedLedger, state.get(stateKeys.ledger)!)
  return { ...successor, cellCount, erasures: restoredErasures(root, successor) }
}

/** The erasures with which a restored group begins. The parameters are those of {@link takeRootRegistry}. */
export function restoredErasures(root: Pick<State, 'get'>, successor: Successor): ListedErasures | undefined {
  const { order } = decodeStored(successorStart, successor.start)
  // A key event that begins a single group has no order, and names its own erasures.
  if (order < ordersOfGeneration) return successor.erasures
  const start = root.get(stateKeys.groupStart(Math.floor(order / ordersOfGeneration)))
  return start && openGroupStart(decodeStored(storedGroupStart, start).signed).start.erasures
}
