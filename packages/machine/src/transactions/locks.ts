/**
 * The locks of a group: the bundles that are prepared for transactions, and the keys that they hold
 * (docs/internals/design.md "Transactions across groups"). The state has each bundle with its bodies, so a snapshot
 * carries everything that a later leader needs to apply it.
 *
 * Invariants: all holders of a key have the same mode, and a write lock has one holder. The maps in memory equal the state.
 */
import { emptyBytes, encode, equalBytes } from '@cipherlog/core'
import { appendOperation, entryKinds, logEntry, type CommandHead, type Condition } from '@cipherlog/format'
import {
  lockModes,
  storedAborted,
  storedLock,
  storedWantedKeys,
  wantedKeysMax,
  type LockMode,
  type StoredLock,
} from '@cipherlog/format/transaction-state'
import { checkOperation, routingKeyOf } from '@cipherlog/registry'
import type { Proposal } from '../state/entry.ts'
import { stateKeys, transactionKeys, transactionPrefixes } from '../state/state-keys.ts'
import { decodeStored, mapKey, readStored, type State } from '../state/state.ts'

/** A key is reserved this long for a rejected writer to try again. Checks that overlap could otherwise keep it out forever. */
const reservedMs = 1_000

const tileLeaves = 256

/** The locks of one prepared bundle. */
export interface Lock extends StoredLock {
  /** SHA-256 of the signed bundle. */
  readonly digest: Uint8Array
}

export type LockedKey = StoredLock['keys'][number]

/** A locked key, with the digests of the bundles that hold it. */
export interface HeldKey extends LockedKey {
  readonly holders: ReadonlyMap<string, Uint8Array>
}

const abortedKey = (generation: number, leaf: number): Uint8Array =>
  stateKeys.aborted(generation, Math.floor(leaf / tileLeaves))

/** The keys that a command uses, with the lock that each needs. */
export function keysOf({ namespace, op, key }: CommandHead, condition: Condition | undefined): LockedKey[] {
  if (op === appendOperation) return [{ key: routingKeyOf(namespace, key), mode: lockModes.append }]
  if (key === undefined) return []
  const expectsValue = condition?.position !== undefined || condition?.unwrittenUntil !== undefined
  const checked = expectsValue ? lockModes.present : lockModes.absent
  const own = { key: routingKeyOf(namespace, key), mode: op === checkOperation ? checked : lockModes.write }
  const other = condition?.otherKey
  return other === undefined ? [own] : [own, { key: routingKeyOf(namespace, other), mode: checked }]
}

/** The field `aborted` of the leaf that ends these locks without a commit. Locks have no leaves under rules 7. */
export function abortedLeaves(ended: readonly Lock[]): number[] | undefined {
  const leaves = ended.flatMap(({ leaf }) => leaf ?? []).sort((a, b) => a - b)
  return leaves.length === 0 ? undefined : leaves
}

export class Locks {
  readonly #state: State
  /** By digest. */
  readonly #bundles = new Map<string, Lock>()
  readonly #keys = new Map<string, { key: Uint8Array; mode: LockMode; holders: Map<string, Uint8Array> }>()
  #reserved: readonly { key: Uint8Array; until: number }[]

  /** For a state without locks. */
  constructor(state: State) {
    this.#state = state
    this.#reserved = readStored(state, transactionKeys.reserved, storedWantedKeys) ?? []
  }

  static async open(state: State): Promise<Locks> {
    const locks = new Locks(state)
    for await (const [key, value] of state.iterate(transactionPrefixes.locks)) {
      locks.#index({ ...decodeStored(storedLock, value), digest: key.slice(1) })
    }
    return locks
  }

  /** The number of prepared bundles. */
  get size(): number {
    return this.#bundles.size
  }

  /** The order differs between replicas. */
  get all(): readonly Lock[] {
    return [...this.#bundles.values()]
  }

  /** The locks of a bundle; undefined if it holds none. */
  of(digest: Uint8Array): Lock | undefined {
    return this.#bundles.get(mapKey(digest))
  }

  /** @param key - a routing key. */
  held(key: Uint8Array): HeldKey | undefined {
    return this.#keys.get(mapKey(key))
  }

  get heldKeys(): Iterable<HeldKey> {
    return this.#keys.values()
  }

  /** A prepared bundle as its client sent it. */
  proposalOf({ digest }: Lock): Proposal {
    const [signed, body] = readStored(this.#state, transactionKeys.prepared(digest), logEntry)!
    return { kind: entryKinds.commandBundle, signed, body }
  }

  /** Whether no command can be rejected as `locked`. Commands then skip all other checks of this class. */
  isIdle(logTime: number): boolean {
    return this.#bundles.size === 0 && (this.#reserved.at(-1)?.until ?? -1) < logTime
  }

  /**
   * Whether a command may use a key now. A write that is blocked by read locks reserves the key, so that new readers
   * cannot starve it.
   * @param isPrepared - the command would lock the key.
   */
  admit({ key, mode }: LockedKey, isPrepared: boolean, logTime: number): boolean {
    const held = this.held(key)
    if (mode !== lockModes.write) {
      // A value can expire under its lock. A check that finds it absent must then wait for the checks that found it.
      const isShared = held === undefined || held.mode === mode
      return isShared && !(isPrepared && this.#isReserved(key, logTime))
    }
    if (held?.mode !== lockModes.write) this.#setReserved(key, held !== undefined, logTime)
    return held === undefined
  }

  /** Whether a subject or a partition may be erased now. It has many keys, so the erasure waits for all locks. */
  admitErasure(logTime: number): boolean {
    this.#setReserved(emptyBytes, this.size > 0, logTime)
    return this.size === 0
  }

  isErasureWaiting(logTime: number): boolean {
    return this.#isReserved(emptyBytes, logTime)
  }

  #isReserved(key: Uint8Array, logTime: number): boolean {
    return this.#reserved.some((each) => logTime <= each.until && equalBytes(each.key, key))
  }

  #setReserved(key: Uint8Array, isReserved: boolean, logTime: number): void {
    if (!isReserved && !this.#isReserved(key, logTime)) return
    const others = this.#reserved.filter((each) => logTime <= each.until && !equalBytes(each.key, key))
    const reserved = isReserved ? [...others, { key, until: logTime + reservedMs }].slice(-wantedKeysMax) : others
    this.#reserved = reserved
    if (reserved.length === 0) this.#state.delete(transactionKeys.reserved)
    else this.#state.put(transactionKeys.reserved, encode(storedWantedKeys, reserved))
  }

  /** Locks the keys of a bundle whose commands were all admitted. */
  take(lock: Lock, { signed, body }: Proposal): void {
    this.#state.put(transactionKeys.prepared(lock.digest), encode(logEntry, [signed, body]))
    this.#index(lock)
    this.update(lock)
  }

  /** Stores what the group has learned about a transaction. The keys stay the same. */
  update(lock: Lock): void {
    this.#bundles.set(mapKey(lock.digest), lock)
    this.#state.put(transactionKeys.lock(lock.digest), encode(storedLock, lock))
  }

  /** Ends a lock without a commit. One bit stays, so that a node can judge the bodies of the prepare without searching its trail. */
  abort(lock: Lock, generation: number): void {
    this.free(lock)
    if (lock.leaf === undefined) return
    const leaves = new Uint8Array(this.#abortedIn(generation, lock.leaf) ?? new Uint8Array(tileLeaves / 8))
    leaves[(lock.leaf % tileLeaves) >> 3]! |= 1 << (lock.leaf % 8)
    this.#state.put(abortedKey(generation, lock.leaf), encode(storedAborted, { leaves }))
  }

  /** Whether a leaf of this log, or of a predecessor, is a prepare whose bodies are not kept. */
  isAborted(generation: number, leaf: number): boolean {
    return ((this.#abortedIn(generation, leaf)?.[(leaf % tileLeaves) >> 3] ?? 0) & (1 << (leaf % 8))) !== 0
  }

  #abortedIn(generation: number, leaf: number): Uint8Array | undefined {
    return readStored(this.#state, abortedKey(generation, leaf), storedAborted)?.leaves
  }

  free({ digest, keys }: Lock): void {
    const name = mapKey(digest)
    this.#bundles.delete(name)
    for (const { key } of keys) {
      const holders = this.#keys.get(mapKey(key))?.holders
      holders?.delete(name)
      if (holders?.size === 0) this.#keys.delete(mapKey(key))
    }
    this.#state.delete(transactionKeys.lock(digest))
    this.#state.delete(transactionKeys.prepared(digest))
  }

  #index(lock: Lock): void {
    const name = mapKey(lock.digest)
    this.#bundles.set(name, lock)
    for (const { key, mode } of lock.keys) {
      const held = this.#keys.get(mapKey(key)) ?? { key, mode, holders: new Map() }
      // The bundle uses the key in two ways. Both were admitted, so no other bundle holds it.
      if (held.mode !== mode) held.mode = lockModes.write
      held.holders.set(name, lock.digest)
      this.#keys.set(mapKey(key), held)
    }
  }
}
