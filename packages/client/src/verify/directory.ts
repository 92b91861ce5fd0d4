/**
 * The directory of a cluster with many logs, as this client has proven it (docs/reference/formats/group-directory.md).
 * It is the only trusted source for which log serves a name, who signs for that log, and whether it has ended.
 */
import { decode, equalBytes, toHex, VerificationError } from '@cipherlog/core'
import {
  batchRecord as batchRecordCodec,
  directoryRootAlgorithm,
  groupEntry,
  type BatchRecord,
  type GroupEntry,
} from '@cipherlog/format'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash, verifyInclusion } from '@cipherlog/merkle/verify'
import { rangeContains, type VerifiedCheckpoint } from '@cipherlog/registry'
import type { Connection } from '../transport/connection.ts'
import type { LogId, LogView } from './log-view.ts'
import { BehindError } from '../transport/replicas.ts'

/** Whether a state of the root log has a directory. If it does, the root log serves no data itself. */
export function hasDirectory({ stateRoot }: Pick<BatchRecord, 'stateRoot'>): boolean {
  return stateRoot?.[0] === directoryRootAlgorithm
}

export class Directory {
  /** The entries in order of their numbers. */
  readonly entries: readonly GroupEntry[]
  readonly checkpoint: VerifiedCheckpoint
  /** The addresses of replicas by their id in hex, as one replica claims. */
  readonly addresses: ReadonlyMap<string, string>
  readonly #serving: readonly GroupEntry[]
  /** The predecessors of each group, by its id in hex. */
  readonly #before = new Map<string, GroupEntry[]>()

  private constructor(parts: Pick<Directory, 'entries' | 'checkpoint' | 'addresses'>) {
    this.entries = parts.entries
    this.checkpoint = parts.checkpoint
    this.addresses = parts.addresses
    this.#serving = parts.entries.filter(({ successors }) => successors === undefined)
    for (const entry of parts.entries) {
      for (const next of entry.successors ?? []) this.#before.set(toHex(next), [...this.before({ group: next }), entry])
    }
  }

  /**
   * Asks a replica of the root log for its directory.
   * @param root - its trusted state ensures that the answer is not older than anything this client has verified.
   * @throws BehindError if it is, or if the replica has no directory yet; VerificationError `ERR_VERIFY_GROUP`; as
   *   {@link LogView.accept}.
   */
  static async fetch(connection: Connection, root: LogView): Promise<Directory> {
    if (connection.groups === undefined) throw new BehindError('The replica knows of one log only; ask another one.')
    const seenSize = root.trusted.head!.treeSize
    const { checkpoint: note, lastLeaf, proof, entries: encoded, nodes } = await connection.groups()
    const checkpoint = await root.accept(connection, note)
    const { size: treeSize, rootHash } = checkpoint
    if (treeSize < seenSize) {
      throw new BehindError(
        `The replica's group directory covers ${treeSize} leaves, but this client has seen ${seenSize}; ask another replica.`,
      )
    }
    verifyInclusion({ leafIndex: treeSize - 1, treeSize, rootHash, leafHash: leafHash(lastLeaf), proof })
    const { stateRoot } = decode(batchRecordCodec, lastLeaf, 1024)
    if (stateRoot?.[0] !== directoryRootAlgorithm) throw new BehindError('The replica has no directory yet.')
    const range = new CompactRange()
    for (const entry of encoded) range.append(leafHash(entry))
    if (!equalBytes(range.root(), stateRoot[1])) throw wrongDirectory('does not match the root log')
    const entries = encoded.map((entry) => decode(groupEntry, entry))
    if (entries.some(({ number }, i) => number !== i)) throw wrongDirectory('has entries out of order')
    return new Directory({
      entries,
      checkpoint,
      addresses: new Map(nodes.map(({ peerId, apiAddress }) => [peerId, apiAddress])),
    })
  }

  /** The group that serves a routing key. A group that is ending counts until its successors are recorded. */
  at(routingKey: Uint8Array): GroupEntry {
    const found = this.#serving.find((entry) => rangeContains(entry, routingKey))
    if (found === undefined) throw wrongDirectory('does not cover every key')
    return found
  }

  /** The entry of a log. Undefined if there is no such log, or if its generation differs. */
  of({ group, generation }: LogId): GroupEntry | undefined {
    const entry = this.entries.find((each) => equalBytes(each.group, group))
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

  /** A group that has the sessions of an ended log, and has not ended itself. */
  successorOf(ended: GroupEntry): GroupEntry {
    let successor = ended
    // A successor always comes after its predecessors, so the loop terminates.
    while (successor.successors !== undefined) {
      const next = this.entries.find(({ group }) => equalBytes(group, successor.successors![0]!))
      if (next === undefined || next.number <= successor.number) {
        throw wrongDirectory(`names no successor of group ${toHex(successor.group)}`)
      }
      successor = next
    }
    return successor
  }

  /** The groups that now have the data of a log: the log itself, or its successors. */
  successorsOf(log: GroupEntry): GroupEntry[] {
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

function wrongDirectory(what: string): VerificationError {
  return new VerificationError('ERR_VERIFY_GROUP', `The directory of groups ${what}; ask another replica.`)
}
