/**
 * Caches answers under all their inputs: kind, verifier version, key digest, exact statement bytes, exact proof bytes.
 *
 * A cache by statement alone would be wrong. A leader that once saw a good proof would then accept garbage for the same
 * statement, and its followers would disagree (docs/reference/protocol.md "Cached checks").
 */
import { BoundedCache, concatBytes, toHex, writeU32 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { verificationKeyDigest } from './groth16/engine.ts'
import { verifierVersion, type ProofCheck, type ProofVerifier } from './verifier.ts'

/**
 * `verifier` with a cache of the last `entriesMax` answers, about 150 bytes each. The least recently used answer is
 * evicted first. Closing it closes `verifier`.
 */
export function cachedVerifier(verifier: ProofVerifier, entriesMax: number): ProofVerifier {
  if (!Number.isSafeInteger(entriesMax) || entriesMax < 1)
    throw new RangeError(`entriesMax must be a positive integer, not ${entriesMax}`)
  const answers = new BoundedCache<string, boolean>(entriesMax)

  return {
    async verify(checks, options = {}) {
      const keys = checks.map(cacheKey)
      const known = keys.map((key) => answers.get(key))
      const firstKnownFailure = known.indexOf(false)
      const end = options.stopAtFirstFailure && firstKnownFailure >= 0 ? firstKnownFailure + 1 : checks.length
      const unknown = known.flatMap((answer, i) => (answer === undefined && i < end ? [i] : []))
      const fresh =
        unknown.length === 0
          ? []
          : await verifier.verify(
              unknown.map((i) => checks[i]!),
              options,
            )
      fresh.forEach((answer, j) => (known[unknown[j]!] = answer))

      const out: boolean[] = []
      for (let i = 0; i < end; i++) {
        const answer = known[i]!
        answers.set(keys[i]!, answer)
        out.push(answer)
        if (!answer && options.stopAtFirstFailure) break
      }
      return out
    },
    ...(verifier.ready && { ready: verifier.ready }),
    close: () => verifier.close(),
  }
}

/**
 * The kind, and SHA-256 of version ‖ key digest ‖ length of the statement ‖ statement ‖ proof. Different checks have different
 * inputs.
 */
function cacheKey({ kind, verificationKey, statement, proof }: ProofCheck): string {
  const numbers = new Uint8Array(8)
  writeU32(numbers, 0, verifierVersion)
  writeU32(numbers, 4, statement.length)
  return (kind ?? '') + toHex(sha256(concatBytes(numbers, verificationKeyDigest(verificationKey), statement, proof)))
}
