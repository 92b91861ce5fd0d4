/**
 * Records that the log time alone has made void (rules 3): values that have expired, and idempotency keys that hold no
 * longer. They count as absent. Snapshots leave them out, and each replica deletes them when it likes.
 */
import { storedKeyUse, storedValue, type StoredValue } from '@cipherlog/format'
import { isFree } from './idempotency-keys.ts'
import { decodeStored, type State } from './state.ts'

type Pairs = AsyncIterable<readonly [Uint8Array, Uint8Array]> | Iterable<readonly [Uint8Array, Uint8Array]>

/** First bytes of the keys of values and of idempotency keys. */
const [values, keyUses] = [0x6b, 0x69]

/** Whether the value counts as absent. */
export function hasExpired({ expiresAt = Infinity }: StoredValue, logTime: number): boolean {
  return expiresAt <= logTime
}

/** Whether a replica may have deleted the record of a value. Where an older value of the name would come back, it stays. */
export function mayBeDeleted(value: StoredValue, logTime: number): boolean {
  return value.removed === undefined && hasExpired(value, logTime)
}

function hasLapsed([key, value]: readonly [Uint8Array, Uint8Array], logTime: number): boolean {
  if (key[0] === values) return mayBeDeleted(decodeStored(storedValue, value), logTime)
  return key[0] === keyUses && isFree(decodeStored(storedKeyUse, value).logTime, logTime)
}

/** The pairs that still count. */
export async function* withoutLapsed(
  pairs: Pairs,
  logTime: number,
): AsyncGenerator<readonly [key: Uint8Array, value: Uint8Array]> {
  for await (const pair of pairs) if (!hasLapsed(pair, logTime)) yield pair
}

/**
 * Deletes lapsed records. It yields the key of each, so that the caller can rest.
 * @param logTime - the present one.
 */
export async function* deleteExpired(state: State, logTime: () => number): AsyncGenerator<Uint8Array> {
  for (const letter of [keyUses, values]) {
    for await (const [key] of state.iterate(Uint8Array.of(letter))) {
      // The log goes on meanwhile, and may have written the key again.
      const value = state.get(key)
      if (value === undefined || !hasLapsed([key, value], logTime())) continue
      state.delete(key)
      yield key
    }
  }
}
