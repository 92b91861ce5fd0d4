/** Checks offline that no event of a partition is missing, or lost in a restore (docs/reference/verification.md "Version 4"). */
import { contains, type Range, routingKey, type Scope } from './appends.ts'
import * as format from './formats.ts'
import type { PolicyChain } from './policy-chain.ts'
import { type Check, checksOf, hex } from './primitives.ts'
import { isLostTree, type openReceipt, tailOf } from './receipt.ts'

const check: Check = checksOf('version-4')

type Tree = ReturnType<typeof openReceipt>

/** A restore gives the numbers of lost events to new ones, so the leaves of groups must be of one history. */
export class Groups {
  readonly #key: Buffer | undefined
  readonly #serving: (Range & { group?: Buffer })[] = []
  readonly #ends: { group: Buffer; end: { treeSize: number } }[] = []
  /** The highest index of a leaf in the file, by the id of its group. */
  readonly #used = new Map<string, number>()

  constructor({ namespace, partitionId }: Scope) {
    this.#key = partitionId === undefined ? undefined : routingKey(namespace, Buffer.from(partitionId, 'hex'))
  }

  admitReceipt(kind: string, { entry, rootNote, receipt: { chain } }: Tree): void {
    if (rootNote) {
      const end = chain.starts.find(({ oldOrigin }) => oldOrigin === rootNote.origin)?.end
      check(
        rootNote.treeSize <= (end?.treeSize ?? Infinity) && !isLostTree(chain, rootNote),
        'A restore has removed the directory that names this group.',
      )
    }
    if (entry?.successors && entry.recorded) this.#ends.push({ group: entry.group, end: entry.recorded })
    if (kind !== 'end') return
    const range = entry ?? { from: Buffer.alloc(0) }
    check(
      !this.#serving.some((other) => contains(other, range.from) || contains(range, other.from)),
      'Two logs serve the same keys.',
    )
    check(!this.#key || contains(range, this.#key), 'The log does not serve this partition.')
    this.#serving.push(range)
  }

  admitLeaf({ entry, note, receipt: { chain } }: Tree, index: number): void {
    if (!entry) return
    check(!isLostTree(chain, note) || index < tailOf(chain, note.origin)!.cosigned, 'A rescue has lost the leaf.')
    this.#used.set(hex(entry.group), Math.max(index, this.#used.get(hex(entry.group)) ?? 0))
  }

  verifyKept({ starts }: PolicyChain): void {
    const known = [...this.#ends, ...starts.flatMap(({ groups = [] }) => groups)]
    for (const [id, index] of this.#used) {
      const ends = known.filter(({ group }) => hex(group) === id)
      const serves = this.#serving.some(({ group }) => group && hex(group) === id)
      check(serves || ends.length > 0, `Nothing shows that the group ${id} was not lost.`)
      check(
        ends.every(({ end }) => index < end.treeSize),
        `A restore has removed a leaf of the group ${id}.`,
      )
    }
  }
}

/** The numbers of the records, and of the commands next to the two ends of the range. */
export class Numbers {
  readonly #scope: Scope
  readonly #edges = new Map<string, number>()
  readonly #ofRecords: (number | undefined)[] = []

  constructor(scope: Scope) {
    this.#scope = scope
  }

  seeRecord(number: number | undefined): void {
    this.#ofRecords.push(number)
  }

  admitEdge(
    kind: string,
    { logTime, verdicts, numbers }: format.LeafRecord,
    head: format.CommandHead | undefined,
    command: number,
  ): void {
    const { namespace, partitionId, since, until } = this.#scope
    check(!this.#edges.has(kind), `The export has two lines \`${kind}\`.`)
    check(
      numbers && verdicts![command] === format.applied && ['append', 'count'].includes(head!.op),
      'The command is no applied append or count with a number.',
    )
    check(
      partitionId !== undefined && head!.namespace === namespace && head!.key?.toString('hex') === partitionId,
      'The command belongs to another namespace or partition.',
    )
    check(kind === 'before' ? logTime < since : logTime >= until, 'The command lies within the range.')
    const isAppendAfter = kind === 'after' && head!.op === 'append'
    this.#edges.set(kind, (numbers[command] ?? 0) - Number(isAppendAfter))
  }

  /**
   * @param rulesVersion - of the genesis. Under rules before 8, a namespace may be older than its numbers.
   * @returns whether the numbers show that no event is missing.
   */
  verifySequence(rulesVersion: number): boolean {
    if (this.#scope.partitionId === undefined) return false
    const [before, after, all] = [this.#edges.get('before'), this.#edges.get('after'), this.#ofRecords]
    const runsFrom = (start: number, numbers: typeof all): boolean =>
      start + numbers.length === after && numbers.every((number, at) => number === start + 1 + at)
    if (runsFrom(before ?? 0, all)) return true
    const firstNumbered = all.findIndex((number) => number !== undefined)
    const numbered = firstNumbered < 0 ? [] : all.slice(firstNumbered)
    const isWithoutNumbers: boolean = numbered.length === 0 && this.#edges.size === 0
    check(
      rulesVersion < 8 && (isWithoutNumbers || runsFrom(before ?? 1, numbered)),
      'An event is missing: the numbers do not lead from edge to edge.',
    )
    return false
  }
}
