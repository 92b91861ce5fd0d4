/**
 * `vector`: sums of vectors of small integers (BFV). Writers declare the bounds, and they are checked only here, after
 * opening. Only the key holder may see an opened sum: see docs/reference/protocol.md "BFV trusts its writers".
 */
import { CipherlogError, utf8, type Random } from '@cipherlog/core'
import { bfvSuites, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import { loadBfvClient } from '@cipherlog/crypto/seal'
import type { NamespaceDefinition, StoredSlice } from '@cipherlog/format'
import { declaredNameOf } from '@cipherlog/registry'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { checkedCellName } from '@cipherlog/value/content'
import { startHead, withBodies } from '../keys/seal-command.ts'
import { callOptionKinds, withDeadline, type CallOptions } from '../model/deadline.ts'
import { pageOf, type ListSlice } from '../read/listing.ts'
import { readEachWithDeadline, readWithDeadline } from '../transport/read-retries.ts'
import { findNamespace, holdsStatistics } from '../trust/namespaces.ts'
import type { Done } from '../write/done.ts'
import { writeOptionKinds, type WriteOptions } from '../write/idempotency-key.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { SealedCommand } from '../write/session.ts'
import { listCells, cellListOptionKinds, type CellListOptions, type CellPage, type ListedCell } from './cell-listing.ts'
import type { Contribution } from './cell-names.ts'
import { readCell, secretsOfSlices, type WantedCell } from './cell-proof.ts'
import { readForms, readTogether, type CellsContext, type CounterReading } from './counter.ts'

export interface VectorReading extends Omit<CounterReading, 'value'> {
  /** One sum for each of the namespace's `length` slots. */
  readonly values: number[]
}

export interface VectorStatistics extends Omit<VectorReading, 'values'> {
  /** Average of each measurement. */
  readonly means: number[]
  /** Mean square of the deviation from the average. */
  readonly variances: number[]
}

const addOptionKinds: OptionKinds<Parameters<Vector['add']>[1]> = { ...writeOptionKinds, cell: ['string', 'null'] }

const readOptionKinds: OptionKinds<Parameters<Vector['read']>[0]> = { ...callOptionKinds, cell: ['string'] }

/** A handle for a `vector` namespace, which holds encrypted sums of vectors that only its readers can open. */
export class Vector {
  readonly namespace: string
  readonly #context: CellsContext
  readonly #holdsStatistics: boolean

  constructor(namespace: string, context: CellsContext) {
    this.namespace = namespace
    this.#context = context
    this.#holdsStatistics = declaredNameOf({ name: namespace, machine: 'vector' }) !== undefined
  }

  /**
   * Adds a vector.
   * @param values - at most `length` integers between ±`maxAbs`, as the namespace declares. Missing values count as 0.
   * @param options.idempotencyKey - makes it safe to repeat the call for eight days: see {@link WriteOptions}.
   * @throws RangeError outside these bounds, before anything is encrypted; otherwise as `Kv.put`.
   */
  async add(values: readonly number[], options: WriteOptions & { readonly cell?: string } = {}): Promise<Done> {
    if (!ArrayBuffer.isView(values)) checkArgument('the values of add()', values, 'Array')
    checkOptions('add', options, addOptionKinds)
    return this.#add(values, options)
  }

  async #add(
    values: readonly number[],
    options: WriteOptions & { readonly cell?: string },
    isSample = false,
  ): Promise<Done> {
    // Any other vector would spoil a cell of statistics for ever.
    if (this.#holdsStatistics) throw holdsStatistics(this.namespace)
    const { writer, names } = this.#context
    // `every` skips holes, but the copy has undefined in them.
    if (!Array.from(values).every(Number.isSafeInteger)) throw new RangeError('a vector must hold integers')
    const name = checkedCellName(options.cell ?? '')
    const { idempotencyKey } = options
    const contribution = {
      ...vectorContribution(this.#context, this.namespace, values, idempotencyKey, isSample),
      name,
    }
    return withDeadline(writer.clock, options, (deadline) =>
      names.contribute(contribution, { deadline, idempotencyKey }),
    )
  }

  /**
   * Reads the sums, verifies them against a cosigned checkpoint, and opens them in this process. Returns undefined if
   * the replica knows no such cell.
   * @throws CipherlogError `ERR_CELL_FAILED`, always the same, if any of the N slots cannot be the sum of contributions
   *   within the declared bounds: a writer has broken them. Do not show the opened values to anybody.
   * @throws as `Counter.read`.
   */
  async read(options: CallOptions & { readonly cell?: string } = {}): Promise<VectorReading | undefined> {
    checkOptions('read', options, readOptionKinds)
    const { cell = '' } = options
    checkedCellName(cell)
    return readWithDeadline(this.#context.replicas, options, () =>
      readForms(this.#context.reader, this.namespace, cell, (key) => this.#readKey(key), sumOfVectors),
    )
  }

  /**
   * Adds measurements together with their squares, so that {@link Vector.statistics} can compute mean and variance. The
   * namespace needs two slots for each measurement, and a `maxAbs` that is at least its square.
   * @throws RangeError unless the sample has all measurements, which are half of `length`; otherwise as {@link Vector.add}.
   */
  async addSample(
    measurements: readonly number[],
    options: WriteOptions & { readonly cell?: string } = {},
  ): Promise<Done> {
    checkArgument('the measurements of addSample()', measurements, 'Array')
    checkOptions('addSample', options, addOptionKinds)
    // `flatMap` skips holes, which would move the later measurements. The undefined of the copy is refused.
    const values = Array.from(measurements).flatMap((value) => [value, value * value])
    return this.#add(values, options, true)
  }

  /**
   * Returns the means and variances of a cell that only {@link Vector.addSample} has written to.
   * @throws CipherlogError `ERR_CELL_NO_SAMPLES` if the sums cannot be those of measurements and their squares. This
   *   does not detect every plain `add`. Otherwise as {@link Vector.read}.
   */
  async statistics(options: CallOptions & { readonly cell?: string } = {}): Promise<VectorStatistics | undefined> {
    checkOptions('statistics', options, readOptionKinds)
    const reading = await this.read(options)
    if (reading === undefined) return undefined
    const { values, ...rest } = reading
    const mean = (at: number): number => values[at]! / rest.count
    const indexes = Array.from({ length: Math.floor(values.length / 2) }, (_, i) => 2 * i)
    if (!indexes.every((at) => areSumsOfSamples(rest.count, BigInt(values[at]!), BigInt(values[at + 1]!)))) {
      throw new CipherlogError(
        'ERR_CELL_NO_SAMPLES',
        'The cell has no statistics, because add() has written to it; use addSample() for every contribution, or read().',
      )
    }
    // Rounding must not make a variance of 0 negative.
    const variances = indexes.map((at) => Math.max(0, mean(at + 1) - mean(at) ** 2))
    return { ...rest, means: indexes.map(mean), variances }
  }

  /** As {@link Counter.list}. */
  list(options: CellListOptions & { readonly values: true }): AsyncGenerator<ListedCell & VectorReading>
  list(options?: CellListOptions): AsyncGenerator<ListedCell>
  list(options: CellListOptions = {}): AsyncGenerator<ListedCell> {
    checkOptions('list', options, cellListOptionKinds)
    return readEachWithDeadline<ListedCell>(this.#context.replicas, options, ({ last, limit }) =>
      this.#list(options, { after: last?.cursor ?? options.after, limit }),
    )
  }

  /** Returns one page of {@link Vector.list}. `limit` defaults to 256. */
  page(options: CellListOptions & { readonly values: true }): Promise<CellPage<ListedCell & VectorReading>>
  page(options?: CellListOptions): Promise<CellPage>
  async page(options: CellListOptions = {}): Promise<CellPage> {
    checkOptions('page', options, cellListOptionKinds)
    return readWithDeadline(this.#context.replicas, options, () =>
      pageOf(options.limit, (limit) => this.#list(options, { after: options.after, limit })),
    )
  }

  #list(options: CellListOptions, slice: ListSlice): AsyncGenerator<ListedCell> {
    const { namespace } = this
    return listCells(this.#context, { namespace, machine: 'vector' }, options, slice, (keys) =>
      readTogether(keys, (key) => this.#readKey(key), sumOfVectors),
    )
  }

  #readKey(key: Uint8Array): Promise<VectorReading | undefined> {
    return readVector(this.#context, { namespace: this.namespace, key })
  }
}

/** The write that adds integers to a cell. Their bounds are checked when it is sealed. */
export function vectorContribution(
  { random }: CellsContext,
  namespace: string,
  values: readonly number[],
  idempotencyKey: string | undefined,
  isSample = false,
): Omit<Contribution, 'name'> {
  return {
    place: { namespace, machine: 'vector', op: 'add' },
    content: idempotencyKey === undefined ? undefined : utf8(JSON.stringify(values)),
    seal: async (key, context, args) => {
      const expected = Math.floor(context.namespace.vector!.length / 2)
      if (isSample && values.length < 2 * expected) {
        throw new RangeError(
          `a sample of ${namespace} needs all ${expected} measurements, because a missing one would count as 0; pad it with zeros if the others are unused`,
        )
      }
      return sealVector(values, key, context, { random, args })
    },
  }
}

/** Reads and opens the cell under one stored key. Takes and returns what {@link readCell} does. */
export async function readVector(
  context: CellsContext,
  wanted: WantedCell,
  asked?: 'quorum',
): Promise<VectorReading | undefined> {
  const namespace = await findNamespace(context.view, wanted.namespace, 'vector')
  const state = await readCell(context, wanted, asked)
  if (state === undefined) return undefined
  const { cell, log, batchLeaf, batchRecord, treeSize } = state
  const secrets = await secretsOfSlices(context.keyring, log, namespace.keyset, cell.slices, batchLeaf)
  // The registry refuses vector namespaces without limits.
  const { length } = namespace.vector!
  const values = new Array<number>(length).fill(0)
  let count = 0
  for (const [i, slice] of cell.slices.entries()) {
    const sums = await openSlice(namespace, slice, secrets[i]!)
    for (const [at, sum] of sums.entries()) values[at]! += sum
    count += slice.count
  }
  const position = `${log.trusted.origin}#${batchLeaf}`
  return { values, count, position, treeSize, logTime: batchRecord.logTime }
}

/** Two facts hold for any `count` integers: a square has the parity of its root, and equal numbers have the smallest squares. */
function areSumsOfSamples(count: number, sum: bigint, squares: bigint): boolean {
  if (count === 1) return squares === sum * sum
  return (squares - sum) % 2n === 0n && squares >= sum && squares >= -sum && BigInt(count) * squares >= sum * sum
}

const sumOfVectors = (a: VectorReading, b: VectorReading) => ({
  values: a.values.map((value, i) => value + b.values[i]!),
})

async function sealVector(
  values: readonly number[],
  key: Uint8Array,
  { namespace, active }: SealContext,
  { random, args }: { readonly random: Random; readonly args: Uint8Array | undefined },
): Promise<SealedCommand> {
  const { length, maxAbs } = namespace.vector!
  if (values.length > length) throw new RangeError(`a vector of ${namespace.name} has at most ${length} values`)
  const outside = values.find((value) => Math.abs(value) > maxAbs)
  if (outside !== undefined) {
    throw new RangeError(`a value of ${namespace.name} must be between -${maxAbs} and ${maxAbs}, not ${outside}`)
  }
  const client = await loadBfvClient(namespace.suite as BfvSuiteNumber)
  const ciphertext = client.encrypt({ publicKey: active.version.publicKey!, values })
  return withBodies(startHead({ namespace, op: 'add', keyEpoch: active.keyEpoch, random, key, args }), { ciphertext })
}

/** All N slots are checked before any is used. */
async function openSlice(
  namespace: NamespaceDefinition,
  { count, sum, bound }: StoredSlice,
  secretKey: Uint8Array,
): Promise<number[]> {
  const { length, maxAbs, maxCount } = namespace.vector!
  if (count > maxCount || bound !== count * maxAbs) throw cellFailed()
  const client = await loadBfvClient(namespace.suite as BfvSuiteNumber)
  let slots: BigInt64Array
  try {
    slots = client.decrypt({ secretKey, ciphertext: sum })
  } catch (error) {
    // A transparent sum. Writers can make one, and it reveals nothing about the key.
    if (error instanceof CipherlogError && error.code.startsWith('ERR_GATE_')) throw cellFailed()
    throw error
  }
  const { n } = bfvSuites[namespace.suite as BfvSuiteNumber]
  let good = slots.length === n
  // No early end, so that the time of the check reveals nothing about the opened values.
  for (const [i, slot] of slots.entries()) {
    const most = i < length ? BigInt(bound) : 0n
    good = slot <= most && slot >= -most && good
  }
  if (!good) throw cellFailed()
  return [...slots.subarray(0, length)].map(Number)
}

function cellFailed(): CipherlogError {
  return new CipherlogError(
    'ERR_CELL_FAILED',
    'The cell does not open to a sum within its declared bounds: a writer broke them. Show nothing of it; have its writers checked and the key rotated.',
  )
}
