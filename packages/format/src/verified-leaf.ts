/**
 * The one reader of stored leaves (docs/internals/design.md "Repair of trails"). The tree names the record, the record
 * names the signed bytes, and their heads name the bodies.
 *
 * Invariant: the reader says what the bytes are, and never why. Only `judgeBody` of the registry can excuse zeros.
 */
import { concatBytes, decode, DecodeError, equalBytes, isAllZero } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { batchRecord, type BatchRecord } from './batch-record.ts'
import {
  commandBundle,
  keepsProof,
  signedCommandBundle,
  splitBodies,
  type BodyRef,
  type CommandBundle,
  type CommandHead,
} from './command-bundle.ts'
import { leafRecord, type LeafRecord } from './leaf-record.ts'
import { leafKinds, suites } from './numbers.ts'

/** `zeros`: exactly what an erasure leaves. A disk that has lost a block can leave the same. */
export type BodyState = 'intact' | 'zeros' | 'damaged'

export interface StoredLeaf {
  /** The leaf record or batch record. */
  readonly entry: Uint8Array
  readonly signed: Uint8Array
  /** Undefined if the bodies were not read. */
  readonly body?: Uint8Array | undefined
}

declare const verified: unique symbol

/** Only {@link verifyLeaf} makes one. */
export interface VerifiedLeaf extends StoredLeaf {
  readonly [verified]: true
  readonly kind: number
  readonly logTime: number
  /** The verdicts in the record. */
  readonly decided: readonly number[]
  readonly bundle: CommandBundle | undefined
  /** One for each command. Empty if the bodies were not read. */
  readonly bodies: readonly BodyState[]
}

/** A part of a leaf is not the one that the tree or the record names. */
export class LeafMismatch extends DecodeError {
  readonly part: keyof StoredLeaf

  constructor(part: keyof StoredLeaf, message: string) {
    super('ERR_DECODE_BODY', message)
    this.part = part
  }
}

/** RFC 6962 §2.1. */
const leafPrefix = Uint8Array.of(0)

/**
 * Verifies a leaf. Damaged bodies of a bundle are no error, because its other commands remain usable.
 * @param inTree - the hash that the tree has for the leaf, or `proven` if the caller checks whole runs of records against a root.
 * @throws DecodeError, which is a {@link LeafMismatch} if the parts do not belong together.
 */
export function verifyLeaf({ entry, signed, body }: StoredLeaf, inTree: Uint8Array | 'proven'): VerifiedLeaf {
  if (inTree !== 'proven' && !equalBytes(sha256(concatBytes(leafPrefix, entry)), inTree))
    throw new LeafMismatch('entry', 'its record does not have the hash in the tree')
  const { kind, logTime, decided } = checkSigned({ entry, signed })
  const isBundle = kind === leafKinds.commandBundle
  if (!isBundle && body !== undefined && body.length > 0) throw new LeafMismatch('body', 'only bundles have bodies')
  const bundle = isBundle ? bundleIn(signed) : undefined
  const bodies: readonly BodyState[] = bundle && body ? bodyStates(bundle.heads, body, decided) : []
  return { entry, signed, body, kind, logTime, decided, bundle, bodies } as VerifiedLeaf
}

/** Decodes the record of a leaf of any kind, without verifying it. @throws DecodeError */
export function recordIn(entry: Uint8Array): BatchRecord | LeafRecord {
  // Both formats of records begin with a small map whose first value is the kind.
  return entry[2] === leafKinds.batchRecord ? decode(batchRecord, entry) : decode(leafRecord, entry)
}

/** Decodes the bundle in its signed bytes, without checking the signature. @throws DecodeError */
export function bundleIn(signed: Uint8Array): CommandBundle {
  return decode(commandBundle, decode(signedCommandBundle, signed)[0])
}

/** The second step of {@link verifyLeaf}, which does not decode the signed bytes. @throws as that function. */
export function checkSigned({ entry, signed }: StoredLeaf): Pick<VerifiedLeaf, 'kind' | 'logTime' | 'decided'> {
  if (entry[2] === leafKinds.batchRecord) {
    const { kind, logTime } = decode(batchRecord, entry)
    if (signed.length > 0) throw new LeafMismatch('signed', 'a batch record has bytes beside it')
    return { kind, logTime, decided: [] }
  }
  const { kind, logTime, digest, verdicts: decided = [] } = decode(leafRecord, entry)
  if (!equalBytes(sha256(signed), digest))
    throw new LeafMismatch('signed', 'its signed bytes do not have the digest in its record')
  return { kind, logTime, decided }
}

/**
 * The last step of {@link verifyLeaf}: the state of each command's ciphertext and proof. A command without either is intact. All
 * commands are damaged if `body` has the wrong length.
 * @param decided - the verdicts of the bundle, which say whether an erasure leaves a proof.
 */
export function bodyStates(heads: readonly CommandHead[], body: Uint8Array, decided: readonly number[]): BodyState[] {
  if (body.length !== trailBodyBytes(heads)) return heads.map(() => 'damaged')
  return splitBodies(heads, body, ['ciphertext', 'proof']).map(({ ciphertext, proof }, command) => {
    const head = heads[command]!
    if (fits(ciphertext, head.ciphertext)) return fits(proof, head.proof) ? 'intact' : 'damaged'
    if (head.suite !== suites.hpkeXwing || !isAllZero(ciphertext!)) return 'damaged'
    const hasErasedForm = keepsProof(head, decided[command]) ? fits(proof, head.proof) : !proof || isAllZero(proof)
    return hasErasedForm ? 'zeros' : 'damaged'
  })
}

/** The numbers of the commands whose bodies are in a state. */
export function commandsWith(states: readonly BodyState[], state: BodyState): number[] {
  return states.includes(state) ? [...states.keys()].filter((command) => states[command] === state) : []
}

/** The number of bytes that a trail has for the bodies of these commands. */
export function trailBodyBytes(heads: readonly CommandHead[]): number {
  return heads.reduce((sum, { ciphertext, proof }) => sum + (ciphertext?.bytes ?? 0) + (proof?.bytes ?? 0), 0)
}

/**
 * Takes each ciphertext and each proof from the first copy that has it intact, and leaves zeros for the others. The result can
 * have a body that was erased, so the caller must ask the judge before it keeps one.
 * @param copies - the bodies of this leaf in any copies, which need not be verified.
 */
export function withBestBodies(
  leaf: VerifiedLeaf,
  copies: readonly (Uint8Array | undefined)[],
): VerifiedLeaf & { readonly body: Uint8Array } {
  const heads = leaf.bundle?.heads ?? []
  const body = new Uint8Array(trailBodyBytes(heads))
  let at = 0
  const take = (ref: BodyRef | undefined, isWanted: boolean): boolean => {
    if (ref === undefined) return true
    const parts = isWanted ? copies.map((copy) => copy?.subarray(at, at + ref.bytes)) : []
    const intact = parts.find((part) => part !== undefined && fits(part, ref))
    if (intact !== undefined) body.set(intact, at)
    at += ref.bytes
    return intact !== undefined
  }
  for (const [command, head] of heads.entries()) {
    const hasCiphertext = take(head.ciphertext, true)
    take(head.proof, hasCiphertext || keepsProof(head, leaf.decided[command]))
  }
  return { ...leaf, body, bodies: bodyStates(heads, body, leaf.decided) }
}

const fits = (part: Uint8Array | undefined, ref: BodyRef | undefined): boolean =>
  ref === undefined || equalBytes(sha256(part!), ref.sha256)
