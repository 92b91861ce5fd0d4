/**
 * An LRU cache of the positions of keys, by namespace and key.
 *
 * The data is kept in typed arrays. As strings in a Map, 65,536 changing keys add a tenth to the client's cost of a
 * write. The table uses open addressing with linear probing (Knuth, TAOCP 3, §6.4, algorithms L and R).
 *
 * Invariant: a position only grows.
 */
import { readU32, writeU32 } from '@cipherlog/core'
import { commandsPerBundleMax } from '@cipherlog/format'

export interface Position {
  readonly leaf: number
  readonly command: number
}

export interface KeyPosition extends Position {
  readonly namespace: string
  readonly key: Uint8Array
}

/** Whether `a` lies before `b` on the log. */
export function isBefore(a: Position, b: Position): boolean {
  return a.leaf < b.leaf || (a.leaf === b.leaf && a.command < b.command)
}

/**
 * The last position that a leaf can have. It is remembered for a write that a transaction has prepared in that leaf, until
 * the write's own position is known.
 */
export function endOfLeaf(leaf: number): Position {
  return { leaf, command: commandsPerBundleMax - 1 }
}

/** No slot. */
const none = -1
/** The number of the namespace, in front of the key. */
const numberBytes = 4
const keyBytesMax = 512
/** The initial number of slots, and the initial bytes per slot. A blinded name has 33 bytes. */
const [slotsMin, idBytesMin] = [64, 40]

/**
 * The id being looked up: the namespace's number and the key. All code here is synchronous, so one buffer is enough.
 */
const wanted = new Uint8Array(numberBytes + keyBytesMax)

export class RecentKeys implements Iterable<KeyPosition> {
  readonly #max: number
  readonly #namespaces: string[] = []
  readonly #numbers = new Map<string, number>()
  /** Slots in use are 0 to `size` − 1. */
  #size = 0
  #oldest = none
  #newest = none
  /** For each slot: the id, its length and hash, and the position. */
  #ids = new Uint8Array(slotsMin * idBytesMin)
  #lengths = new Uint16Array(slotsMin)
  #hashes = new Int32Array(slotsMin)
  #leaves = new Float64Array(slotsMin)
  #commands = new Uint8Array(slotsMin)
  /** For each slot: its neighbours in order of use. */
  #before = new Int32Array(slotsMin)
  #after = new Int32Array(slotsMin)
  /** The hash table of slots. It has twice as many buckets as there are slots, so that probes are short. */
  #table = new Int32Array(2 * slotsMin).fill(none)

  /** @param max - how many keys are kept. */
  constructor(max: number) {
    this.#max = max
  }

  get size(): number {
    return this.#size
  }

  get(namespace: string, key: Uint8Array): Position | undefined {
    const length = this.#want(namespace, key)
    const slot = this.#table[this.#bucketOf(hashOf(length), length)]!
    return slot === none ? undefined : { leaf: this.#leaves[slot]!, command: this.#commands[slot]! }
  }

  /**
   * Records a use of the key at a position. A later position that is already known is kept.
   * @throws RangeError above 512 bytes.
   */
  record(namespace: string, key: Uint8Array, position: Position): void {
    const length = this.#want(namespace, key)
    const hash = hashOf(length)
    let slot = this.#table[this.#bucketOf(hash, length)]!
    if (slot === none) {
      slot = this.#freeSlot(length)
      this.#table[this.#bucketOf(hash, length)] = slot
      const at = slot * this.#idBytes
      for (let i = 0; i < length; i++) this.#ids[at + i] = wanted[i]!
      this.#lengths[slot] = length
      this.#hashes[slot] = hash
      this.#leaves[slot] = position.leaf
      this.#commands[slot] = position.command
    } else {
      const known = { leaf: this.#leaves[slot]!, command: this.#commands[slot]! }
      if (isBefore(known, position)) {
        this.#leaves[slot] = position.leaf
        this.#commands[slot] = position.command
      }
      this.#unlink(slot)
    }
    this.#before[slot] = this.#newest
    this.#after[slot] = none
    if (this.#newest === none) this.#oldest = slot
    else this.#after[this.#newest] = slot
    this.#newest = slot
  }

  /** Iterates from the least recently used key. A yielded key is valid until the next {@link RecentKeys.record}. */
  *[Symbol.iterator](): Generator<KeyPosition> {
    for (let slot = this.#oldest; slot !== none; slot = this.#after[slot]!) {
      const at = slot * this.#idBytes
      yield {
        namespace: this.#namespaces[readU32(this.#ids, at)]!,
        key: this.#ids.subarray(at + numberBytes, at + this.#lengths[slot]!),
        leaf: this.#leaves[slot]!,
        command: this.#commands[slot]!,
      }
    }
  }

  get #idBytes(): number {
    return this.#ids.length / this.#lengths.length
  }

  /** Writes the id to {@link wanted}; returns its length. */
  #want(namespace: string, key: Uint8Array): number {
    if (key.length > keyBytesMax) throw new RangeError(`a key has at most ${keyBytesMax} bytes, not ${key.length}`)
    let number = this.#numbers.get(namespace)
    if (number === undefined) {
      number = this.#namespaces.push(namespace) - 1
      this.#numbers.set(namespace, number)
    }
    writeU32(wanted, 0, number)
    wanted.set(key, numberBytes)
    return numberBytes + key.length
  }

  /** The bucket that holds the wanted id, or would hold it. */
  #bucketOf(hash: number, length: number): number {
    const mask = this.#table.length - 1
    let bucket = hash & mask
    for (let slot = this.#table[bucket]!; slot !== none; slot = this.#table[bucket]!) {
      if (this.#hashes[slot] === hash && this.#isWanted(slot, length)) break
      bucket = (bucket + 1) & mask
    }
    return bucket
  }

  #isWanted(slot: number, length: number): boolean {
    if (this.#lengths[slot] !== length) return false
    const at = slot * this.#idBytes
    for (let i = 0; i < length; i++) if (this.#ids[at + i] !== wanted[i]) return false
    return true
  }

  /** A slot for an id of this length: a new one, or that of the least recently used key. */
  #freeSlot(length: number): number {
    const isFull = this.#size === this.#lengths.length && this.#size < this.#max
    if (isFull || length > this.#idBytes) {
      const slots = isFull ? Math.min(2 * this.#size, this.#max) : this.#lengths.length
      this.#resize(slots, Math.max(length, this.#idBytes))
    }
    if (this.#size < this.#max) return this.#size++
    const slot = this.#oldest
    this.#unlink(slot)
    this.#remove(slot)
    return slot
  }

  #unlink(slot: number): void {
    const [before, after] = [this.#before[slot]!, this.#after[slot]!]
    if (before === none) this.#oldest = after
    else this.#after[before] = after
    if (after === none) this.#newest = before
    else this.#before[after] = before
  }

  /** Removes a slot from the table, and moves up the entries that a probe would no longer find after the gap. */
  #remove(slot: number): void {
    const mask = this.#table.length - 1
    let gap = this.#hashes[slot]! & mask
    while (this.#table[gap] !== slot) gap = (gap + 1) & mask
    for (let bucket = (gap + 1) & mask; this.#table[bucket] !== none; bucket = (bucket + 1) & mask) {
      const home = this.#hashes[this.#table[bucket]!]! & mask
      if (((bucket - home) & mask) < ((bucket - gap) & mask)) continue
      this.#table[gap] = this.#table[bucket]!
      gap = bucket
    }
    this.#table[gap] = none
  }

  #resize(slots: number, idBytes: number): void {
    const [ids, idBytesBefore] = [this.#ids, this.#idBytes]
    const grown = <T extends { set(from: T): void }>(array: T, larger: T): T => (larger.set(array), larger)
    this.#ids = new Uint8Array(slots * idBytes)
    for (let slot = 0; slot < this.#size; slot++) {
      this.#ids.set(ids.subarray(slot * idBytesBefore, (slot + 1) * idBytesBefore), slot * idBytes)
    }
    this.#lengths = grown(this.#lengths, new Uint16Array(slots))
    this.#hashes = grown(this.#hashes, new Int32Array(slots))
    this.#leaves = grown(this.#leaves, new Float64Array(slots))
    this.#commands = grown(this.#commands, new Uint8Array(slots))
    this.#before = grown(this.#before, new Int32Array(slots))
    this.#after = grown(this.#after, new Int32Array(slots))
    const buckets = 2 ** Math.ceil(Math.log2(2 * slots))
    this.#table = new Int32Array(buckets).fill(none)
    for (let slot = 0; slot < this.#size; slot++) {
      let bucket = this.#hashes[slot]! & (buckets - 1)
      while (this.#table[bucket] !== none) bucket = (bucket + 1) & (buckets - 1)
      this.#table[bucket] = slot
    }
  }
}

/** FNV-1a of the wanted id. */
function hashOf(length: number): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < length; i++) hash = Math.imul(hash ^ wanted[i]!, 0x01000193)
  return hash | 0
}
