/** Confirms the keys that are read at the same time together, because each request costs every member a signature. */
import { valuesMax } from '@cipherlog/api'
import { errorCode, Semaphore, toHex } from '@cipherlog/core'
import type { ProvenPut } from '../proven-put.ts'
import type { ReadContext } from '../reader.ts'
import { ConfirmedRead, type Confirmers } from './confirmed-read.ts'

/** Reads in flight for one namespace. Further keys wait and share a request, so a single read never waits. */
const readsAtOnceMax = 4

interface Batch {
  /** By key in hex. */
  readonly keys: Map<string, Uint8Array>
  readonly puts: Promise<ReadonlyMap<string, ProvenPut>>
}

interface Queue {
  readonly turns: Semaphore
  /** The batch whose request is not sent yet. A later read must not join one that is, or it could miss a write. */
  open: Batch | undefined
}

export class ConfirmedKeys {
  readonly #context: ReadContext
  readonly #queues = new Map<string, Queue>()

  constructor(context: ReadContext) {
    this.#context = context
  }

  /** The newest command of a key; undefined if it has none. @throws as {@link ConfirmedRead.run} */
  async newest(namespace: string, key: Uint8Array, confirmers: Confirmers): Promise<ProvenPut | undefined> {
    const limit = this.#context.replicas.limitClock('readMsMax')
    const start = limit.monotonic()
    const read = async (keys: Uint8Array[]) => {
      const { puts } = await new ConfirmedRead(this.#context, { namespace, keys }, confirmers).run(limit, start)
      return new Map(puts.map((put) => [toHex(put.head.key!), put]))
    }
    const name = toHex(key)
    const batch = this.#openBatch(`${confirmers}/${namespace}`, read)
    batch.keys.set(name, key)
    try {
      return (await batch.puts).get(name)
    } catch (error) {
      // One locked key must not delay the reads that share its request.
      if (errorCode(error) !== 'ERR_KEYS_LOCKED' || batch.keys.size === 1) throw error
      return (await read([key])).get(name)
    }
  }

  #openBatch(name: string, read: (keys: Uint8Array[]) => Batch['puts']): Batch {
    const queue = this.#queues.get(name) ?? { turns: new Semaphore(readsAtOnceMax), open: undefined }
    this.#queues.set(name, queue)
    if (queue.open !== undefined && queue.open.keys.size < valuesMax) return queue.open
    const keys = new Map<string, Uint8Array>()
    const puts = queue.turns.take(async () => {
      // Lets the reads of the same tick join the batch.
      await Promise.resolve()
      if (queue.open?.keys === keys) queue.open = undefined
      return read([...keys.values()])
    })
    return (queue.open = { keys, puts })
  }
}
