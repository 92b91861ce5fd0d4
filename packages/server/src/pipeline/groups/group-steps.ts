/**
 * Decides the next step of a node for its groups: it begins a group with the data of its predecessors, or joins a group
 * and fetches its state. The directory of the root log names the members of each group.
 *
 * Invariant: a node never begins a group that it has left. It could do so from an old log, and two groups would serve
 * one range (docs/reference/protocol.md "Moving a group").
 */
import { decode, equalBytes, majorityOf, toHex } from '@cipherlog/core'
import { successorStart, type GroupEntry } from '@cipherlog/format'
import type { Ledger, Successor } from '@cipherlog/machine'

/** A log that runs here. */
export interface RunningLog {
  readonly ledger: Pick<Ledger, 'origin' | 'successors'>
  readonly replica: { readonly publishedSize: number }
}

/** A node's part in the groups of its cluster. Groups are named by their ids in hex. */
export interface NodeView<Log extends RunningLog = RunningLog> {
  /** Peer id, in hex. */
  readonly selfId: string
  /** The directory. */
  readonly entries: readonly GroupEntry[]
  /** The logs that run here, the root log first. */
  readonly running: ReadonlyMap<string, Log>
  /** The groups whose state is being fetched from their members. */
  readonly joining: { has(group: string): boolean }
  /** Groups that this node has left, with the number of the newest order that it knew then. */
  readonly left: ReadonlyMap<string, number>
  /** Groups that cannot begin here, because data are missing. */
  readonly lacking: { has(group: string): boolean }
}

export type GroupStep<Log> =
  /** `before`: the predecessors of the group. */
  | { readonly type: 'begin'; readonly successor: Successor; readonly before: readonly Log[] }
  | { readonly type: 'join'; readonly entry: GroupEntry }
  /** A group begins as soon as the ends of its predecessors are published. */
  | { readonly type: 'wait' }

/** The step for the next group that should run here; undefined if all of them do. */
export function nextStep<Log extends RunningLog>(view: NodeView<Log>): GroupStep<Log> | undefined {
  let isWaiting = false
  for (const { ledger } of view.running.values()) {
    for (const successor of ledger.successors) {
      if (!mayBegin(view, successor)) continue
      const before = logsBefore(view, successor)!
      if (before.every(({ log, end }) => log.replica.publishedSize >= end)) {
        return { type: 'begin', successor, before: before.map(({ log }) => log) }
      }
      isWaiting = true
    }
  }
  const entry = view.entries.find(
    (each) =>
      each.number > 0 &&
      // An ended group gets no new members, and its old ones keep it for its readers.
      (each.successors === undefined || view.lacking.has(toHex(each.group))) &&
      !isHere(view, each.group) &&
      comes(view, each),
  )
  if (entry !== undefined) return { type: 'join', entry }
  return isWaiting ? { type: 'wait' } : undefined
}

/** Whether this node has yet to begin a group with the data of its predecessors. */
export function mayBegin(view: NodeView, successor: Successor): boolean {
  const { group } = successor
  if (isHere(view, group) || !isMember(view, successor) || logsBefore(view, successor) === undefined) return false
  const name = toHex(group)
  return !view.left.has(name) && !view.lacking.has(name) && !isExchanged(view, group)
}

/** Whether this node has yet to begin or join a group of the directory. */
export function isToCome(view: NodeView, group: Uint8Array): boolean {
  const name = toHex(group)
  return !view.running.has(name) && !view.left.has(name) && !isExchanged(view, group)
}

/** The predecessors of a group, with their final sizes. Undefined if one of them does not run here. */
function logsBefore<Log extends RunningLog>(
  { running }: Pick<NodeView<Log>, 'running'>,
  { start }: Successor,
): { readonly log: Log; readonly end: number }[] | undefined {
  const { predecessors } = decode(successorStart, start)
  const before = predecessors.flatMap(({ origin, end }) => {
    const log = [...running.values()].find(({ ledger }) => ledger.origin === origin)
    return log === undefined ? [] : [{ log, end: end.treeSize }]
  })
  return before.length === predecessors.length ? before : undefined
}

const isHere = ({ running, joining }: NodeView, group: Uint8Array): boolean =>
  running.has(toHex(group)) || joining.has(toHex(group))

/** Whether this node should join a group. Only a later order brings back a node that has left. */
function comes(view: NodeView, entry: GroupEntry): boolean {
  const leftAt = view.left.get(toHex(entry.group))
  if (leftAt !== undefined) return entry.order !== undefined && entry.order.number > leftAt && isComing(view, entry)
  return takesPart(view, entry) && !willEndHere(view, entry.group)
}

/** Whether a predecessor of a group runs here, or will, and has not ended yet. The group then begins with its data. */
function willEndHere(view: NodeView, group: Uint8Array): boolean {
  const before = view.entries.filter(({ successors = [] }) => successors.some((next) => equalBytes(next, group)))
  return before.some((entry) => {
    const name = toHex(entry.group)
    if (view.joining.has(name)) return true
    const log = view.running.get(name)
    if (log === undefined) {
      const begins = takesPart(view, entry) && !view.left.has(name) && !view.lacking.has(name)
      return begins && willEndHere(view, entry.group)
    }
    const successor = log.ledger.successors.find((next) => equalBytes(next.group, group))
    return successor === undefined || mayBegin(view, successor)
  })
}

/** Whether the directory lists a group without this node. */
export function isExchanged(view: Pick<NodeView, 'entries' | 'selfId'>, group: Uint8Array): boolean {
  const entry = view.entries.find((each) => equalBytes(each.group, group))
  return entry !== undefined && !takesPart(view, entry)
}

/**
 * Whether a group can elect a leader without a node that it has removed, even after the loss of a member. A member that has not
 * applied the removal is still in the joint configuration, and needs a majority of the old members too.
 * @param reports - the number of members that have applied the removal.
 */
export function electsWithout({ members, successors }: GroupEntry, reports: number): boolean {
  // A group ends only outside a joint configuration, and its members may have left it since.
  return successors !== undefined || reports >= majorityOf(members.members.length)
}

const takesPart = (view: Pick<NodeView, 'selfId'>, entry: GroupEntry): boolean =>
  isMember(view, entry) || isComing(view, entry)

function isMember({ selfId }: Pick<NodeView, 'selfId'>, { members }: Pick<GroupEntry, 'members'>): boolean {
  return members.members.some(({ peerId }) => toHex(peerId) === selfId)
}

function isComing({ selfId }: Pick<NodeView, 'selfId'>, { order }: GroupEntry): boolean {
  const comes = order?.change.type === 'move' ? order.change.comes : undefined
  return comes !== undefined && toHex(comes) === selfId
}
