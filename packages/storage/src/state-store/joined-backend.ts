/**
 * A state that reads some key ranges from another state, so that two states merge in a time that does not depend on
 * their sizes. The other state never changes. Its pairs are copied ("taken over") gradually, in order of key.
 *
 * Until a key is taken over, its changes are stored in this state under {@link changedPrefix}, and this state's value
 * under the key itself is ignored.
 *
 * Invariant: a part is taken over by one atomic write, which also records the progress. Its changes stay until
 * everything is taken over, because a reader may have begun before.
 */
import { array, bytes, concatBytes, decode, emptyBytes, encode, plainBytes, SerialQueue, tuple } from '@cipherlog/core'
import { bytesOfKey, keyOfBytes } from './keys.ts'
import type { Change, StateBackend } from './overlay-state-store.ts'
import { type KeyRange, type StateLocation, stateKeyBytesMax } from './state-store.ts'

/** The state's own keys begin with a letter. */
const changedPrefix = '\0'
/** The ranges that are still read from the other state. It is there until everything is taken over. */
export const joinedKey = Uint8Array.of(0)

/** Pairs in one write when everything is taken over at once. */
export const takenAtOnce = 10_000

/** Keys after `after` and before `to`, as strings (keys.ts). All begin with the same letter. */
interface OpenRange {
  readonly after: string
  readonly to: string
}

const storedRanges = array(tuple(bytes(1, stateKeyBytesMax), bytes(1, stateKeyBytesMax)), 8192)

function encodeRanges(ranges: readonly OpenRange[]): Uint8Array {
  return encode(
    storedRanges,
    ranges.map(({ after, to }): [Uint8Array, Uint8Array] => [bytesOfKey(after), bytesOfKey(to)]),
  )
}

/** The value of {@link joinedKey} before anything is taken over. */
export function wholeRanges(ranges: readonly KeyRange[]): Uint8Array {
  return encodeRanges(ranges.map(({ from, to }) => ({ after: keyBefore(keyOfBytes(from)), to: keyOfBytes(to) })))
}

/** The last possible key before one that has at least two bytes. */
function keyBefore(key: string): string {
  const last = key.charCodeAt(key.length - 1)
  if (last === 0) return key.slice(0, -1)
  return (key.slice(0, -1) + String.fromCharCode(last - 1)).padEnd(stateKeyBytesMax, '\xff')
}

type Pairs = AsyncIterable<readonly [Uint8Array, Uint8Array]>

/** The location of the other state. */
export interface OtherLocation {
  /** Frees its space. The other state is closed. */
  remove(): Promise<void>
  /**
   * Copies it for a copy of the joined state.
   * @returns false if `location` has a state, which must be replaced in one step.
   */
  copyTo(location: StateLocation): Promise<boolean>
}

export class JoinedBackend implements StateBackend {
  readonly #own: StateBackend
  readonly #other: StateBackend
  readonly #otherLocation: OtherLocation
  #ranges: readonly OpenRange[]
  /** Writes wait for each other. */
  readonly #queue = new SerialQueue()
  #isJoined = true
  /** Iterations that read the other state too. */
  #readers = 0
  #isOtherHere = true

  /** @param own - must contain {@link joinedKey}. */
  constructor(own: StateBackend, other: StateBackend, otherLocation: OtherLocation) {
    this.#own = own
    this.#other = other
    this.#otherLocation = otherLocation
    this.#ranges = decode(storedRanges, own.get(joinedKey)!).map(([after, to]) => ({
      after: keyOfBytes(after),
      to: keyOfBytes(to),
    }))
  }

  #isOther(key: string): boolean {
    return this.#ranges.some(({ after, to }) => key > after && key < to)
  }

  get(key: Uint8Array): Uint8Array | undefined {
    const text = keyOfBytes(key)
    if (!this.#isOther(text)) return this.#own.get(key)
    const changed = this.#own.get(bytesOfKey(changedPrefix + text))
    return changed === undefined ? this.#other.get(key) : changedValue(changed)
  }

  async *scrub(): AsyncGenerator<number> {
    for (const backend of [this.#own, this.#other]) yield* backend.scrub?.() ?? []
  }

  iterate(prefix: Uint8Array, after: Uint8Array = emptyBytes): Pairs {
    const ranges = this.#ranges
    const [text, start] = [keyOfBytes(prefix), keyOfBytes(after)]
    const isOther = (key: string): boolean => ranges.some((range) => key > range.after && key < range.to)
    const others = ranges
      .filter((range) => text === '' || text[0] === range.after[0])
      .map((range) => this.#shown(range, text || range.after[0]!, start))
    // Changes begin with a lower byte than all keys.
    const own = this.#own.iterate(prefix, start > '\x01' ? after : Uint8Array.of(1))
    const pairs = merge(
      filter(own, (key) => !isOther(key)),
      concatenate(others),
    )
    return others.length === 0 ? pairs : this.#counted(pairs)
  }

  #counted(pairs: Pairs): Pairs {
    this.#readers++
    const end = (): void => void this.#readers--
    return (async function* () {
      try {
        yield* pairs
      } finally {
        end()
      }
    })()
  }

  /** The pairs of a range that begin with `prefix` and come after `start`, with their changes. */
  #shown(range: OpenRange, prefix: string, start: string): Pairs {
    const after = start > range.after ? start : range.after
    // This iterator is opened first, so it still sees changes that are taken over later.
    const changes = this.#own.iterate(bytesOfKey(changedPrefix + prefix), bytesOfKey(changedPrefix + after))
    const pairs = this.#other.iterate(bytesOfKey(prefix), bytesOfKey(after))
    return merge(upTo(pairs, range.to), changedPairs(upTo(changes, changedPrefix + range.to)))
  }

  /** The other state may hold old bytes under any key, so it must be removed. */
  async purge(prefix: Uint8Array): Promise<boolean> {
    while (await this.takeOver(takenAtOnce));
    return (await this.#own.purge(prefix)) && !this.#isOtherHere
  }

  write(changes: Iterable<Change>): Promise<void> {
    return this.#queue.run(() => this.#own.write(this.#redirected(changes)))
  }

  *#redirected(changes: Iterable<Change>): Generator<Change> {
    for (const [key, value] of changes) {
      if (!this.#isOther(key)) yield [key, value]
      else yield [changedPrefix + key, value === undefined ? Uint8Array.of(0) : concatBytes(Uint8Array.of(1), value)]
    }
  }

  get isTakingOver(): boolean {
    return this.#ranges.length > 0
  }

  takeOver(pairsMax: number): Promise<boolean> {
    return this.#queue.run(async () => {
      const [range, ...others] = this.#ranges
      if (range === undefined) {
        if (this.#isJoined) await this.#finish()
        if (this.#readers === 0) await this.#leaveOther()
        return false
      }
      const letter = bytesOfKey(range.after[0]!)
      const after = bytesOfKey(range.after)
      const found = await first(this.#other.iterate(letter, after), range.to, pairsMax)
      const stale = await first(this.#own.iterate(letter, after), range.to, pairsMax)
      const end = found.end < stale.end ? found.end : stale.end
      const taken = new Map<string, Uint8Array | undefined>()
      for (const key of stale.pairs.keys()) taken.set(key, undefined)
      for (const [key, value] of found.pairs) taken.set(key, value)
      const changed = this.#own.iterate(
        bytesOfKey(changedPrefix + range.after[0]!),
        bytesOfKey(changedPrefix + range.after),
      )
      for await (const [key, value] of changed) {
        const text = keyOfBytes(key).slice(changedPrefix.length)
        if (text > end) break
        taken.set(text, changedValue(value))
      }
      const ranges = end === range.to ? others : [{ after: end, to: range.to }, ...others]
      const changes: Change[] = [...taken].filter(([key]) => key <= end)
      await this.#own.write([...changes, [keyOfBytes(joinedKey), encodeRanges(ranges)]])
      this.#ranges = ranges
      return true
    })
  }

  /** Removes the changes and {@link joinedKey}, once everything is taken over. */
  async #finish(): Promise<void> {
    const changes: Change[] = []
    for await (const [key] of this.#own.iterate(joinedKey)) changes.push([keyOfBytes(key), undefined])
    await this.#own.write(changes)
    this.#isJoined = false
  }

  async #leaveOther(): Promise<void> {
    if (!this.#isOtherHere) return
    this.#isOtherHere = false
    await this.#other.close()
    if (!this.#isJoined) await this.#otherLocation.remove()
  }

  async prepare(): ReturnType<StateBackend['prepare']> {
    const prepared = await this.#own.prepare()
    return {
      ...prepared,
      commit: async () => {
        await prepared.commit()
        await this.#otherLocation.remove()
      },
    }
  }

  /** The copy is joined as well, so that it takes no time per value. */
  async copyTo(location: StateLocation): Promise<void> {
    const isCopied = await this.#queue.run(async () => {
      if (this.#isJoined && !(await this.#otherLocation.copyTo(location))) return false
      await this.#own.copyTo(location)
      return true
    })
    if (isCopied) return
    while (await this.takeOver(takenAtOnce));
    await this.#queue.run(() => this.#own.copyTo(location))
  }

  async close(): Promise<void> {
    await this.#queue.run(async () => {
      await this.#own.close()
      await this.#leaveOther()
    })
  }
}

const changedValue = (bytes: Uint8Array): Uint8Array | undefined =>
  bytes[0] === 0 ? undefined : plainBytes(bytes.slice(1))

async function* changedPairs(changes: Pairs): AsyncGenerator<readonly [Uint8Array, Uint8Array | undefined]> {
  for await (const [key, value] of changes) yield [key.slice(changedPrefix.length), changedValue(value)]
}

/** At most `max` pairs before `to`, and the last key up to which there are no others. */
async function first(pairs: Pairs, to: string, max: number) {
  const found = new Map<string, Uint8Array>()
  let end = ''
  for await (const [key, value] of pairs) {
    const text = keyOfBytes(key)
    if (text >= to) break
    if (found.size === max) return { pairs: found, end }
    found.set((end = text), value)
  }
  return { pairs: found, end: to }
}

async function* upTo(pairs: Pairs, to: string): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
  for await (const pair of pairs) {
    if (keyOfBytes(pair[0]) >= to) return
    yield pair
  }
}

async function* filter(
  pairs: Pairs,
  isWanted: (key: string) => boolean,
): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
  for await (const pair of pairs) if (isWanted(keyOfBytes(pair[0]))) yield pair
}

async function* concatenate(parts: readonly Pairs[]): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
  try {
    for (const pairs of parts) yield* pairs
  } finally {
    // An iteration ends only after its first step, and holds up a purge until then.
    for (const pairs of parts) for await (const _ of pairs) break
  }
}

/** Pairs of both, in order of key. For the same key `b` wins, and a pair of `b` without a value deletes the key. */
async function* merge(
  a: Pairs,
  b: AsyncIterable<readonly [Uint8Array, Uint8Array | undefined]>,
): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
  const others = b[Symbol.asyncIterator]()
  try {
    let next = await others.next()
    for await (const pair of a) {
      const text = keyOfBytes(pair[0])
      let isReplaced = false
      while (next.done !== true) {
        const [key, value] = next.value
        const other = keyOfBytes(key)
        if (other > text) break
        isReplaced ||= other === text
        if (value !== undefined) yield [key, value]
        next = await others.next()
      }
      if (!isReplaced) yield pair
    }
    for (; next.done !== true; next = await others.next()) {
      const [key, value] = next.value
      if (value !== undefined) yield [key, value]
    }
  } finally {
    await others.return?.()
  }
}
