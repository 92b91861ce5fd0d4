/**
 * Checks that no leaf of a group in an export is one that a restore has lost. A restored log gives the numbers of lost events to new
 * ones, so the numbers alone would not show that. The policy chain does this for the root log.
 *
 * Invariant: each group with a leaf in the file either serves at the end of the export, or is proven to have ended after that leaf.
 */
import { compareBytes, emptyBytes, equalBytes } from '@cipherlog/core'
import { isLostTree, rangeContains, tailOf } from '@cipherlog/registry'
import type { KeyRange, PolicyView, ReceiptTree, VerifiedCheckpoint } from '@cipherlog/registry'

const allKeys: KeyRange = { from: emptyBytes }

/** Each method returns the reason for a refusal, if there is one. */
export class GroupEnds {
  /** By origin: the number of leaves that the group has kept. */
  readonly #ends = new Map<string, number>()
  /** By origin: the highest leaf in the file. */
  readonly #highest = new Map<string, number>()
  readonly #serving = new Map<string, KeyRange>()

  /**
   * @param own - the chain in the receipt.
   * @param newest - that one, or the user's.
   */
  seeTree({ group }: ReceiptTree, { origin }: VerifiedCheckpoint, own: PolicyView, newest: PolicyView) {
    if (group === undefined) return undefined
    const { entry, root } = group
    const restore = own.groupStarts.find(({ start }) => start.oldOrigin === root.origin)?.start
    const tree = { treeSize: root.size, rootHash: root.rootHash }
    if (root.size > (restore?.end.treeSize ?? Infinity) || isLostTree(tailOf(own, root.origin), tree))
      return 'A restore has removed its directory from the log.'
    const restored = newest.groupStarts.flatMap(({ start }) => start.groups ?? [])
    const sizes = [
      this.#ends.get(origin),
      entry.successors && entry.recorded?.treeSize,
      restored.find((each) => equalBytes(each.group, entry.group))?.end.treeSize,
    ].filter((size) => size !== undefined)
    if (sizes.length > 0) this.#ends.set(origin, Math.min(...sizes))
    return undefined
  }

  seeLeaf({ group }: ReceiptTree, { origin, size, rootHash }: VerifiedCheckpoint, leaf: number, newest: PolicyView) {
    if (group === undefined) return undefined
    this.#highest.set(origin, Math.max(leaf, this.#highest.get(origin) ?? 0))
    const tail = tailOf(newest, origin)
    return isLostTree(tail, { treeSize: size, rootHash }) && leaf >= tail!.cosigned ? lost(origin, leaf) : undefined
  }

  /**
   * Takes the tree of an `end` line. A lost log and its successor have the same keys, so they cannot both pass.
   * @param routingKey - that of the export's partition.
   */
  seeServing({ group }: ReceiptTree, { origin }: VerifiedCheckpoint, routingKey: Uint8Array | undefined) {
    const range = group?.entry ?? allKeys
    if (routingKey !== undefined && !rangeContains(range, routingKey)) return 'Its log does not serve the partition.'
    const begins = ({ from }: KeyRange, { to }: KeyRange): boolean => to === undefined || compareBytes(from, to) < 0
    if (this.#serving.values().some((other) => begins(range, other) && begins(other, range)))
      return 'Its log has the keys of an earlier one.'
    this.#serving.set(origin, range)
    return undefined
  }

  finish(): string | undefined {
    for (const [origin, leaf] of this.#highest) {
      const end = this.#ends.get(origin)
      if (leaf >= (end ?? Infinity)) return lost(origin, leaf)
      if (end === undefined && !this.#serving.has(origin))
        return `No line shows where ${origin} has ended, so a restore may have removed its records.`
    }
    return undefined
  }
}

const lost = (origin: string, leaf: number): string => `A restore has removed ${origin}#${leaf} from the log.`
