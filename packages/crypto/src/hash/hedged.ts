/** Randomness for provers that stays safe if the generator repeats itself, as it does in a snapshot that is resumed twice. */
import { concatBytes, utf8, type Random } from '@cipherlog/core'
import { hmacSha256, sha256 } from './digest.ts'

/**
 * A generator that depends on fresh bytes and on all `inputs`, as Merlin's transcript generator does. A repeated state then
 * gives either the same proof again, or unrelated secrets.
 * @param inputs - the whole statement and the witness.
 */
export function hedged(random: Random, purpose: string, ...inputs: readonly Uint8Array[]): Random {
  const key = hmacSha256(random.bytes(32), concatBytes(...[utf8(purpose), ...inputs].map((input) => sha256(input))))
  let blocks = 0
  const block = (): Uint8Array => hmacSha256(key, utf8(`${blocks++}`))
  return { bytes: (length) => concatBytes(...Array.from({ length: Math.ceil(length / 32) }, block)).slice(0, length) }
}
