/**
 * Records the requests and answers of clients in a run, and checks them against the final log. Every acknowledged
 * command is there exactly once and at its position. The log holds no command that no client sent. Reads are
 * linearizable, and sums are those of the log.
 */
import { invariant } from '@cipherlog/core'
import type { CounterReading, Done, WatchEntry } from '@cipherlog/client'
import { namespaces } from '../world/blueprint.ts'
import { checkRegister, type Operation } from './history-checker.ts'

/** Number of additions in a run. Each adds another power of two, so a sum shows which additions it contains. */
export const additionsMax = 16

interface Addition {
  readonly amount: bigint
  readonly invokedAt: number
  returnedAt: number
  leaf: number | undefined
}

interface SumReading {
  readonly invokedAt: number
  readonly returnedAt: number
  readonly value: bigint
  readonly count: number
  /** Leaf of the batch record at which the sum was read; -1: there was no cell. */
  readonly batchLeaf: number
}

/** Larger than any tree of a run. */
const leavesMax = 2 ** 32

/**
 * The rank of a leaf across all logs that have served its keys. A log's generation is one above its predecessor's. In
 * the first log this is the leaf's index.
 */
function orderOf(position: string): number {
  const [, generation, leaf] = /\/(\d+)#(\d+)(?:\.\d+)?$/.exec(position)!
  return Number(generation) * leavesMax + Number(leaf)
}

export class ClientHistory {
  readonly #now: () => number
  #last = 0
  readonly #operations: Operation[] = []
  /** Values that clients were about to write, and positions of the acknowledged ones. */
  readonly #written = new Set<string>()
  readonly #acknowledged = new Map<string, string>()
  readonly #neverApplied = new Set<string>()
  /** Values that each client has written or read, in order. */
  readonly #known = new Map<string, string[]>()
  /** The client that wrote a value, and how many values that client knew before. */
  readonly #causes = new Map<string, { readonly client: string; readonly count: number }>()
  /** For each conditional write, the value that it expected to be the newest. */
  readonly #replaced = new Map<string, string | undefined>()
  readonly #additions: Addition[] = []
  readonly #sums: SumReading[] = []

  /** @param now - a time that never decreases. */
  constructor(now: () => number) {
    this.#now = now
  }

  /** The next point in the order of events, because events at the same time have an order too. */
  #point(): number {
    this.#last = Math.max(this.#last + 1e-6, this.#now())
    return this.#last
  }

  /** Records a unique value that a client is about to write. */
  writing(value: string, client: string): void {
    this.#written.add(value)
    this.#causes.set(value, { client, count: this.#knownTo(client).length })
  }

  acknowledged(value: string, { position }: Done): void {
    this.#acknowledged.set(value, position)
    const cause = this.#causes.get(value)
    if (cause !== undefined) this.#knownTo(cause.client).push(value)
  }

  #knownTo(client: string): string[] {
    let known = this.#known.get(client)
    if (known === undefined) this.#known.set(client, (known = []))
    return known
  }

  /** The client was told that the command was not applied and never will be. */
  neverApplied(value: string): void {
    this.#neverApplied.add(value)
  }

  /**
   * The value was written on the condition that `before` was the newest one of its key; undefined: that there was none.
   */
  replaced(value: string, before: string | undefined): void {
    this.#replaced.set(value, before)
  }

  /** Begins an operation on a key that several clients write and read. */
  begin(operation: Omit<Operation, 'invokedAt' | 'returnedAt'>): Operation {
    const begun = { ...operation, invokedAt: this.#point(), returnedAt: Infinity }
    this.#operations.push(begun)
    return begun
  }

  end(operation: Operation): void {
    operation.returnedAt = this.#point()
    if (operation.kind === 'read' && operation.value !== undefined) {
      this.#knownTo(operation.client).push(operation.value)
    }
  }

  get additions(): number {
    return this.#additions.length
  }

  /** The next addition. */
  adding(): Addition {
    const amount = 1n << BigInt(this.#additions.length)
    const addition: Addition = { amount, invokedAt: this.#point(), returnedAt: Infinity, leaf: undefined }
    this.#additions.push(addition)
    return addition
  }

  added(addition: Addition, { leaf, position }: Pick<Done, 'leaf'> & Partial<Pick<Done, 'position'>>): void {
    addition.returnedAt = this.#point()
    addition.leaf = position === undefined ? leaf : orderOf(position)
  }

  /** A point at which a read of the sum begins. */
  readingSum(): number {
    return this.#point()
  }

  sumRead(invokedAt: number, sum: CounterReading | undefined): void {
    this.#sums.push({
      invokedAt,
      returnedAt: this.#point(),
      value: sum?.value ?? 0n,
      count: sum?.count ?? 0,
      batchLeaf: sum === undefined ? -1 : orderOf(sum.position),
    })
  }

  /**
   * @param entries - every command of the log, opened, in log order.
   * @throws InvariantViolation
   */
  check(entries: readonly WatchEntry[]): void {
    const applied = entries.filter(({ verdictName }) => verdictName === 'applied')
    this.#checkExactlyOnce(applied)
    for (const key of new Set(this.#operations.map((operation) => operation.key))) {
      const operations = this.#operations.filter((operation) => operation.key === key)
      const order = applied
        .filter(({ namespace, name }) => namespace === namespaces.kv && name === key)
        .map(({ value }) => value as string)
      checkRegister(key, operations, order)
      for (const [i, value] of order.entries()) {
        const replaced = this.#replaced.get(value)
        invariant(!this.#replaced.has(value) || replaced === order[i - 1], 'A write replaced what it had not read.', {
          value,
          read: replaced ?? 'nothing',
          found: order[i - 1] ?? 'nothing',
        })
      }
    }
    this.#checkSums(applied.filter(({ namespace }) => namespace === namespaces.counter))
  }

  /**
   * A repair writes zeros over a damaged body that is past its retention, which every append and every replaced value of
   * these runs may be. This gives such entries the values that were acknowledged at their positions.
   */
  withExpiredValues(entries: readonly WatchEntry[]): WatchEntry[] {
    const values = new Map([...this.#acknowledged].map(([value, position]) => [position, value]))
    return entries.map((entry, i) => {
      const value = entry.problem === 'ERR_ERASED' ? values.get(entry.position) : undefined
      if (value === undefined) return entry
      const name = this.#operations.find((each) => each.kind === 'write' && each.value === value)?.key
      const replaces = (later: WatchEntry): boolean =>
        later.verdictName === 'applied' && later.namespace === entry.namespace && later.name === name
      const hasEnded = entry.op === 'append' || (name !== undefined && entries.slice(i + 1).some(replaces))
      return hasEnded ? { ...entry, name, value, problem: undefined } : entry
    })
  }

  /**
   * Checks a copy of all logs: with each command it has all that the writer had written or read before.
   * @param isCopied - whether the copy has the command at a position.
   */
  checkCopy(isCopied: (position: string) => boolean): void {
    for (const [value, position] of this.#acknowledged) {
      if (!isCopied(position)) continue
      const { client, count } = this.#causes.get(value)!
      for (const cause of this.#knownTo(client).slice(0, count)) {
        const before = this.#acknowledged.get(cause)
        invariant(before === undefined || isCopied(before), 'A backup lacks what a writer knew before.', {
          value,
          position,
          cause,
          before,
        })
      }
    }
  }

  #checkExactlyOnce(applied: readonly WatchEntry[]): void {
    const positions = new Map<string, string>()
    for (const { namespace, op, value, position, problem } of applied) {
      if (namespace === namespaces.counter) continue
      invariant(problem === undefined, 'A reader with all keys cannot open a command.', { position, problem })
      if (op === 'delete') continue
      invariant(typeof value === 'string' && this.#written.has(value), 'The log holds a command that nobody made.', {
        position,
        value,
      })
      invariant(!positions.has(value), 'A command is on the log twice.', {
        value,
        positions: `${positions.get(value)} ${position}`,
      })
      positions.set(value, position)
    }
    for (const value of this.#neverApplied) {
      invariant(!positions.has(value), 'The log has a command that was said never to be applied.', {
        value,
        found: positions.get(value) ?? 'nowhere',
      })
    }
    for (const [value, position] of this.#acknowledged) {
      invariant(positions.get(value) === position, 'An acknowledged command is not where it was said to be.', {
        value,
        said: position,
        found: positions.get(value) ?? 'nowhere',
      })
    }
  }

  /**
   * Each sum is a set of additions, and the sets of a log only grow. So each read must have seen a set that its times
   * and its leaf allow.
   */
  #checkSums(applied: readonly WatchEntry[]): void {
    const leaves = applied.map(({ position }) => orderOf(position))
    for (const { leaf, amount } of this.#additions) {
      if (leaf === undefined) continue
      invariant(leaves.includes(leaf), 'An acknowledged addition is not on the log.', { leaf, amount: String(amount) })
    }
    for (const { value, count, batchLeaf, invokedAt, returnedAt } of this.#sums) {
      const details = { value: String(value), count, batchLeaf }
      const holds = ({ amount }: Addition): boolean => (value & amount) !== 0n
      invariant(
        this.#additions.filter(holds).length === count && leaves.filter((leaf) => leaf < batchLeaf).length === count,
        'A sum holds another number of additions than the log up to its leaf.',
        details,
      )
      for (const addition of this.#additions) {
        const { amount } = addition
        if (addition.leaf !== undefined) {
          const covered = addition.leaf < batchLeaf
          invariant(holds(addition) === covered, 'A sum is not that of its leaf.', {
            ...details,
            amount: String(amount),
          })
        }
        invariant(
          addition.returnedAt > invokedAt || holds(addition),
          'Not linearizable: a sum lacks an addition that had been acknowledged.',
          { ...details, amount: String(amount) },
        )
        invariant(addition.invokedAt < returnedAt || !holds(addition), 'A sum holds an addition from the future.', {
          ...details,
          amount: String(amount),
        })
      }
      for (const other of this.#sums.filter(({ returnedAt: earlier }) => earlier < invokedAt)) {
        invariant((other.value & ~value) === 0n, 'Not linearizable: a sum went back.', details)
      }
    }
  }
}
