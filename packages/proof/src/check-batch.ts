/**
 * Answers the checks of one kind under one key, in the calling thread. Every verifier ends here.
 *
 * Invariant: a fault of WebAssembly code does not make a proof bad. noble confirms each failure first.
 */
import { allHold, babyJubjubOnNoble, readProof, type Group } from '@cipherlog/crypto/zk'
import { confirmFailureWithNoble, refusedWrongly } from './groth16/confirm.ts'
import type { BatchItem, Groth16Engine } from './groth16/engine.ts'
import { nobleEngine } from './groth16/noble.ts'
import { checkEach } from './groth16/search.ts'
import { groupProofs, type ProofKind, type ReadCheck } from './kinds.ts'
import { checkRekeys } from './rekey.ts'
import { searchFailures } from './search.ts'

export interface Batch {
  /** Undefined for Groth16. */
  readonly kind: ProofKind | undefined
  readonly verificationKey: Uint8Array
  readonly items: readonly BatchItem[]
}

/** The arithmetic of a verifier. */
export interface Engines<Key, Proof> {
  readonly groth16: Groth16Engine<Key, Proof>
  /** Called only when a proof on Baby Jubjub is checked. */
  readonly group: () => Group
}

/** One boolean for each item, in order; with `stopAtFirstFailure`, up to the first that fails. */
export function checkBatch<Key, Proof>(
  engines: Engines<Key, Proof>,
  { kind, verificationKey, items }: Batch,
  stopAtFirstFailure: boolean,
): boolean[] {
  if (kind === 'rekey') return checkRekeys(verificationKey, items, stopAtFirstFailure)
  if (kind !== undefined)
    return checkInGroup(engines.group(), groupProofs[kind], verificationKey, items, stopAtFirstFailure)
  const confirmFailure = (item: BatchItem): void => {
    if (engines.groth16 !== nobleEngine) confirmFailureWithNoble(verificationKey, item)
  }
  return checkEach(engines.groth16, verificationKey, items, { stopAtFirstFailure, confirmFailure })
}

function checkInGroup(
  group: Group,
  readCheck: ReadCheck,
  key: Uint8Array,
  items: readonly BatchItem[],
  stopAtFirstFailure: boolean,
): boolean[] {
  const read = (on: Group, { statement, proof }: BatchItem) => readProof(() => readCheck(on, key, statement, proof))
  const confirmFailure = (item: BatchItem): void => {
    if (group === babyJubjubOnNoble || !allHold(babyJubjubOnNoble, [read(babyJubjubOnNoble, item)])) return
    throw refusedWrongly(item)
  }
  const proofs = items.map((item) => read(group, item))
  const holds = (from: number, to: number) => allHold(group, proofs.slice(from, to))
  return searchFailures(items, holds, { stopAtFirstFailure, confirmFailure })
}
