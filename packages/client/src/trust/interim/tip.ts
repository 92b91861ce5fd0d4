/**
 * The newest checkpoint that a client has verified, which may be an interim one (docs/internals/design.md "Interim
 * checkpoints"). The trusted head stays at a batch record, because session openings and key events name it.
 *
 * Invariant: head and tip are of one tree, and every accepted checkpoint is part of the larger one's tree.
 */
import { equalBytes } from '@cipherlog/core'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import type { Connection } from '../../transport/connection.ts'
import { checkExtends, type KnownTree } from '../consistency.ts'

/** A replica's claim: the perfect subtrees of the tree of `from` leaves, and the hashes of the leaves after it. */
export interface Extension {
  readonly from: number
  readonly peaks: Uint8Array
  readonly hashes: Uint8Array
  /** Whether the checkpoint to which it leads is an interim one. */
  readonly interim: boolean
}

const hashBytes = 32
/** Extensions that are kept, so that a checkpoint which arrives late needs no tiles. They cover about a second of rounds. */
const extensionsMax = 256
/** No honest replica sends more leaves in one extension. */
const leavesMax = 512

export class Tip {
  #tree: KnownTree | undefined
  /** Each has led to a checkpoint that was accepted, and that is larger than those before it. */
  readonly #verified: Extension[] = []

  constructor(saved?: KnownTree) {
    this.#tree = saved
  }

  /** The larger of the tip and `head`. */
  above(head: KnownTree): KnownTree {
    return this.#tree !== undefined && this.#tree.treeSize > head.treeSize ? this.#tree : head
  }

  /** The size of an accepted checkpoint whose extension has this record at this leaf; undefined if none is kept. */
  sizeWith(leaf: number, record: Uint8Array): number | undefined {
    const kept = this.#verified.findLast((each) => each.from <= leaf && leaf < endOf(each))
    return kept && equalBytes(hashAt(kept.hashes, leaf - kept.from), leafHash(record)) ? endOf(kept) : undefined
  }

  /**
   * Checks that a checkpoint is of the same tree as all earlier ones, and remembers it.
   * @throws as {@link checkExtends}.
   */
  async check(connection: Connection, head: KnownTree, offered: KnownTree, extension?: Extension): Promise<void> {
    // The tip extends the head, and a replica that lags can prove only the head.
    const known = offered.treeSize <= head.treeSize ? head : this.above(head)
    if (offered.treeSize < known.treeSize) {
      const kept = this.#verified.findLast((each) => covers(each, offered))
      if (kept !== undefined && leadsTo(kept, [offered])) return
    } else if (extension !== undefined && joins(extension, known, offered)) {
      const verified = this.#verified
      verified.push(extension)
      while (verified.length > extensionsMax || endOf(verified[0]!) <= head.treeSize - leavesMax) verified.shift()
      this.#tree = offered
      return
    }
    // The tiles decide, and give the evidence of a fork.
    await checkExtends(connection, known, offered)
    if (offered.treeSize <= known.treeSize) return
    // Another checkpoint may have become the tip meanwhile, and two extensions of one tree can still differ.
    if (this.above(head) !== known) return this.check(connection, head, offered)
    this.#tree = offered
  }
}

const hashAt = (bytes: Uint8Array, i: number) => bytes.subarray(i * hashBytes, (i + 1) * hashBytes)
const endOf = ({ from, hashes }: Extension): number => from + hashes.length / hashBytes
const covers = (extension: Extension, { treeSize }: KnownTree): boolean =>
  extension.from <= treeSize && treeSize <= endOf(extension)

function joins(extension: Extension, known: KnownTree, offered: KnownTree): boolean {
  if (offered.treeSize === known.treeSize || offered.treeSize - extension.from > leavesMax) return false
  return endOf(extension) === offered.treeSize && covers(extension, known) && leadsTo(extension, [known, offered])
}

/** @param trees - in ascending order, all covered. */
function leadsTo({ from, peaks, hashes }: Extension, trees: readonly KnownTree[]): boolean {
  const count = from.toString(2).replaceAll('0', '').length
  if (peaks.length !== count * hashBytes) return false
  const range = CompactRange.fromPeaks(
    from,
    Array.from({ length: count }, (_, i) => hashAt(peaks, i)),
  )
  return trees.every(({ treeSize, rootHash }) => {
    while (range.size < treeSize) range.append(hashAt(hashes, range.size - from))
    return equalBytes(range.root(), rootHash)
  })
}
