/** The stream of a base (format/src/base.ts). Replicas and replays use the same filter, so that their digests are equal. */
import { batchesOf, concatBytes, decode, DecodeError, emptyBytes, encode, readU32, writeU32 } from '@cipherlog/core'
import { sha256Stream } from '@cipherlog/crypto/hash'
import {
  isSnapshotEdge,
  logEntry,
  storedEnvelope,
  storedKeyEvent,
  storedQuarantine,
  storedValue,
  type SnapshotPair,
  type StoredValue,
} from '@cipherlog/format'
import { storedSuccessors } from '@cipherlog/format/group-state'
import type { Ledger } from '../ledger.ts'
import type { Proposal } from '../state/entry.ts'
import { storedEnvelopeOf } from '../state/envelopes.ts'
import { valueRecord, valuesAfterErasures } from '../state/erased-partitions.ts'
import { hasExpired, isGone } from '../state/newest-value.ts'
import { groupKeys, stateKeys, statePrefixes, transactionKeys, transactionPrefixes } from '../state/state-keys.ts'
import { decodeStored, type ReadableState, type State } from '../state/state.ts'
import { snapshotPairs } from './served-pairs.ts'

const [addresses, prepared] = [statePrefixes.memberAddresses[0], transactionPrefixes.prepared[0]]
const [quarantines, envelopes] = [statePrefixes.quarantines[0], statePrefixes.envelopes[0]]
const keptEntryBytes = stateKeys.keptEntry(0).length
const keyBytesMax = 2048
/** Far above the largest record, which is the sum of a vector. */
const pairBytesMax = 64 * 1024 * 1024

function valueInBase(kind: number | undefined, stored: Uint8Array): Uint8Array {
  if (kind === envelopes) return encode(storedEnvelope, { ...decodeStored(storedEnvelope, stored), wraps: emptyBytes })
  if (kind !== groupKeys.successors[0]) return stored
  const successors = decodeStored(storedSuccessors, stored).map((each) => ({ ...each, addresses: [] }))
  return encode(storedSuccessors, successors)
}

/** The part of the stream for these pairs of a snapshot. */
export function encodeBasePairs(pairs: readonly SnapshotPair[]): Uint8Array {
  const kept: SnapshotPair[] = []
  let length = 0
  for (const [key, stored] of pairs) {
    const [kind] = key
    if (kind === addresses || kind === prepared || isSnapshotEdge(key)) continue
    if (kind === quarantines && key.length === keptEntryBytes) continue
    const value = valueInBase(kind, stored)
    kept.push([key, value])
    length += 8 + key.length + value.length
  }
  const bytes = new Uint8Array(length)
  let at = 0
  for (const [key, value] of kept) {
    writeU32(bytes, at, key.length)
    writeU32(bytes, at + 4, value.length)
    bytes.set(key, at + 8)
    bytes.set(value, (at += 8 + key.length))
    at += value.length
  }
  return bytes
}

/** A ledger at a batch record, with its state. */
export interface LedgerState {
  readonly ledger: Pick<Ledger, 'role'>
  readonly state: ReadableState
}

/** @param time - what has expired by then is left out. */
export async function* baseStream({ ledger, state }: LedgerState, time: number): AsyncGenerator<Uint8Array> {
  for await (const pairs of batchesOf(snapshotPairs(state, ledger.role, time))) yield encodeBasePairs(pairs)
}

export async function digestOfStream(stream: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const hash = sha256Stream()
  for await (const piece of stream) hash.update(piece)
  return hash.digest()
}

/** Puts the pairs of a stream into a state, and passes the stream on. @throws DecodeError */
export async function* loadBaseStream(
  stream: AsyncIterable<Uint8Array>,
  state: Pick<State, 'put'>,
): AsyncGenerator<Uint8Array> {
  let rest: Uint8Array = emptyBytes
  for await (const piece of stream) {
    rest = concatBytes(rest, piece)
    while (rest.length >= 8) {
      const value = 8 + readU32(rest, 0)
      const end = value + readU32(rest, 4)
      if (value === 8 || value > 8 + keyBytesMax || end > pairBytesMax)
        throw new DecodeError('ERR_DECODE_LIMIT', 'A pair of the base has an impossible length.')
      if (end > rest.length) break
      state.put(rest.slice(8, value), rest.slice(value, end))
      rest = rest.subarray(end)
    }
    yield piece
  }
}

/** The first quarantined leaf whose quarantine is still to come. */
export async function leafAwaitingQuarantine(state: ReadableState): Promise<number | undefined> {
  for await (const [, value] of state.iterate(statePrefixes.quarantines)) {
    const { leaf, recorded, kept } = decodeStored(storedQuarantine, value)
    if ((recorded ?? kept) === undefined) return leaf
  }
  return undefined
}

/** Gives a lock its bundle again, which a base leaves out. */
export function putPrepared(state: State, digest: Uint8Array, { signed, body }: Omit<Proposal, 'kind'>): void {
  state.put(transactionKeys.prepared(digest), encode(logEntry, [signed, body]))
}

/** The values in a log's own range that a read would return at a time. */
export async function* liveValues({ ledger, state }: LedgerState, time: number): AsyncGenerator<StoredValue> {
  const valueOf = valuesAfterErasures(state)
  const hasErased = ({ envelope }: Pick<StoredValue, 'envelope'>): boolean =>
    envelope !== undefined && storedEnvelopeOf(state, envelope)?.erased !== undefined
  for await (const pair of snapshotPairs(state, ledger.role, time)) {
    const bytes = pair[0][0] === statePrefixes.values[0] ? valueOf(pair) : undefined
    const value = bytes && decodeStored(storedValue, bytes)
    if (value !== undefined && !isGone(value, time, { hasErased })) yield value
  }
}

/** Whether a read of a name would need the command at this position. */
export function isNewestAt(
  state: ReadableState,
  { namespace, key }: { readonly namespace: string; readonly key: Uint8Array },
  position: Record<'generation' | 'leaf' | 'command', number>,
  time: number,
): boolean {
  const bytes = valueRecord(state, namespace, key)
  const value = bytes && decodeStored(storedValue, bytes)
  if (value === undefined || hasExpired(value, time)) return false
  const { generation = 0, leaf, command } = value
  return generation === position.generation && leaf === position.leaf && command === position.command
}

/** The envelopes whose wraps a reader may need, with the leaves at which they were written. */
export async function* neededEnvelopes(state: ReadableState): AsyncGenerator<{ id: Uint8Array; leaf: number }> {
  for await (const [key, value] of state.iterate(statePrefixes.envelopes)) {
    const { erased, rewrapped, leaf } = decodeStored(storedEnvelope, value)
    if (erased === undefined && rewrapped === undefined) yield { id: key.slice(1), leaf }
  }
}

/** The signed key events in the state of a root log. Nothing is verified. @throws DecodeError */
export async function keyEventsOfBase(stream: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
  const events: Uint8Array[] = []
  const put = (key: Uint8Array, value: Uint8Array): void => {
    if (key[0] === statePrefixes.keyEvents[0]) events.push(decode(storedKeyEvent, value).signed)
  }
  for await (const _ of loadBaseStream(stream, { put }));
  return events
}
