/**
 * The directory of a cluster with many logs, as this client has proven it (docs/reference/formats/group-directory.md).
 * It is the only trusted source for which log serves a name, who signs for that log, and whether it has ended.
 *
 * Invariant: a part of the directory has, with each of its groups, all logs that the group succeeds.
 */
import { compareBytes, decode, toHex } from '@cipherlog/core'
import { entryProof, type GroupEntry } from '@cipherlog/format'
import {
  hasDirectory,
  openDirectory,
  openEntry,
  openLastBatch,
  rangeContains,
  wrongDirectory,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import type { Connection } from '../transport/connection.ts'
import type { LogId, LogView } from './log-view.ts'
import { BehindError } from '../transport/replicas.ts'

export class Directory {
  /** The entries in order of their numbers. */
  readonly entries: readonly GroupEntry[]
  /** False if it has only the groups of some routing keys. */
  readonly isWhole: boolean
  readonly checkpoint: VerifiedCheckpoint
  /** The addresses of replicas by their id in hex, as one replica claims. */
  readonly addresses: ReadonlyMap<string, string>
  /** In order of their ranges. */
  readonly #serving: readonly GroupEntry[]
  /** By the group's id in hex. */
  readonly #byId: ReadonlyMap<string, GroupEntry>
  /** The predecessors of each group, by its id in hex. */
  readonly #before = new Map<string, GroupEntry[]>()

  private constructor(parts: Pick<Directory, 'entries' | 'isWhole' | 'checkpoint' | 'addresses'>) {
    this.entries = parts.entries
    this.isWhole = parts.isWhole
    this.checkpoint = parts.checkpoint
    this.addresses = parts.addresses
    this.#serving = parts.entries
      .filter(({ successors }) => successors === undefined)
      .sort((a, b) => compareBytes(a.from, b.from))
    this.#byId = new Map(parts.entries.map((entry) => [toHex(entry.group), entry]))
    for (const entry of parts.entries) {
      for (const next of entry.successors ?? []) this.#before.set(toHex(next), [...this.before({ group: next }), entry])
    }
  }

  /**
   * Asks a replica of the root log for its directory.
   * @param root - its trusted state ensures that the answer is not older than anything this client has verified.
   * @param routingKeys - if given, a part with their groups suffices.
   * @throws BehindError if the answer is older, or if the replica has no directory yet; VerificationError `ERR_VERIFY_GROUP`; as
   *   {@link LogView.accept}.
   */
  static async fetch(connection: Connection, root: LogView, routingKeys?: readonly Uint8Array[]): Promise<Directory> {
    const seenSize = root.trusted.head!.treeSize
    const answer = await connection.groups(routingKeys)
    const { entryProofs, nodes } = answer
    const checkpoint = await root.accept(connection, answer.checkpoint)
    const treeSize = checkpoint.size
    if (treeSize < seenSize) {
      throw new BehindError(
        `The replica's group directory covers ${treeSize} leaves, but this client has seen ${seenSize}; ask another replica.`,
      )
    }
    const batch = openLastBatch(checkpoint, answer)
    if (!hasDirectory(batch)) throw new BehindError('The replica has no directory yet.')
    const addresses = new Map(nodes.map(({ peerId, apiAddress }) => [peerId, apiAddress]))
    if (routingKeys !== undefined && entryProofs !== undefined) {
      const entries = entryProofs.map((bytes) => openEntry(decode(entryProof, bytes), batch))
      if (entries.some(({ number }, i) => number <= (entries[i - 1]?.number ?? -1)))
        throw wrongDirectory('has entries out of order')
      const part = new Directory({ entries, isWhole: false, checkpoint, addresses })
      return part.#isPartOf(routingKeys) ? part : Directory.fetch(connection, root)
    }
    return new Directory({ entries: openDirectory(answer.entries, batch), isWhole: true, checkpoint, addresses })
  }

  /** Whether it has exactly the logs of the keys. A further one could be used, and would be missing from the next part. */
  #isPartOf(routingKeys: readonly Uint8Array[]): boolean {
    const needed = new Set(routingKeys.map((key) => this.find(key)))
    for (const entry of needed) {
      if (entry === undefined || !this.#hasPredecessors(entry)) return false
      for (const before of this.before(entry)) needed.add(before)
    }
    return needed.size === this.entries.length
  }

  /**
   * An entry does not name its predecessors. But there are at most two, and their ranges do not overlap, so none is missing if
   * they reach both ends of its range. A missing one would hide what this client has seen in that log.
   */
  #hasPredecessors({ number, group, from, to }: GroupEntry): boolean {
    const before = this.before({ group })
    const reachesEnd = (each: GroupEntry) =>
      each.to === undefined || (to !== undefined && compareBytes(to, each.to) <= 0)
    return number === 0 || (before.some((each) => rangeContains(each, from)) && before.some(reachesEnd))
  }

  /** As {@link Directory.at}, but undefined if this part lacks the group. */
  find(routingKey: Uint8Array): GroupEntry | undefined {
    let [low, high] = [0, this.#serving.length]
    while (high - low > 1) {
      const middle = (low + high) >> 1
      if (compareBytes(this.#serving[middle]!.from, routingKey) <= 0) low = middle
      else high = middle
    }
    const entry = this.#serving[low]
    return entry !== undefined && rangeContains(entry, routingKey) ? entry : undefined
  }

  /** @param group - its id in hex. */
  withId(group: string): GroupEntry | undefined {
    return this.#byId.get(group)
  }

  /** The group that serves a routing key. A group that is ending counts until its successors are recorded. */
  at(routingKey: Uint8Array): GroupEntry {
    const found = this.find(routingKey)
    if (found === undefined) throw wrongDirectory('does not cover every key')
    return found
  }

  /** The entry of a log. Undefined if there is no such log, or if its generation differs. */
  of({ group, generation }: LogId): GroupEntry | undefined {
    const entry = this.withId(toHex(group))
    return entry?.generation === generation ? entry : undefined
  }

  /** The predecessors of a log. */
  before({ group }: Pick<GroupEntry, 'group'>): readonly GroupEntry[] {
    return this.#before.get(toHex(group)) ?? []
  }

  /** All groups that a group succeeds, directly or not, the newest first. The root log is not among them. */
  groupsBefore(log: GroupEntry): GroupEntry[] {
    const found = new Set(this.before(log))
    // A set's iterator also visits what is added meanwhile.
    for (const each of found) for (const before of this.before(each)) found.add(before)
    return [...found].filter(({ number }) => number > 0).sort((a, b) => b.generation - a.generation)
  }

  /** A group that has the sessions of an ended log, and has not ended itself. The directory must be whole. */
  successorOf(ended: GroupEntry): GroupEntry {
    let successor = ended
    // A successor always comes after its predecessors, so the loop terminates.
    while (successor.successors !== undefined) {
      const next = this.withId(toHex(successor.successors[0]!))
      if (next === undefined || next.number <= successor.number) {
        throw wrongDirectory(`names no successor of group ${toHex(successor.group)}`)
      }
      successor = next
    }
    return successor
  }

  /** The groups that now have the data of a log: the log itself, or its successors. */
  successorsOf(log: GroupEntry): GroupEntry[] {
    if (log.successors === undefined) return [log]
    const names = new Set([toHex(log.group)])
    // A successor always comes after its predecessors.
    const line = this.entries.filter(({ group, successors = [] }) => {
      if (!names.has(toHex(group))) return false
      for (const next of successors) names.add(toHex(next))
      return true
    })
    return line.filter(({ successors }) => successors === undefined)
  }
}
