/**
 * Sends reads that are made at the same time in one request. Callers need not know of each other.
 *
 * Reads of one namespace wait while {@link requestsAtOnceMax} requests are in flight, and are then sent together. So
 * batches grow with the load, and a single read never waits.
 */
import { CipherlogError, Semaphore, toHex } from '@cipherlog/core'
import { valuesMax, type ProvenCommand, type StoredValue } from '@cipherlog/api'
import { parseTlogProof } from '@cipherlog/merkle/verify'
import { type LeafVerifier } from '../verify/leaf-verifier.ts'
import { type Connection } from '../transport/connection.ts'

/** Requests in flight for one namespace and replica. With two, client and replica work at the same time. */
const requestsAtOnceMax = 2
/**
 * Reads in flight to a replica that answers one key at a time. With hundreds it would answer none for seconds, and
 * readers would consider it frozen.
 */
const singleReadsMax = 16

export interface ValueQuery {
  readonly namespace: string
  readonly key: Uint8Array
  readonly linearizable: boolean
}

export interface NewestValue {
  readonly value: ProvenCommand | undefined
  readonly appliedLeafCount: number
}

/** The shared answer for all callers that wait for one key. */
interface Waiting {
  readonly key: Uint8Array
  readonly leaf: number | undefined
  readonly answer: PromiseWithResolvers<NewestValue>
}

interface Batch {
  /** By key. */
  readonly waiting: Map<string, Waiting>
  requests: number
}

export class ValueBatches {
  readonly #verifier: Pick<LeafVerifier, 'ask'>
  readonly #batches = new WeakMap<Connection, Map<string, Batch>>()
  /** Replicas whose software answers one key at a time. */
  readonly #single = new WeakMap<Connection, Semaphore>()

  constructor(verifier: Pick<LeafVerifier, 'ask'>) {
    this.#verifier = verifier
  }

  /**
   * The newest value of a key, as the replica claims. Nothing in it is verified.
   * @param leaf - the leaf that probably holds it; undefined if the client remembers none.
   */
  value(connection: Connection, query: ValueQuery, leaf: number | undefined): Promise<NewestValue> {
    if (connection.values === undefined || this.#single.has(connection)) return this.#readOne(connection, query)
    const { namespace, key, linearizable } = query
    const batch = this.#batchOf(connection, `${namespace}/${linearizable}`)
    const name = toHex(key)
    let waiting = batch.waiting.get(name)
    if (waiting === undefined) {
      waiting = { key, leaf, answer: Promise.withResolvers() }
      batch.waiting.set(name, waiting)
      if (batch.requests < requestsAtOnceMax) void this.#run(connection, batch, { namespace, linearizable })
    }
    return waiting.answer.promise
  }

  #batchOf(connection: Connection, name: string): Batch {
    let batches = this.#batches.get(connection)
    if (batches === undefined) this.#batches.set(connection, (batches = new Map()))
    let batch = batches.get(name)
    if (batch === undefined) batches.set(name, (batch = { waiting: new Map(), requests: 0 }))
    return batch
  }

  async #run(connection: Connection, batch: Batch, query: Omit<ValueQuery, 'key'>): Promise<void> {
    batch.requests++
    // Lets the reads of the same tick join the batch.
    await Promise.resolve()
    while (batch.waiting.size > 0) {
      const taken: Waiting[] = []
      for (const [name, waiting] of batch.waiting) {
        batch.waiting.delete(name)
        if (taken.push(waiting) === valuesMax) break
      }
      await this.#ask(connection, taken, query)
    }
    batch.requests--
  }

  #readOne(connection: Connection, query: ValueQuery): Promise<NewestValue> {
    let semaphore = this.#single.get(connection)
    if (semaphore === undefined) this.#single.set(connection, (semaphore = new Semaphore(singleReadsMax)))
    return semaphore.take(() => readOne(connection, query))
  }

  /** Never rejects. Errors go to the waiting callers. */
  async #ask(connection: Connection, waiting: readonly Waiting[], query: Omit<ValueQuery, 'key'>): Promise<void> {
    const { namespace, linearizable } = query
    try {
      for (let done = 0; done < waiting.length;) {
        const rest = waiting.slice(done)
        const keys = rest.map(({ key }) => key)
        const { values, appliedLeafCount } = await this.#verifier.ask(
          (knownLeaves) => connection.values!({ namespace, linearizable, keys, knownLeaves }),
          rest.map(({ leaf }) => leaf),
        )
        for (const [i, value] of values.entries()) rest[i]!.answer.resolve({ value, appliedLeafCount })
        done += values.length
      }
    } catch (error) {
      const isOld = error instanceof CipherlogError && error.code === 'ERR_UNIMPLEMENTED'
      for (const { key, answer } of waiting) {
        if (isOld) answer.resolve(this.#readOne(connection, { ...query, key }))
        else answer.reject(error)
      }
    }
  }
}

async function readOne(connection: Connection, query: ValueQuery): Promise<NewestValue> {
  const { value, appliedLeafCount } = await connection.value(query)
  return { value: value && commandOf(value), appliedLeafCount }
}

function commandOf({ leaf, command, record, signed, ciphertext, tlogProof }: StoredValue): ProvenCommand {
  const parsed = tlogProof === '' ? undefined : parseTlogProof(tlogProof)
  const proof = parsed && { hashes: parsed.proof, checkpoint: parsed.checkpoint }
  // The checkpoint shows the generation.
  return { leaf: { generation: 0, leaf, record, signed, proof }, command, ciphertext }
}
