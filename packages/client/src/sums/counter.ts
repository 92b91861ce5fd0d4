/**
 * `counter`: sums of amounts that only the readers see. Each contribution is encrypted (ElGamal), with a proof that it
 * is in range. The proof is bound to its command.
 */
import { toHex, utf8, type Random } from '@cipherlog/core'
import { encryptElgamal } from '@cipherlog/crypto/seal'
import { rangeCircuits } from '@cipherlog/registry'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { checkedCellName } from '@cipherlog/value/content'
import { readableForms } from '@cipherlog/value/unicode-forms'
import { importCeremonyTransfer } from '#runtime'
import type { Keyring } from '../keys/keyring.ts'
import { contextOf, startHead, withBodies } from '../keys/seal-command.ts'
import { cancellable, withDeadline, callOptionKinds, type Deadline, type CallOptions } from '../model/deadline.ts'
import { pageOf, type ListSlice } from '../read/listing.ts'
import type { Reader } from '../read/reader.ts'
import { readEachWithDeadline, readWithDeadline } from '../transport/read-retries.ts'
import type { Replicas } from '../transport/replicas.ts'
import { findNamespace } from '../trust/namespaces.ts'
import type { RegistryView } from '../trust/registry-view.ts'
import type { Done } from '../write/done.ts'
import { writeOptionKinds, type WriteOptions } from '../write/idempotency-key.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { SealedCommand } from '../write/session.ts'
import type { Writer } from '../write/writer.ts'
import { listCells, cellListOptionKinds, type CellListOptions, type CellPage, type ListedCell } from './cell-listing.ts'
import type { CellNames } from './cell-names.ts'
import { readCell, secretsOfSlices, type CellState } from './cell-proof.ts'
import {
  contributionsOf,
  sumAt,
  contributionOptionKinds,
  type Contribution,
  type ContributionOptions,
} from './contributions.ts'
import { openSlice, rangeBits } from './open-slice.ts'
import type { LazyProver, ProveStage } from './prover.ts'
import type { RangeProver } from './range-prover.ts'
import { beginImport, nameOfImport, type NamedImport } from './file-keys.ts'

export interface CellsContext {
  readonly keyring: Keyring
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly reader: Reader
  readonly writer: Writer
  readonly prover: LazyProver
  readonly rangeProver: RangeProver
  readonly random: Random
  readonly names: CellNames
  /** The last opened sums, by namespace, key and epoch. The next search starts there. */
  readonly openedSums: Map<string, bigint>
}

export interface CounterReading {
  /** The sum of all contributions. */
  readonly value: bigint
  /** Number of contributions. */
  readonly count: number
  /** The position, `origin#leaf`, of the batch record that proves the sum. */
  readonly position: string
  /** The tree size of the checkpoint that proves the sum. */
  readonly treeSize: number
  /** Log time of the batch record, milliseconds. */
  readonly logTime: number
}

const addOptionKinds: OptionKinds<Parameters<Counter['add']>[1]> = {
  ...writeOptionKinds,
  cell: ['string', 'null'],
  hideSign: ['boolean'],
  onProgress: ['function'],
}

const readOptionKinds: OptionKinds<Parameters<Counter['read']>[0]> = {
  ...callOptionKinds,
  cell: ['string'],
  at: ['string'],
  onProgress: ['function'],
}

const sealOptionKinds: OptionKinds<Parameters<Counter['sealAdd']>[1]> = { cell: ['string'] }

/** A handle for a `counter` namespace, which holds encrypted sums of amounts that only its readers can open. */
export class Counter {
  readonly namespace: string
  readonly #context: CellsContext

  constructor(namespace: string, context: CellsContext) {
    this.namespace = namespace
    this.#context = context
  }

  /**
   * Adds an amount. A negative amount subtracts, as for a refund or a credit.
   * @param amount - 0 to 2^32 − 1, or −2^31 to −1; for a namespace with amounts of 16 bits 0 to 2^16 − 1, or −2^15 to −1.
   *   Negative amounts need a grant to `adjust`.
   * @param options.cell - the name of the sum, 0 to 1,024 bytes of UTF-8, blinded for servers; default: the namespace's
   *   default cell.
   * @param options.hideSign - by default, servers see whether an amount may be negative. If this is true for all
   *   amounts, they cannot tell which ones are. Such an amount must be below 2^31.
   * @param options.onProgress - called with the progress of the proof.
   * @param options.idempotencyKey - makes it safe to repeat the call for eight days: see {@link WriteOptions}.
   * @param options.signal - also stops the proof, with `ERR_PROVE_ABORTED`.
   * @throws RangeError outside the range, before anything is encrypted.
   * @throws CipherlogError `ERR_PROVE_*`, and `ERR_PROVER_MISSING` for a Groth16 circuit; otherwise as `Kv.put`.
   */
  async add(
    amount: bigint,
    options: WriteOptions &
      CallOptions & {
        readonly cell?: string
        readonly hideSign?: boolean
        readonly onProgress?: (stage: ProveStage) => void
      } = {},
  ): Promise<Done> {
    checkOptions('add', options, addOptionKinds)
    const { writer, names } = this.#context
    const { idempotencyKey, onProgress } = options
    const op = amount < 0n || options.hideSign === true ? 'adjust' : 'add'
    checkAmount(amount, op, 32)
    const name = checkedCellName(options.cell ?? '')
    const place = { namespace: this.namespace, machine: 'counter', op } as const
    return withDeadline(writer.clock, options, async (deadline) => {
      const seal = (key: Uint8Array, context: SealContext, args: Uint8Array | undefined) =>
        this.#seal(amount, op, key, context, { onProgress, deadline, args })
      return names.contribute({ place, name, content: utf8(String(amount)), seal }, { deadline, idempotencyKey })
    })
  }

  /** As {@link nameOfImport}. @internal */
  static nameOfImport(
    to: Counter,
    digest: Uint8Array,
    keysUnder: (name: string) => AsyncIterable<readonly string[]>,
  ): Promise<string> {
    return nameOfImport(to.#context.writer, to.namespace, digest, keysUnder)
  }

  /** As {@link beginImport}. @internal */
  static beginImport(to: Counter, named: NamedImport): Promise<() => Promise<void>> {
    return beginImport(to.#context.writer, to.namespace, named)
  }

  /** Encrypts and proves an amount without sending it. */
  async sealAdd(amount: bigint, options: { readonly cell?: string } = {}): Promise<SealedCommand> {
    checkOptions('sealAdd', options, sealOptionKinds)
    const { reader, writer } = this.#context
    const key = reader.names.keyOf(this.namespace, checkedCellName(options.cell ?? ''))
    const sealContext = await writer.contexts.of({ namespace: this.namespace, machine: 'counter', op: 'add', key })
    return this.#seal(amount, 'add', key, sealContext, {})
  }

  /**
   * Reads a sum, verifies it against a cosigned checkpoint, and opens it by a search in this process. A sum up to 2^35
   * takes 0.1 s of CPU time. A sum up to 2^54, the total of four million of the largest amounts, takes 2 s on average.
   * Larger sums take minutes (docs/reference/performance.md "Opening a sum"). Returns undefined if the replica knows no
   * such cell.
   * @param options.at - returns the sum as it was at this position, which can be the `position` of any read or write. This
   *   fetches all contributions of the cell, as {@link Counter.contributions} does. The result is undefined if the cell had
   *   none then. Its `position`, `treeSize` and `logTime` are those of the current sum, from which it is derived.
   * @param options.onProgress - called with the probability, 0 to 1, that the sum would have been found by now if it is
   *   in the range being searched.
   * @throws CipherlogError `ERR_KEY_MISSING` if the keyring lacks the key of a slice; `ERR_OPEN_OUT_OF_RANGE`;
   *   `ERR_REPLICA_BEHIND`; VerificationError `ERR_VERIFY_*`.
   */
  async read(
    options: CallOptions & {
      readonly cell?: string
      readonly at?: string | undefined
      readonly onProgress?: (fraction: number) => void
    } = {},
  ): Promise<CounterReading | undefined> {
    checkOptions('read', options, readOptionKinds)
    const { cell = '', at, onProgress } = options
    checkedCellName(cell)
    return readWithDeadline(this.#context.replicas, options, (signal) => {
      const progress = (fraction: number): void => {
        // An abort also ends the search, which could take minutes.
        signal?.throwIfAborted()
        onProgress?.(fraction)
      }
      const { reader } = this.#context
      const read = (key: Uint8Array) =>
        at === undefined
          ? this.#readKey(key, progress)
          : sumAt(
              this.#context,
              { namespace: this.namespace, key },
              at,
              (state) => this.#open(state, progress),
              progress,
              signal,
            )
      return readForms(reader, this.namespace, cell, read, sumOfValues)
    })
  }

  /**
   * Yields the contributions to a cell with amount, writer and time, the newest first. Each one is proven. An iteration that
   * runs to its end has also proven that none is missing, because the cell's number of contributions is under a checkpoint.
   * The replicas only claim that this state of the cell is the newest, or that there is no such cell.
   * @throws VerificationError `ERR_VERIFY_CONTRIBUTIONS` at the end, if the replicas did not return all of them; otherwise as
   *   `Kv.history`.
   */
  contributions(options: ContributionOptions = {}): AsyncGenerator<Contribution> {
    checkOptions('contributions', options, contributionOptionKinds)
    const { cell = '', until } = options
    const name = checkedCellName(cell)
    return readEachWithDeadline<Contribution>(this.#context.replicas, options, ({ last, limit }, left) =>
      contributionsOf(this.#context, this.namespace, name, { until, limit, after: last?.position }, left),
    )
  }

  /**
   * Returns the total of several cells, each read and proven as by {@link Counter.read}. A cell without contributions
   * counts as 0. Position and time are those of the oldest reading. Returns undefined if none of the cells exists.
   */
  async total(cells: readonly string[], options: CallOptions = {}): Promise<CounterReading | undefined> {
    checkArgument('the cells of total()', cells, 'Array')
    checkOptions('total', options, callOptionKinds)
    const { timeoutMs, signal } = options
    const readings = await Promise.all([...new Set(cells)].map((cell) => this.read({ cell, timeoutMs, signal })))
    return readings.reduce(
      (all, next) => (all === undefined || next === undefined ? (all ?? next) : joined(all, next, sumOfValues)),
      undefined,
    )
  }

  /**
   * Yields the cells that have contributions, in an arbitrary but stable order. A cell that exists throughout the
   * iteration appears exactly once, whatever is written meanwhile. One replica claims that none is missing, but this is
   * not proven.
   * @param options.values - also reads each sum, as {@link Counter.read} does. It does not add in what earlier releases
   *   stored under another Unicode form of a name.
   * @throws RangeError on invalid options; otherwise as {@link Counter.read}.
   */
  list(options: CellListOptions & { readonly values: true }): AsyncGenerator<ListedCell & CounterReading>
  list(options?: CellListOptions): AsyncGenerator<ListedCell>
  list(options: CellListOptions = {}): AsyncGenerator<ListedCell> {
    checkOptions('list', options, cellListOptionKinds)
    return readEachWithDeadline<ListedCell>(this.#context.replicas, options, ({ last, limit }, left) =>
      this.#list(options, { after: last?.cursor ?? options.after, limit }, left),
    )
  }

  /** Returns one page of {@link Counter.list}. `limit` defaults to 256. */
  page(options: CellListOptions & { readonly values: true }): Promise<CellPage<ListedCell & CounterReading>>
  page(options?: CellListOptions): Promise<CellPage>
  async page(options: CellListOptions = {}): Promise<CellPage> {
    checkOptions('page', options, cellListOptionKinds)
    return readWithDeadline(this.#context.replicas, options, (signal) =>
      pageOf(options.limit, (limit) => this.#list(options, { after: options.after, limit }, signal)),
    )
  }

  /** @param left - also ends searches, which could take minutes. */
  #list(options: CellListOptions, slice: ListSlice, left: AbortSignal | undefined): AsyncGenerator<ListedCell> {
    const { namespace } = this
    const read = (key: Uint8Array) => this.#readKey(key, () => left?.throwIfAborted())
    return listCells(this.#context, { namespace, machine: 'counter' }, options, slice, (keys) =>
      readTogether(keys, read, sumOfValues),
    )
  }

  async #readKey(key: Uint8Array, onProgress?: (fraction: number) => void): Promise<CounterReading | undefined> {
    await findNamespace(this.#context.view, this.namespace, 'counter')
    const state = await readCell(this.#context, { namespace: this.namespace, key })
    return state && this.#open(state, onProgress)
  }

  async #open(state: CellState, onProgress?: (fraction: number) => void): Promise<CounterReading> {
    const { view, openedSums } = this.#context
    const namespace = await findNamespace(view, this.namespace, 'counter')
    const { cell, log, batchLeaf, batchRecord, treeSize } = state
    const secrets = await secretsOfSlices(this.#context.keyring, log, namespace.keyset, cell.slices, batchLeaf)
    const bits = rangeBits(namespace.circuit)
    let [value, count] = [0n, 0]
    for (const [i, slice] of cell.slices.entries()) {
      const cacheKey = `${this.namespace}#${toHex(cell.key)}/${slice.keyEpoch}`
      const near = openedSums.get(cacheKey) ?? 0n
      const opened = await openSlice(slice, { secretKey: secrets[i]!, bits, near, onProgress })
      openedSums.set(cacheKey, opened)
      value += opened
      count += slice.count
    }
    const position = `${log.trusted.origin}#${batchLeaf}`
    return { value, count, position, treeSize, logTime: batchRecord.logTime }
  }

  async #seal(
    amount: bigint,
    op: 'add' | 'adjust',
    key: Uint8Array,
    { identity, proven, namespace, active }: SealContext,
    options: {
      readonly onProgress?: ((stage: ProveStage) => void) | undefined
      readonly deadline?: Deadline | undefined
      readonly args?: Uint8Array | undefined
    },
  ): Promise<SealedCommand> {
    const { random, prover, rangeProver, replicas } = this.#context
    const { registry } = proven
    const { circuit = '' } = namespace
    const bits = rangeBits(circuit)
    checkAmount(amount, op, bits, ` of ${this.namespace}`)
    // The circuit proves a range that starts at 0. Replicas subtract the shift that is added here.
    const shifted = op === 'adjust' ? amount + 2n ** BigInt(bits - 1) : amount
    const publicKey = active.version.publicKey!
    const accepted = registry.circuit(circuit)
    const head = startHead({
      namespace,
      op,
      keyEpoch: active.keyEpoch,
      random,
      key,
      circuit,
      args: options.args,
    })
    const { onProgress, deadline } = options
    const context = contextOf(registry.cluster, identity.client, head)
    if (rangeCircuits.includes(circuit)) {
      const job = { bits, publicKey, context, amount: Number(shifted) }
      return withBodies(head, await cancellable(deadline, (signal) => rangeProver.prove(job, signal, onProgress)))
    }
    const { ciphertext, randomness } = encryptElgamal({ publicKey, amount: shifted, random })
    const witness = {
      bits,
      amount: shifted,
      randomness,
      publicKey,
      ciphertext,
      context,
      verificationKey: accepted?.verificationKey,
    } as const
    // A development cluster has no ceremony, and uses the proving keys of this release.
    const sha256 = accepted?.ceremony
    const ceremony = sha256 && (async () => (await importCeremonyTransfer()).ceremonyFile(replicas.nodeRoutes, sha256))
    const proof = await cancellable(deadline, async (signal) =>
      (await prover.get()).proveSealedAmount(witness, { onProgress, signal, ceremony }),
    )
    return withBodies(head, { ciphertext, proof })
  }
}

/**
 * Reads a cell under all forms of its name, because an earlier version may have used the form that was given.
 * @param read - the sum under a stored key.
 * @param add - adds two sums.
 */
export function readForms<T extends Reading>(
  reader: Reader,
  namespace: string,
  name: string,
  read: (key: Uint8Array) => Promise<T | undefined>,
  add: (a: T, b: T) => Partial<T>,
): Promise<T | undefined> {
  return reader.underNameKey(namespace, () => {
    const stored = readableForms(name).flatMap((form) => reader.names.keysOf({ namespace }, form))
    return readTogether(
      stored.map(({ key }) => key),
      read,
      add,
    )
  })
}

type Reading = Omit<CounterReading, 'value'>

/**
 * The sum of several cells of one name. Contributions under an earlier name key stay there.
 * @returns it as of the earliest of the batch records.
 */
export async function readTogether<T extends Reading>(
  keys: readonly Uint8Array[],
  read: (key: Uint8Array) => Promise<T | undefined>,
  add: (a: T, b: T) => Partial<T>,
): Promise<T | undefined> {
  let all: T | undefined
  for (const key of keys) {
    const next = await read(key)
    all = all === undefined || next === undefined ? (all ?? next) : joined(all, next, add)
  }
  return all
}

const sumOfValues = (a: CounterReading, b: CounterReading) => ({ value: a.value + b.value })

/** Two readings as one, as of the earlier of their batch records. */
function joined<T extends Reading>(a: T, b: T, add: (a: T, b: T) => Partial<T>): T {
  return { ...(b.logTime < a.logTime ? b : a), count: a.count + b.count, ...add(a, b) }
}

/** @throws RangeError if the circuit cannot prove the amount. */
function checkAmount(amount: bigint, op: 'add' | 'adjust', bits: number, of = ''): void {
  if (typeof amount !== 'bigint') throw new RangeError(`an amount${of} must be a bigint, such as 1999n`)
  const [least, end] = op === 'add' ? [0n, 2n ** BigInt(bits)] : [-(2n ** BigInt(bits - 1)), 2n ** BigInt(bits - 1)]
  if (amount >= least && amount < end) return
  const range = op === 'add' ? `0 to 2^${bits} - 1` : `-2^${bits - 1} to 2^${bits - 1} - 1`
  throw new RangeError(`an amount${of} must be ${range}; split a larger one`)
}
