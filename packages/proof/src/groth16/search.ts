/** Checks Groth16 proofs under one verification key in batches. */
import { DecodeError, unlessThrown } from '@cipherlog/core'
import { searchFailures, type SearchOptions } from '../search.ts'
import { decodeSignals } from './encoding.ts'
import { batchWeights, verificationKeyDigest, type BatchItem, type Groth16Engine } from './engine.ts'

/**
 * One boolean for each item, in order (fewer with `stopAtFirstFailure`). Proof bytes that do not decode are false.
 * @throws {@link DecodeError} `ERR_PROOF_*` if the key or a statement, which the caller made itself, is malformed.
 */
export function checkEach<Key, Proof>(
  engine: Groth16Engine<Key, Proof>,
  verificationKey: Uint8Array,
  items: readonly BatchItem[],
  options: SearchOptions,
): boolean[] {
  const key = engine.decodeKey(verificationKey)
  const digest = verificationKeyDigest(verificationKey)
  const signalCount = engine.signalCount(key)
  const decoded = items.map((item) => ({
    item,
    signals: decodeSignals(item.statement, signalCount),
    proof: decodeOrUndefined(engine, item.proof),
  }))
  const holds = (from: number, to: number): boolean => {
    const part = decoded.slice(from, to)
    if (part.some(({ proof }) => proof === undefined)) return false
    const checks = part.map(({ signals, proof }) => ({ signals, proof: proof! }))
    return engine.holds(
      key,
      checks,
      batchWeights(
        digest,
        part.map(({ item }) => item),
      ),
    )
  }
  return searchFailures(items, holds, options)
}

function decodeOrUndefined<Key, Proof>(engine: Groth16Engine<Key, Proof>, bytes: Uint8Array): Proof | undefined {
  return unlessThrown(DecodeError, () => engine.decodeProof(bytes))
}
