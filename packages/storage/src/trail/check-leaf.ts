/** Single steps of `verifyLeaf`, for callers that have a record from the tree and need only a part of its leaf. */
import { decode } from '@cipherlog/core'
import {
  commandsWith,
  findWrongBody,
  LeafMismatch,
  leafRecord,
  splitBodies,
  verifyLeaf,
  zeroedCommands,
  type CommandBodies,
  type CommandBundle,
  type SnapshotLeaf,
} from '@cipherlog/format'

/** Bodies that a trail keeps. */
const parts = ['ciphertext', 'proof'] as const

export { checkSigned } from '@cipherlog/format'

/** The bundle of a leaf; undefined for other kinds. @throws DecodeError if its record names other signed bytes. */
export function bundleOfLeaf({ entry, signed }: Pick<SnapshotLeaf, 'entry' | 'signed'>): CommandBundle | undefined {
  return verifyLeaf({ entry, signed }, 'proven').bundle
}

/** The verdicts in the leaf record of a bundle. */
export function verdictsOfLeaf(entry: Uint8Array): readonly number[] {
  return decode(leafRecord, entry).verdicts ?? []
}

/**
 * Returns the bodies of a leaf in the trail, one by one.
 * @param wanted - the only command whose bodies are checked; undefined: all.
 * @param erased - commands whose bodies are erased. The result has none for them.
 * @throws DecodeError if the heads name other bodies.
 */
export function bodiesOfLeaf(
  { heads }: CommandBundle,
  body: Uint8Array,
  wanted?: number,
  erased: readonly number[] = [],
): CommandBodies[] {
  const bodies = splitBodies(heads, body, parts)
  for (const command of erased) bodies[command] = {}
  if (findWrongBody(heads, bodies, wanted) !== undefined) throw wrongBody()
  return bodies
}

/** The commands whose ciphertexts are zeros instead of what was signed. They may be erased, expired or lost. */
export function zeroedInLeaf({ heads }: CommandBundle, body: Uint8Array): number[] {
  return zeroedCommands(heads, splitBodies(heads, body, parts))
}

/**
 * Verifies a leaf for a caller that has no facts for the judge.
 * @returns the commands whose bodies are zeros, for a reason that is unknown here.
 * @throws DecodeError if any part is damaged.
 */
export function findUnjudged(leaf: SnapshotLeaf): number[] {
  const { bodies } = verifyLeaf(leaf, 'proven')
  if (bodies.includes('damaged')) throw wrongBody()
  return commandsWith(bodies, 'zeros')
}

const wrongBody = (): LeafMismatch => new LeafMismatch('body', 'a body does not have the digest in its head')
