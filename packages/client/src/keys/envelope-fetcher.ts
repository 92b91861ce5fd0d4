/**
 * Fetches key envelopes from one log. Those that are needed at the same time share a request.
 *
 * Invariants: an envelope that a shared answer lacks is requested alone. Only that request says why it cannot be read, so one
 * erased or damaged envelope never fails the others. Nothing signs
 * wraps or the claim that they are erased, so an envelope counts as useless only if a quorum of members agrees.
 */
import type { EnvelopeBytes } from '@cipherlog/api'
import {
  CipherlogError,
  decode,
  DecodeError,
  equalBytes,
  errorCode,
  Semaphore,
  toHex,
  unlessThrown,
  VerificationError,
} from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { keyEnvelope, wraps as wrapsCodec, type KeyEnvelope, type Wrap } from '@cipherlog/format'
import { keyBefore } from '../model/key-before.ts'
import { isProblemOfValue } from '../model/value-problems.ts'
import type { Connection } from '../transport/connection.ts'
import { quorumRead } from '../transport/quorum-read.ts'
import { faultOf } from '../transport/faults.ts'
import { BehindError } from '../transport/replicas.ts'
import { SharedRequests } from '../transport/shared-requests.ts'
import type { OpenLog } from '../trust/logs.ts'

/** 64 wraps of 1.2 KB. */
const wrapsBytesMax = 131_072
/** Shared requests in flight for one namespace. With two, client and replica work at the same time. */
const sharedAtOnceMax = 2
/** Single requests in flight. With hundreds, a replica would look frozen. */
const singleAtOnceMax = 16

/** The envelope matches its id. The wraps are verified when they are opened. */
export interface FetchedEnvelope {
  readonly envelope: KeyEnvelope
  readonly wraps: readonly Wrap[]
}

/** By the id in hex. */
type Fetched = Map<string, FetchedEnvelope>

export class EnvelopeFetcher {
  readonly #log: OpenLog
  readonly #ofNamespace = new Map<string, SharedRequests<Uint8Array, Fetched>>()
  readonly #singles = new Semaphore(singleAtOnceMax)

  constructor({ view, replicas }: OpenLog) {
    this.#log = { view, replicas }
  }

  /**
   * Fetches an envelope for `use`. If it is erased or `use` finds a problem, the envelopes of a quorum are tried.
   * @param namespace - a namespace of the envelope's keyset. Without it, the envelope is requested alone.
   * @param isFinal - whether an error of `use` would be the same with any wraps.
   * @throws CipherlogError `ERR_ERASED`, `ERR_NOT_FOUND`; VerificationError `ERR_VERIFY_ENVELOPE`; BehindError if the members
   *   disagree; the error of `use`.
   */
  async fetchFor<T>(
    id: Uint8Array,
    namespace: string | undefined,
    use: (fetched: FetchedEnvelope) => T | Promise<T>,
    isFinal?: (error: CipherlogError) => boolean,
  ): Promise<T> {
    try {
      return await use(await this.#fetch(id, namespace))
    } catch (error) {
      if (!isErased(error) && (!isProblemOfValue(error) || isFinal?.(error) === true)) throw error
    }
    const errors: CipherlogError[] = []
    for (const answer of await this.#singles.take(() =>
      quorumRead(this.#log, 'quorum', (connection) => envelopeOn(connection, id)),
    )) {
      try {
        if (answer instanceof CipherlogError) errors.push(answer)
        else return await use(answer)
      } catch (error) {
        if (!isProblemOfValue(error)) throw error
        errors.push(error)
      }
    }
    if (errors.every(({ code }) => code === errors[0]!.code)) throw errors[0]!
    throw new BehindError(
      'The replicas disagree on a key envelope; read again, and check the replicas if this persists.',
    )
  }

  /**
   * The envelope with each rewrap that a member of a quorum holds for it, and that no second reader has confirmed.
   * @param namespace - a namespace of the envelope's keyset.
   */
  async offersOf(id: Uint8Array, namespace: string): Promise<FetchedEnvelope[]> {
    const query = { namespace, after: keyBefore(id).slice(0, id.length), max: 1, linearizable: true }
    const offerOn = async (connection: Connection): Promise<FetchedEnvelope[]> => {
      const [listed] = (await connection.envelopes(query)).envelopes
      if (listed?.offered === undefined || !equalBytes(envelopeIdOf(listed.fixed), id)) return []
      return [decodeEnvelope({ fixed: listed.fixed, wraps: listed.offered.wraps })]
    }
    return (await this.#singles.take(() => quorumRead(this.#log, 'quorum', offerOn))).flat()
  }

  async #fetch(id: Uint8Array, namespace: string | undefined): Promise<FetchedEnvelope> {
    if (namespace === undefined) return this.#fetchOne(id)
    let requests = this.#ofNamespace.get(namespace)
    if (requests === undefined) {
      requests = new SharedRequests(sharedAtOnceMax, (ids) => this.#fetchMany(namespace, ids))
      this.#ofNamespace.set(namespace, requests)
    }
    return (await requests.add(id)).get(toHex(id)) ?? this.#fetchOne(id)
  }

  async #fetchOne(id: Uint8Array): Promise<FetchedEnvelope> {
    const answer = await this.#singles.take(() => this.#log.replicas.read((connection) => envelopeOn(connection, id)))
    if (answer instanceof CipherlogError) throw answer
    return answer
  }

  async #fetchMany(namespace: string, ids: Uint8Array[]): Promise<Fetched> {
    const fetched: Fetched = new Map()
    if (ids.length === 1) return fetched.set(toHex(ids[0]!), await this.#fetchOne(ids[0]!))
    // An answer may end early because of its size.
    for (let rest = ids, before = Infinity; rest.length > 1 && rest.length < before;) {
      for (const answer of await this.#request(namespace, rest)) {
        unlessThrown(DecodeError, () => fetched.set(toHex(envelopeIdOf(answer.fixed)), decodeEnvelope(answer)))
      }
      before = rest.length
      rest = rest.filter((id) => !fetched.has(toHex(id)))
    }
    return fetched
  }

  #request(namespace: string, ids: Uint8Array[]): Promise<EnvelopeBytes[]> {
    return this.#log.replicas.read(async (connection) => {
      try {
        return await connection.envelopesById({ namespace, ids })
      } catch (error) {
        if (error instanceof CipherlogError && faultOf(error) !== 'transient') return []
        throw error
      }
    })
  }
}

export function envelopeIdOf(fixed: Uint8Array): Uint8Array {
  return labelledHash(labels.envelopeId, fixed)
}

/** The claim of an erasure is a result, because it is put to a quorum and not to one replica after another. */
async function envelopeOn(connection: Connection, id: Uint8Array): Promise<FetchedEnvelope | CipherlogError> {
  const answer = await connection
    .envelope(id)
    .catch((error: unknown) => (isErased(error) ? error : Promise.reject(error as Error)))
  if (answer instanceof CipherlogError) return answer
  if (equalBytes(envelopeIdOf(answer.fixed), id)) return decodeEnvelope(answer)
  throw new VerificationError('ERR_VERIFY_ENVELOPE', 'The replica returned the wrong envelope; ask another one.')
}

const isErased = (error: unknown): error is CipherlogError & { readonly code: 'ERR_ERASED' } =>
  errorCode(error) === 'ERR_ERASED'

function decodeEnvelope({ fixed, wraps }: EnvelopeBytes): FetchedEnvelope {
  return { envelope: decode(keyEnvelope, fixed, 1024), wraps: decode(wrapsCodec, wraps, wrapsBytesMax) }
}
