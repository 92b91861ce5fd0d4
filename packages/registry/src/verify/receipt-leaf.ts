/** The part of a receipt that is about its leaf. */
import { decode, equalBytes, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  bundleBytesMax,
  commandBundle,
  leafKinds,
  leafRecord as leafRecordCodec,
  signedCommandBundle,
  type CommandHead,
  type LeafRecord,
  type Verdict,
} from '@cipherlog/format'
import { leafHash, verifyInclusion } from '@cipherlog/merkle/verify'
import { type VerifiedCheckpoint } from './checkpoint-policy.ts'
import { ownCopy } from '../model/own-copy.ts'

/** Bytes of a signed command bundle. */
const signedBundleBytesMax = bundleBytesMax + 128

export interface VerifiedReceipt {
  /** `origin#leaf`, or `origin#leaf.command` if a command was named. */
  readonly position: string
  readonly leafIndex: number
  readonly leafRecord: LeafRecord
  readonly checkpoint: VerifiedCheckpoint
  /**
   * Set if the receipt's policy chain names a later generation. True: that generation continues from before this leaf,
   * so only the old log has the leaf. A receipt from before the restore never has this field.
   */
  readonly lostInRestore?: boolean
  /** Verdict of the named command. */
  readonly verdict?: Verdict
  /** Head of the named command, if its bundle was passed in. */
  readonly head?: CommandHead
}

/**
 * Verifies that a leaf stands under a checkpoint that was verified.
 * @param parts.bundle - as for `verifyReceipt`.
 * @param parts.endedAt - set if a restore went on from this tree size of the log.
 * @returns a function that reads one command, or the leaf if none is named.
 */
export function openLeaf(parts: {
  readonly leafRecord: Uint8Array
  readonly leafIndex: number
  readonly proof: readonly Uint8Array[]
  readonly checkpoint: VerifiedCheckpoint
  readonly group: Uint8Array
  readonly bundle?: Uint8Array | undefined
  readonly endedAt?: number | undefined
}): (command?: number) => VerifiedReceipt {
  const { leafIndex, proof, checkpoint, group, bundle, endedAt } = parts
  const { size: treeSize, rootHash, origin } = checkpoint
  verifyInclusion({ leafIndex, treeSize, rootHash, leafHash: leafHash(parts.leafRecord), proof })
  const leafRecord = decode(leafRecordCodec, parts.leafRecord)
  if (!equalBytes(leafRecord.group, group)) {
    throw new VerificationError('ERR_VERIFY_LEAF', 'The leaf names another group than its trail; keep the receipt.')
  }
  const heads = bundle === undefined ? undefined : headsOf(leafRecord, bundle)
  const verified = {
    leafIndex,
    leafRecord,
    checkpoint,
    ...(endedAt === undefined ? {} : { lostInRestore: leafIndex >= endedAt }),
  }
  return (command) => {
    if (command === undefined) return { position: `${origin}#${leafIndex}`, ...verified }
    const verdict = leafRecord.verdicts?.[command]
    if (verdict === undefined) {
      throw new VerificationError('ERR_VERIFY_LEAF', `The leaf has no command ${command}; they count from 0.`)
    }
    const head = heads?.[command]
    return {
      position: `${origin}#${leafIndex}.${command}`,
      ...verified,
      verdict,
      ...(head === undefined ? {} : { head }),
    }
  }
}

/** Heads of the leaf's bundle; undefined for other kinds of leaves. */
function headsOf(leaf: LeafRecord, signed: Uint8Array): readonly CommandHead[] | undefined {
  if (!equalBytes(sha256(signed), leaf.digest)) {
    throw new VerificationError('ERR_VERIFY_BUNDLE', 'The receipt is about another bundle; look up the one you sent.')
  }
  if (leaf.kind !== leafKinds.commandBundle) return undefined
  const [bundleBytes] = decode(signedCommandBundle, ownCopy(signed, signedBundleBytesMax, 'signed bundle'))
  const { heads } = decode(commandBundle, bundleBytes)
  if (leaf.verdicts?.length !== heads.length) {
    throw new VerificationError('ERR_VERIFY_LEAF', 'The leaf has not one verdict for each command; keep the receipt.')
  }
  return heads
}
