/** Key envelopes on the log: which commands may name them, and how readers get them. */
import { BoundedCache, concatBytes, decode, encode, equalBytes, tryDecode } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  keyEnvelope,
  storedEnvelope,
  suites,
  verdicts,
  wraps as wrapsCodec,
  type CommandBodies,
  type CommandHead,
  type KeyEnvelope,
  type StoredEnvelope,
  type StoredErasure,
  type StoredValue,
  type Verdict,
} from '@cipherlog/format'
import { hasExactly } from './head-parts.ts'
import { stateKeys, statePrefixes } from './state-keys.ts'
import { decodeStored, mapKey, readStored, type State, type Transaction } from './state.ts'

/** The operation that writes an envelope, in any namespace of its keyset. */
export const envelopeOperation = 'envelope'

export function storedEnvelopeOf(state: Pick<State, 'get'>, id: Uint8Array): StoredEnvelope | undefined {
  return readStored(state, stateKeys.envelope(id), storedEnvelope)
}

/** Whether the head of an envelope command has the right parts. Pure. */
export function acceptsEnvelope(cluster: Uint8Array, client: Uint8Array, head: CommandHead): boolean {
  if (head.suite !== suites.hpkeXwing || !hasExactly(head, ['args', 'wraps'])) return false
  const fixed = tryDecode(keyEnvelope, head.args!)
  return (
    fixed !== undefined &&
    equalBytes(fixed.cluster, cluster) &&
    equalBytes(fixed.client, client) &&
    equalBytes(fixed.keyset, head.keyset) &&
    fixed.keyEpoch === head.keyEpoch
  )
}

/** The value of a record that lets a subject find an envelope. All the information is in its key. */
const indexed = Uint8Array.of(1)

/** Whether a record lets a subject find an envelope: kind, keyset, length and bytes of the subject, id. */
export function isSubjectRecord(key: Uint8Array, value: Uint8Array): boolean {
  return key.length === 1 + 16 + 1 + (key[17] ?? 0) + 32 && equalBytes(value, indexed)
}

/** Stores an envelope. A second one of the same id is rejected, so that wraps cannot be replaced. */
export function applyEnvelope(
  state: Transaction,
  head: CommandHead,
  bodies: CommandBodies,
  at: Pick<StoredEnvelope, 'leaf' | 'logTime'>,
): Verdict {
  const id = labelledHash(labels.envelopeId, head.args!)
  if (storedEnvelopeOf(state, id) !== undefined) return verdicts.envelope
  state.put(
    stateKeys.envelope(id),
    encode(storedEnvelope, {
      envelope: decode(keyEnvelope, head.args!),
      // A replay from a trail has no wraps. They decide no verdict.
      wraps: bodies.wraps ?? new Uint8Array(0),
      ...at,
    }),
  )
  return verdicts.applied
}

/** Lets the subject of an applied envelope find it, so that it can be erased (rules 3). */
export function indexSubject(state: Transaction, { args }: CommandHead): void {
  const { keyset, subject } = decode(keyEnvelope, args!)
  if (subject === undefined) return
  state.put(concatBytes(stateKeys.subject(keyset, subject), labelledHash(labels.envelopeId, args!)), indexed)
}

/** Number of envelopes whose owners are kept in memory. */
const knownMax = 4096

/**
 * Decides which commands may name which envelope. Nearly every command names one, mostly the same again, so the owners
 * of committed envelopes are kept in memory. Invariant: the fixed part of a committed envelope never changes, and only
 * a log that has ended removes it.
 */
export class EnvelopeOwners {
  readonly #state: Pick<State, 'get'>
  readonly #known = new BoundedCache<string, KeyEnvelope>(knownMax)
  /** The last requested envelope, because the commands of a bundle name the same one. */
  #last: { readonly id: Uint8Array; readonly owner: KeyEnvelope } | undefined

  constructor(state: Pick<State, 'get'>) {
    this.#state = state
  }

  /** Whether `head` may name its envelope: the same client must have made it under the same keyset and epoch. */
  mayUse(transaction: Transaction, client: Uint8Array, { envelope: id, keyset, keyEpoch }: CommandHead): boolean {
    const owner = id && this.#ownerOf(transaction, id)
    return (
      owner !== undefined &&
      equalBytes(owner.client, client) &&
      equalBytes(owner.keyset, keyset) &&
      owner.keyEpoch === keyEpoch &&
      (owner.subject === undefined || storedEnvelopeOf(transaction, id!)!.erased === undefined)
    )
  }

  /** The subject of a committed envelope. */
  subjectOf(id: Uint8Array): Uint8Array | undefined {
    return this.#ownerOf(this.#state, id)?.subject
  }

  /** Whether an envelope has a subject. */
  hasSubject(transaction: Pick<Transaction, 'get'>, id: Uint8Array): boolean {
    return this.#ownerOf(transaction, id)?.subject !== undefined
  }

  /**
   * The position at which the subject of a committed envelope was erased; undefined if it was not, or if the root log
   * has handed it over.
   */
  erasedAt(id: Uint8Array): StoredErasure | undefined {
    const owner = this.#ownerOf(this.#state, id)
    return owner?.subject === undefined ? undefined : storedEnvelopeOf(this.#state, id)?.erased
  }

  /** Whether a value counts as absent because its subject was erased. */
  hasErased(value: Pick<StoredValue, 'envelope'>): boolean {
    return value.envelope !== undefined && this.erasedAt(value.envelope) !== undefined
  }

  #ownerOf(transaction: Pick<Transaction, 'get'>, id: Uint8Array): KeyEnvelope | undefined {
    if (this.#last !== undefined && equalBytes(this.#last.id, id)) return this.#last.owner
    const name = mapKey(id)
    const known = this.#known.get(name)
    if (known !== undefined) {
      // Copied, because the id is a view into a bundle, and a reference would keep the bundle in memory.
      this.#last = { id: id.slice(), owner: known }
      return known
    }
    const committed = storedEnvelopeOf(this.#state, id)
    // An envelope of the same bundle may still be undone. A rewrap is deleted when it is replaced or erased.
    if (committed === undefined || committed.madeBy !== undefined) return storedEnvelopeOf(transaction, id)?.envelope
    this.#known.set(name, committed.envelope)
    return committed.envelope
  }
}

/** Checks a body of wraps by decoding it: number, lengths, canonical form. @throws DecodeError */
export function checkWraps(bytes: Uint8Array): void {
  decode(wrapsCodec, bytes, 131_072)
}

/**
 * Every envelope of a state with its id and wraps. A backup keeps them beside the trail.
 * @param from - only envelopes at this leaf or later.
 */
export async function* storedEnvelopes(
  state: Pick<State, 'iterate'>,
  from = 0,
): AsyncGenerator<{ readonly id: Uint8Array; readonly wraps: Uint8Array }> {
  for await (const [key, value] of state.iterate(statePrefixes.envelopes)) {
    const { wraps, leaf } = decodeStored(storedEnvelope, value)
    // The wraps of an erased subject are gone, and a rewrap has a record of its own.
    if (wraps.length > 0 && leaf >= from) yield { id: key.slice(statePrefixes.envelopes.length), wraps }
  }
}

/**
 * Adds the wraps to the envelopes of a state that was computed from a trail.
 * @param wrapsOf - returns wraps by the envelope's id. The caller checks them against the digest that their writer
 *   signed.
 */
export async function fillWraps(state: State, wrapsOf: (id: Uint8Array) => Promise<Uint8Array>): Promise<void> {
  for await (const [key, value] of state.iterate(statePrefixes.envelopes)) {
    const { erased, rewrapped } = decodeStored(storedEnvelope, value)
    if (erased !== undefined || rewrapped !== undefined) continue
    const wraps = await wrapsOf(key.slice(statePrefixes.envelopes.length))
    checkWraps(wraps)
    state.put(key, encode(storedEnvelope, { ...decodeStored(storedEnvelope, value), wraps }))
  }
}

/**
 * Deletes rewraps that no envelope names. After a merge, an envelope may have been rewrapped or erased in only one of
 * the two states.
 */
export async function dropStrayRewraps(state: State): Promise<void> {
  const { envelopes: prefix } = statePrefixes
  for await (const [key, value] of state.iterate(prefix)) {
    const found = decodeStored(storedEnvelope, value)
    if (found.madeBy === undefined) continue
    const of = storedEnvelopeOf(state, labelledHash(labels.envelopeId, encode(keyEnvelope, found.envelope)))
    const id = key.subarray(prefix.length)
    const isNamed = [of?.offered, of?.rewrapped].some((named) => named !== undefined && equalBytes(named, id))
    if (!isNamed) state.delete(key)
  }
}
