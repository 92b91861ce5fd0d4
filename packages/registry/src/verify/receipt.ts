/**
 * Receipts (docs/reference/protocol.md "Receipts") prove that a leaf is in the log at a position, under a valid
 * checkpoint. Anyone with the trust policy can verify one offline, at any later time.
 *
 * A receipt shows the verdict that the replicas cosigned. Only an audit shows whether it was right, because the
 * client's key, grant and proof are on the log and not in the receipt.
 */
import { decode, encode, equalBytes, PolicyError, refuseUnknownOptions, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  bundleBytesMax,
  commandBundle,
  formatVersion,
  groupReceipt as groupReceiptCodec,
  leafKinds,
  leafRecord as leafRecordCodec,
  receipt as receiptCodec,
  signedCommandBundle,
  trustPolicy as trustPolicyCodec,
  verdictName,
  verdicts,
  type CommandHead,
  type GroupEntry,
  type GroupReceipt,
  type LeafRecord,
  type TrustPolicy,
  type Verdict,
} from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { checkpointIn, formatTlogProof, leafHash, parseTlogProof, verifyInclusion } from '@cipherlog/merkle/verify'
import type { VerifiedCheckpoint } from './checkpoint-policy.ts'
import { openEntry, openRootAttestation, verifyCheckpointOrEnd } from './group-directory.ts'
import { ownCopy } from '../model/own-copy.ts'
import { openPolicyChain, splitView, type PolicyView } from './policy-chain.ts'
import { isLostTree, tailOf } from './rescued-end.ts'
import { countOperation } from '../model/append-counts.ts'

/** Bytes of an encoded receipt. */
export const receiptBytesMax = policyChainBytesMax + 524_288

/** Makes a receipt of its parts; nothing is verified. */
export function encodeReceipt(parts: {
  /** Encoded. */
  readonly leafRecord: Uint8Array
  readonly leafIndex: number
  /** Path from the leaf to the checkpoint's root, the leaf's sibling first. */
  readonly inclusionProof: readonly Uint8Array[]
  /** The note. */
  readonly checkpoint: string
  /** Encoded. */
  readonly policyChain: Uint8Array
}): Uint8Array {
  const { leafRecord, leafIndex, inclusionProof, checkpoint, policyChain } = parts
  const tlogProof = formatTlogProof({ index: leafIndex, proof: inclusionProof, checkpoint })
  return encode(receiptCodec, { version: formatVersion, leafRecord, tlogProof, policyChain })
}

/**
 * Verifies a receipt. With `bundle` it also checks that the receipt is about this bundle, and with `command` it reads
 * that command's verdict.
 * @param parts.bundle - the signed CBOR array of the leaf (bundle, opening, key event), as it was sent.
 * @param parts.command - counted from 0.
 * @param parts.requireApplied - by default the command must have taken effect, or without `command` every command of the leaf.
 *   False accepts a rejected command, and one that a restore has removed. True also refuses a leaf without commands.
 * @throws TypeError on a demand that only a disclosure can meet, such as `writerKey`.
 * @throws {@link DecodeError} `ERR_DECODE_*`.
 * @throws as {@link openPolicyChain} and {@link PolicyView.verifyCheckpoint}.
 * @throws {@link VerificationError} `ERR_VERIFY_INCLUSION`; `ERR_VERIFY_LEAF` if the leaf is of another group or its
 *   parts contradict each other, or it has no such command; `ERR_VERIFY_BUNDLE` if it is not about this bundle.
 * @throws unless `requireApplied` is false: {@link VerificationError} `ERR_VERIFY_NOT_APPLIED`; {@link PolicyError} `ERR_POLICY_RESTORED`
 *   if the receipt shows that a restore has removed the leaf.
 */
export function verifyReceipt(parts: {
  readonly receipt: Uint8Array
  readonly trustPolicy: TrustPolicy
  readonly bundle?: Uint8Array
  readonly command?: number
  readonly requireApplied?: boolean | undefined
}): VerifiedReceipt {
  refuseUnknownOptions('verifyReceipt', parts, {
    receipt: true,
    trustPolicy: trustPolicyCodec,
    bundle: true,
    command: true,
    requireApplied: true,
  })
  const { command, requireApplied } = parts
  if (requireApplied !== undefined && typeof requireApplied !== 'boolean')
    throw new TypeError('requireApplied of verifyReceipt() must be true or false')
  const verified = openReceipt(parts)(command)
  if (requireApplied ?? hasCommands(verified)) checkApplied(verified, 'receipt')
  return verified
}

const hasCommands = ({ leafRecord }: VerifiedReceipt): boolean => (leafRecord.verdicts ?? []).length > 0

/**
 * Checks that the named command took effect, or else every command of the leaf.
 * @throws {@link VerificationError} `ERR_VERIFY_NOT_APPLIED`; {@link PolicyError} `ERR_POLICY_RESTORED`.
 */
export function checkApplied(verified: VerifiedReceipt, evidence: 'receipt' | 'disclosure'): void {
  const { position, leafRecord, lostInRestore } = verified
  const advice =
    evidence === 'disclosure'
      ? 'do not accept this disclosure.'
      : 'do not accept this receipt as proof of a write. To verify it all the same, pass --allow-rejected or `requireApplied: false`.'
  const concerned =
    verified.verdict === undefined
      ? (leafRecord.verdicts ?? []).map((verdict, command) => ({ position: `${position}.${command}`, verdict }))
      : [{ position, verdict: verified.verdict }]
  if (concerned.length === 0) {
    const message = `The leaf at ${position} has no command; ${advice}`
    throw new VerificationError('ERR_VERIFY_NOT_APPLIED', message, { details: { position } })
  }
  const details = concerned.find(({ verdict }) => verdict !== verdicts.applied)
  if (details !== undefined) {
    const others =
      concerned.length > 1 ? ' If another command of the bundle is meant, name it with --command or `command`.' : ''
    const message = `The command at ${details.position} ${notApplied(details.verdict)}; ${advice}${others}`
    throw new VerificationError('ERR_VERIFY_NOT_APPLIED', message, { details })
  }
  if (lostInRestore === true) {
    const message = `A restore has removed the command at ${position} from the log; ${advice}`
    throw new PolicyError('ERR_POLICY_RESTORED', message, { details: { position } })
  }
}

/** Continues a sentence about a command whose verdict is not `applied`. */
export function notApplied(verdict: Verdict): string {
  return verdict === verdicts.prepared
    ? 'only prepares a transaction, whose writes have later positions if it has committed'
    : `was rejected (${verdictName(verdict)}), and has changed nothing`
}

/**
 * Verifies a receipt once for all commands of its leaf, as {@link verifyReceipt} does.
 * @param opened - returns the view of a policy chain that the caller has verified under this trust policy.
 * @returns a function that reads one command, or the leaf if none is named.
 */
export function openReceipt(
  parts: {
    readonly receipt: Uint8Array
    readonly trustPolicy: TrustPolicy
    readonly bundle?: Uint8Array
  },
  opened?: (chain: Uint8Array) => PolicyView | undefined,
): (command?: number) => VerifiedReceipt {
  return openReceiptTree(parts, opened).ownLeaf(parts.bundle)
}

type ProvenLeaf = Pick<Parameters<typeof openLeaf>[0], 'leafRecord' | 'leafIndex' | 'proof' | 'bundle'>

/** The verified checkpoint of a receipt. Each method verifies a leaf under it, and returns what {@link openReceipt} does. */
export interface ReceiptTree {
  /** Only for a group: its entry in the directory, and the checkpoint of the root log that proves that entry. */
  readonly group?: { readonly entry: GroupEntry; readonly root: VerifiedCheckpoint }
  ownLeaf(bundle?: Uint8Array): (command?: number) => VerifiedReceipt
  leaf(parts: ProvenLeaf): (command?: number) => VerifiedReceipt
}

function treeOf(own: Omit<Parameters<typeof openLeaf>[0], 'bundle'>): ReceiptTree {
  return { ownLeaf: (bundle) => openLeaf({ ...own, bundle }), leaf: (parts) => openLeaf({ ...own, ...parts }) }
}

/** Verifies the checkpoint of a receipt once for several leaves. It takes the arguments of {@link openReceipt}. */
export function openReceiptTree(
  parts: { readonly receipt: Uint8Array; readonly trustPolicy: TrustPolicy },
  opened?: (chain: Uint8Array) => PolicyView | undefined,
): ReceiptTree {
  const bytes = ownCopy(parts.receipt, receiptBytesMax, 'receipt')
  const open = (chain: Uint8Array) => opened?.(chain) ?? openPolicyChain(chain, parts.trustPolicy)
  if (isOfGroup(bytes)) return openGroupReceipt(decode(groupReceiptCodec, bytes), parts, open)
  const receipt = decode(receiptCodec, bytes)
  const { index: leafIndex, proof, checkpoint: note } = parseTlogProof(receipt.tlogProof)
  const policy = open(receipt.policyChain)
  const checkpoint = isEnd(policy, note) ? policy.verifyEnd(note) : policy.verifyCheckpoint(note)
  const next = policy.groupStarts.find(({ start }) => start.oldOrigin === checkpoint.origin)
  const { group } = parts.trustPolicy
  checkWitnessable(checkpoint, parts.trustPolicy)
  const tail = tailOf(policy, checkpoint.origin)
  const isLost = isLostTree(tail, { treeSize: checkpoint.size, rootHash: checkpoint.rootHash })
  const endedAt = isLost ? tail!.cosigned : next?.start.end.treeSize
  const { leafRecord } = receipt
  return treeOf({ leafRecord, leafIndex, proof, checkpoint, group, endedAt })
}

/** The fields that receipts of both kinds have. Nothing is verified. @throws {@link DecodeError} */
export function decodeReceipt(receipt: Uint8Array): Pick<GroupReceipt, 'leafRecord' | 'tlogProof' | 'policyChain'> {
  return isOfGroup(receipt) ? decode(groupReceiptCodec, receipt) : decode(receiptCodec, receipt)
}

/** A receipt begins with its version: a map, key 0, and the number. */
function isOfGroup(bytes: Uint8Array): boolean {
  return bytes[1] === 0 && bytes[2] === 2
}

/**
 * The root log names the members of the group, and they have signed the checkpoint with the leaf. A trust policy that
 * asks for outside witnesses accepts the checkpoints that the root log has recorded, because witnesses sign those.
 */
function openGroupReceipt(
  { leafRecord, tlogProof, entry: entryProof, rootBatchRecord, rootTlogProof, policyChain }: GroupReceipt,
  { trustPolicy }: { readonly trustPolicy: TrustPolicy },
  open: (chain: Uint8Array) => PolicyView,
): ReceiptTree {
  const policy = open(policyChain)
  const { batchRecord, checkpoint: root } = openRootAttestation(policy, rootBatchRecord, rootTlogProof)
  const entry = openEntry(entryProof, batchRecord)
  const { index: leafIndex, proof, checkpoint: note } = parseTlogProof(tlogProof)
  const checkpoint = verifyCheckpointOrEnd(policy, entry, note)
  checkWitnessable(checkpoint, trustPolicy)
  const { recorded, group } = entry
  if (recorded?.treeSize === checkpoint.size && !equalBytes(recorded.rootHash, checkpoint.rootHash)) {
    throw splitView(note, checkpoint, recorded.rootHash)
  }
  if (trustPolicy.witnessesRequired > 0 && recorded?.treeSize !== checkpoint.size) {
    throw new PolicyError(
      'ERR_POLICY_WITNESSES',
      'The root log has not recorded this checkpoint, so no witness has seen it; ask for the receipt again in a minute.',
    )
  }
  return { ...treeOf({ leafRecord, leafIndex, proof, checkpoint, group }), group: { entry, root } }
}

/**
 * Whether a restore continued this checkpoint. Leaves under it stay proven, even if the trust policy demands a later
 * generation.
 */
function isEnd(policy: PolicyView, note: string): boolean {
  const { origin, size } = checkpointIn(note)
  return policy.groupStarts.some(({ start }) => start.oldOrigin === origin && start.end.treeSize === size)
}

function checkWitnessable({ rescued }: VerifiedCheckpoint, { witnessesRequired }: TrustPolicy): void {
  if (rescued !== true || witnessesRequired === 0) return
  throw new PolicyError(
    'ERR_POLICY_WITNESSES',
    'The checkpoint was signed by operators in a rescue, so no witness has seen it. Use a receipt from before the rescue, or a trust policy without witnesses.',
  )
}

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
  /**
   * Rules 8, in a `log` namespace: the number of the named append in its partition, or the newest number that the named
   * `count` has found. The 0 of a count shows only if its bundle was passed in.
   */
  readonly number?: number
}

/**
 * Verifies that a leaf is included under a verified checkpoint.
 * @param parts.bundle - as for `verifyReceipt`.
 * @param parts.endedAt - set if a restore continued from this tree size of the log.
 * @returns a function that reads one command, or the leaf if none is named.
 */
function openLeaf(parts: {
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
    throw new VerificationError(
      'ERR_VERIFY_LEAF',
      'The leaf names a different group than its trail; keep the receipt as evidence.',
    )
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
    const number = leafRecord.numbers?.[command]
    // Every other command of the bundle has a zero.
    const isNumbered =
      number !== undefined && (number > 0 || (head?.op === countOperation && verdict === verdicts.applied))
    return {
      position: `${origin}#${leafIndex}.${command}`,
      ...verified,
      verdict,
      ...(head === undefined ? {} : { head }),
      ...(isNumbered && { number }),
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
    throw new VerificationError(
      'ERR_VERIFY_LEAF',
      'The leaf does not have exactly one verdict for each command; keep the receipt as evidence.',
    )
  }
  return heads
}
