/**
 * Statistics: writers add their rows up, and send the totals as one encrypted vector. Servers add the vectors, and a reader
 * computes its answers from the sum (docs/coding/statistics.md). Writers are trusted, as for all vectors.
 *
 * Invariant: one call of `add` is one command, so all of its rows count, or none.
 */
import { CipherlogError, errorCode, nearest, PolicyError, Semaphore, utf8 } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import { declaredNameOf, statisticsNamed, storedNameOf } from '@cipherlog/registry'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { callOptionKinds, withDeadline, type CallOptions } from '../model/deadline.ts'
import { keyMissing } from '../model/errors.ts'
import type { CellsContext } from '../sums/counter.ts'
import { readVector, vectorContribution } from '../sums/vector.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import type { Done } from '../write/done.ts'
import { addedUnder, keysOfFile } from '../sums/file-keys.ts'
import { checkKeyText, writeOptionKinds, type WriteOptions } from '../write/idempotency-key.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { Category, StatisticsDeclaration } from './declaration.ts'
import { addDigits, emptyTotals, layoutOf, toDigits, type Layout } from './layout.ts'
import { checkedCell, listParts, OpenParts, partName, type Part, type Series } from './parts.ts'
import type { Summary } from './summary.ts'
import { totalsOf } from './totals.ts'

type Fields<Declared, Value> = string extends keyof Declared ? unknown : { readonly [Name in keyof Declared]: Value }

/** A row has every declared field, and may have others. A measure can be decimal text. Null or empty text is a missing value. */
export type StatisticsRow<D extends StatisticsDeclaration = StatisticsDeclaration> = object &
  Fields<D['measures'], number | bigint | string | null> &
  (D extends { readonly groups: infer Groups } ? Fields<Groups, Category> : unknown)

export interface StatisticsAddOptions extends WriteOptions {
  /** The cell that gets the rows, such as a month: 0 to 1,000 bytes, blinded for servers. A reader can choose cells. Default: `''`. */
  readonly cell?: string | undefined
}

export interface StatisticsReadOptions extends CallOptions {
  /** Only the rows of these cells. Default: all cells. */
  readonly cells?: readonly string[] | undefined
  /** Gets the share that has been read, from 0 to 1. */
  readonly onProgress?: ((share: number) => void) | undefined
}

export interface StatisticsReading<D extends StatisticsDeclaration = StatisticsDeclaration> extends Summary<D> {
  /** The number of calls of `add` that count. */
  readonly contributions: number
  /** Those of `cells` to which nothing was added. */
  readonly emptyCells: readonly string[]
}

/** A file of rows. @internal */
export interface RowFile {
  /** Equal for an unchanged file, and different for a copy. Release 0.6.0 used it as the idempotency key. */
  readonly identity: string
  /** The hash of its bytes. It is called after the last row. */
  readonly digest: () => Uint8Array
}

const addOptionKinds: OptionKinds<StatisticsAddOptions> = { ...writeOptionKinds, cell: ['string'] }

const readOptionKinds: OptionKinds<StatisticsReadOptions> = {
  ...callOptionKinds,
  cells: ['Array'],
  onProgress: ['function'],
}

/** Parts that are fetched at the same time, each of 139 kB from every replica. */
const partsTogether = 8

/** Handles are made for single calls, so the open parts belong to their connection. */
const openPartsOf = new WeakMap<CellsContext, OpenParts>()

/** A handle for statistics, to which several writers add rows, and whose totals only its readers can open. */
export class Statistics<D extends StatisticsDeclaration = StatisticsDeclaration> {
  readonly name: string
  readonly #layout: Layout
  readonly #context: CellsContext

  constructor(name: string, declaration: D, context: CellsContext) {
    this.name = name
    this.#layout = layoutOf(declaration)
    this.#context = context
  }

  /**
   * Adds up to a million rows as one contribution, which takes 132 kB on each replica for ever. A reader can open each contribution.
   * @param options.idempotencyKey - makes it safe to repeat the call for eight days. A later repetition counts twice.
   * @throws InvalidRowError, and nothing is added; PolicyError `ERR_POLICY_NAMESPACE` if the statistics do not exist with this
   *   declaration; otherwise as `Kv.put`.
   */
  async add(
    rows: Iterable<StatisticsRow<D>> | AsyncIterable<StatisticsRow<D>>,
    options: StatisticsAddOptions = {},
  ): Promise<Done> {
    checkArgument('the rows of add()', rows, 'object')
    if (!(Symbol.iterator in rows || Symbol.asyncIterator in rows))
      throw new TypeError('add() takes an array or a stream of rows; collect many, because each call stores 132 kB')
    checkOptions('add', options, addOptionKinds)
    if (options.idempotencyKey !== undefined) checkKeyText(options.idempotencyKey)
    return this.#add(rows, options)
  }

  /**
   * As {@link Statistics.add}, under a key that is made from the bytes of a file. For eight days, the same file is a duplicate.
   * @throws RejectedError `ERR_REJECTED_REPEATED` for another file with those bytes, because equal batches can be real.
   * @internal
   */
  static addFile(to: Statistics, rows: AsyncIterable<object>, cell: string | undefined, file: RowFile): Promise<Done> {
    return to.#add(rows, { cell }, file)
  }

  async #add(
    rows: Iterable<object> | AsyncIterable<object>,
    options: StatisticsAddOptions,
    file?: RowFile,
  ): Promise<Done> {
    const cell = checkedCell(options.cell ?? '')
    const context = this.#context
    const { writer, names } = context
    const openParts = openPartsOf.get(context) ?? new OpenParts(context)
    openPartsOf.set(context, openParts)
    return withDeadline(writer.clock, options, async (deadline) => {
      // The rows are taken at once. A caller may reuse its array, and a stream may fail before anybody listens.
      const digits = toDigits(this.#layout, await totalsOf(this.#layout, rows, deadline?.signal))
      const { name } = await writer.contexts.beforeSending(deadline, () => this.#namespace())
      let tried: [series: Series, number: number] | undefined
      const storedAs = async ({ namespace, active: { keyEpoch } }: SealContext): Promise<string> => {
        const series = { namespace, cell, keyEpoch }
        tried = [series, await writer.contexts.beforeSending(deadline, () => openParts.of(series))]
        return partName(...tried)
      }
      const [idempotencyKey, ...formerKeys] = file
        ? await writer.contexts.beforeSending(deadline, () => keysOfFile(writer, file.digest(), cell))
        : [options.idempotencyKey]
      let contribution = { ...vectorContribution(context, name, digits, idempotencyKey), name: cell, storedAs }
      if (file !== undefined) {
        const ofRelease = await addedUnder(writer, file.identity, contribution, deadline)
        if (ofRelease !== undefined) return ofRelease
        contribution = { ...contribution, content: utf8(JSON.stringify([digits, file.identity])) }
        for (const key of formerKeys) {
          const earlier = await addedUnder(writer, key, contribution, deadline)
          if (earlier !== undefined) return earlier
        }
      }
      for (;;) {
        try {
          return await names.contribute(contribution, { deadline, idempotencyKey, isRetried: true })
        } catch (error) {
          // Never on `ERR_REJECTED_LIMIT`, which a quota gives too.
          if (errorCode(error) !== 'ERR_REJECTED_ROTATION_DUE') throw error
          openParts.atLeast(tried![0], tried![1] + 1)
        }
      }
    })
  }

  /**
   * Reads the totals from a quorum of replicas, verifies them against cosigned checkpoints, and opens them in this process. They
   * include every contribution that was acknowledged before the call. Do not show results or errors to a writer you do not trust.
   * @throws CipherlogError `ERR_KEY_MISSING` if the keyring lacks a key of these cells; `ERR_CELL_FAILED`, `ERR_CELL_NO_SAMPLES` if a
   *   writer has spoilt the cell in `details.cell`; PolicyError `ERR_POLICY_NAMESPACE` as {@link Statistics.add}.
   */
  async read(options: StatisticsReadOptions = {}): Promise<StatisticsReading<D>> {
    checkOptions('read', options, readOptionKinds)
    const cells = options.cells && new Set(Array.from(options.cells, checkedCell))
    const [context, layout] = [this.#context, this.#layout]
    return readWithDeadline(context.replicas, options, async (signal) => {
      const { namespace, parts } = await this.#parts(signal, cells)
      const [totals, empty, turns] = [emptyTotals(layout), new Set(cells), new Semaphore(partsTogether)]
      let [contributions, partsRead, hasFailed] = [0, 0, false]
      const take = async ({ key, cell }: Part): Promise<void> => {
        if (hasFailed) return
        try {
          signal?.throwIfAborted()
          // One replica could prove an older state of the part.
          const reading = await readVector(context, { namespace, key }, 'quorum')
          if (reading !== undefined) {
            addDigits(layout, totals, reading)
            contributions += reading.count
            if (cell !== undefined) empty.delete(cell)
          }
          if (!hasFailed) options.onProgress?.(++partsRead / parts.length)
        } catch (error) {
          hasFailed = true
          throw withCell(error, this.name, cell)
        }
      }
      await Promise.all(parts.map((part) => turns.take(() => take(part))))
      const { summaryOf } = await import('./summary.ts')
      return { ...(summaryOf(layout, totals) as Summary<D>), contributions, emptyCells: [...empty] }
    })
  }

  /**
   * Returns the names of the cells, sorted. One replica cannot leave one out.
   * @throws CipherlogError `ERR_KEY_MISSING` if a name cannot be opened; otherwise as {@link Statistics.read}.
   */
  async cells(options: CallOptions = {}): Promise<string[]> {
    checkOptions('cells', options, callOptionKinds)
    return readWithDeadline(this.#context.replicas, options, async (signal) => {
      const { namespace, parts } = await this.#parts(signal)
      const cells = new Set<string>()
      for (const { key, cell } of parts) {
        if (cell !== undefined) cells.add(cell)
        else if ((await readVector(this.#context, { namespace, key }, 'quorum')) !== undefined)
          throw keyMissing(`the key for the name of a cell of ${this.name}`)
      }
      return [...cells].sort()
    })
  }

  async #parts(
    signal: AbortSignal | undefined,
    cells?: ReadonlySet<string>,
  ): Promise<{ namespace: string; parts: Part[] }> {
    const { name } = this
    const namespace = await this.#namespace()
    const parts = await listParts(this.#context, namespace, signal, cells).catch((error: unknown) => {
      // Replicas know only the stored name.
      if (error instanceof PolicyError) error.message = error.message.replace(namespace.name, name)
      throw error
    })
    // The registry is now as new as a quorum's, and may show a second declaration.
    return { namespace: (await this.#namespace()).name, parts }
  }

  /** @throws PolicyError `ERR_POLICY_NAMESPACE` unless the name has exactly this declaration. */
  async #namespace(): Promise<NamespaceDefinition> {
    const { view } = this.#context
    const { hash, vector } = this.#layout
    const name = declaredNameOf({ name: this.name, machine: 'vector' }) ?? this.name
    const stored = storedNameOf(name, hash)
    const own = await view.find(({ registry }) => registry.namespace(stored))
    const { registry } = view.current
    const all = statisticsNamed(registry, name)
    const refuse = (message: string): never => {
      throw new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace: this.name } })
    }
    if (all.length === 0) {
      const other = registry.namespace(name)
      if (other !== undefined) refuse(`The namespace ${name} is a ${other.machine}, and holds no statistics.`)
      const near = nearest(
        name,
        registry.namespaces().flatMap((each) => declaredNameOf(each) ?? []),
      )
      const meant = near === undefined ? '' : `did you mean ${near}? Else `
      refuse(`The log has no statistics ${name}; ${meant}have an operator apply a schema that declares them.`)
    }
    const fits = own?.vector?.length === vector.length && own.vector.maxAbs === vector.maxAbs
    if (!fits || (this.name !== name && this.name !== stored))
      refuse(`The statistics ${name} were created with another declaration. Use that one, or choose a new name.`)
    if (all.length > 1 && this.name === name)
      refuse(
        `The statistics ${name} have ${all.length} declarations, so this one may not cover all rows. Choose a new name. The rows of this one are under the name ${stored}.`,
      )
    return own!
  }
}

/** Names the cell that a writer has spoilt, so that the reader can leave it out. */
function withCell(error: unknown, name: string, cell: string | undefined): unknown {
  const code = errorCode(error)
  if (code !== 'ERR_CELL_FAILED' && code !== 'ERR_CELL_NO_SAMPLES') return error
  return new CipherlogError(
    code,
    `A writer has spoilt a cell of ${name}. Read the others with the option cells, and do not tell the writers which one failed.`,
    { cause: error, details: cell === undefined ? {} : { cell } },
  )
}
