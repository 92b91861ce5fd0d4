/**
 * Checks the parts of a leaf against each other: the leaf record names the signed bytes, and their heads name the
 * bodies. The check runs on leaves from other replicas, and before a leaf is sent to a client, because the disk may
 * have changed it.
 */
import { hash } from 'node:crypto'
import { decode, DecodeError, equalBytes, plainBytes } from '@cipherlog/core'
import {
  batchRecord,
  commandBundle,
  findWrongBody,
  keepsProof,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  splitBodies,
  zeroedCommands,
  type CommandBodies,
  type CommandBundle,
  type SnapshotLeaf,
} from '@cipherlog/format'

/** Bodies that a trail keeps. */
const parts = ['ciphertext', 'proof'] as const

/** @returns the kind of the leaf. @throws DecodeError if its record names other signed bytes. */
export function checkSigned({ entry, signed }: Pick<SnapshotLeaf, 'entry' | 'signed'>): number {
  // Both formats of records begin with a small map whose first value is the kind.
  if (entry[2] === leafKinds.batchRecord) {
    decode(batchRecord, entry)
    if (signed.length > 0) throw wrong('a batch record has bytes beside it')
    return leafKinds.batchRecord
  }
  const { kind, digest } = decode(leafRecord, entry)
  if (!equalBytes(sha256(signed), digest)) throw wrong('its signed bytes do not have the digest in its record')
  return kind
}

/** The bundle of a leaf; undefined for other kinds. @throws as {@link checkSigned} */
export function bundleOfLeaf(leaf: Pick<SnapshotLeaf, 'entry' | 'signed'>): CommandBundle | undefined {
  if (checkSigned(leaf) !== leafKinds.commandBundle) return undefined
  return decode(commandBundle, decode(signedCommandBundle, leaf.signed)[0])
}

/** The verdicts in the leaf record of a bundle. */
export function verdictsOfLeaf(entry: Uint8Array): readonly number[] {
  return decode(leafRecord, entry).verdicts ?? []
}

/**
 * Returns the bodies of a leaf in the trail, one by one.
 * @param wanted - the only command whose bodies are checked; undefined: all.
 * @param erased - commands whose bodies are erased. The result has none for them.
 * @param decided - the verdicts of the bundle, if the proofs that an erasure leaves are to be checked and returned.
 * @throws DecodeError if the heads name other bodies.
 */
export function bodiesOfLeaf(
  { heads }: CommandBundle,
  body: Uint8Array,
  wanted?: number,
  erased: readonly number[] = [],
  decided: readonly number[] = [],
): CommandBodies[] {
  const bodies = splitBodies(heads, body, parts)
  for (const command of erased) {
    bodies[command] = keepsProof(heads[command]!, decided[command]) ? { proof: bodies[command]!.proof } : {}
  }
  if (findWrongBody(heads, bodies, wanted) !== undefined) throw wrong('a body does not have the digest in its head')
  return bodies
}

/**
 * The commands whose bodies are zeros instead of what was signed. A caller that does not know the erasures may treat
 * these commands as erased, because nothing else leaves zeros: bodies of a leaf are verified before they are written.
 */
export function zeroedInLeaf({ heads }: CommandBundle, body: Uint8Array): number[] {
  return zeroedCommands(heads, splitBodies(heads, body, parts))
}

/**
 * A sentence that says what is wrong with a leaf from elsewhere, or undefined. The tree verifies the leaf record.
 * @param erasedOf - commands whose bodies are not checked.
 */
export function leafProblem(
  leaf: SnapshotLeaf,
  erasedOf: (bundle: CommandBundle) => readonly number[] = () => [],
): string | undefined {
  try {
    const bundle = bundleOfLeaf(leaf)
    if (bundle !== undefined) bodiesOfLeaf(bundle, leaf.body, undefined, erasedOf(bundle), verdictsOfLeaf(leaf.entry))
    else if (leaf.body.length > 0) return 'only bundles have bodies'
    return undefined
  } catch (error) {
    if (error instanceof DecodeError) return error.message
    throw error
  }
}

function wrong(what: string): DecodeError {
  return new DecodeError('ERR_DECODE_BODY', what)
}

function sha256(bytes: Uint8Array): Uint8Array {
  return plainBytes(hash('sha256', bytes, 'buffer'))
}
