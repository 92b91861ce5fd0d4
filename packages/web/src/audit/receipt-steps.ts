/**
 * What a receipt proves, step by step, for people. `openReceipt` decides whether it is valid; the steps show why, with the same
 * functions.
 */
import { CipherlogError, decode, equalBytes, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  appendOperation,
  erasesPartition,
  groupReceipt,
  leafRecord,
  partitionIdBytes,
  receipt as receiptCodec,
  verdictName,
  verdicts,
  type LeafRecord,
  type TrustPolicy,
} from '@cipherlog/format'
import { verdictTexts } from '@cipherlog/format/verdict-texts'
import { checkpointIn, leafHash, parseTlogProof, rootFromInclusionProof } from '@cipherlog/merkle/verify'
import { openPolicyChain, openReceipt, verifyReceipt, type VerifiedReceipt } from '@cipherlog/registry'
import { countOfText } from '../shell/text.ts'
import { momentText } from './moment.ts'
import { trustIn, unknownCluster } from './trust-in.ts'

export interface ReceiptStep {
  readonly title: string
  /** `not reached`: a step before it failed. */
  readonly outcome: 'holds' | 'fails' | 'not reached'
  readonly says: string
}

/** A node on the path from the record to the root, in hex. */
export interface PathNode {
  readonly hash: string
  /** The hash beside it that the receipt has; none at the root. */
  readonly sibling?: string
  readonly siblingIsLeft?: boolean
}

export interface CheckedReceipt {
  readonly valid: boolean
  /** False if the cluster was taken from the receipt itself. */
  readonly isTrusted: boolean
  /** The error code if the receipt is valid, but a command was rejected, or a restore has removed it. */
  readonly refusal?: string | undefined
  /** In one sentence. */
  readonly says: string
  readonly steps: readonly ReceiptStep[]
  /** From the record up to the root that the receipt leads to. Empty if it cannot be read. */
  readonly path: readonly PathNode[]
  /** The root that the replicas have signed. */
  readonly signedRoot: string | undefined
  readonly position: string | undefined
  /** The verdict of each command. */
  readonly verdicts: readonly { readonly applied: boolean; readonly says: string }[]
  /** The partitions of the applied appends and erasures. Only a valid receipt with its bundle has them. */
  readonly partitions: readonly ReceiptPartition[]
}

export interface ReceiptPartition {
  readonly id: string
  readonly namespace: string
  /** One bundle can hold the events of several tenants, and each tenant knows the number of its own command. */
  readonly commands: number[]
  /** Those of the commands that erase the whole partition. */
  readonly erasures: number[]
}

/** Codes of what can be wrong with a signed checkpoint. */
const aboutSignatures = /^ERR_(?:POLICY|VERIFY_NOTE|VERIFY_SPLIT|DECODE_NOTE|DECODE_CHECKPOINT)/

export interface Parts {
  readonly record: Uint8Array
  readonly tlogProof: string
  readonly policyChain: Uint8Array
}

/**
 * @param policy - undefined: the cluster is taken from the receipt itself.
 * @param bundle - the signed bundle that the receipt should be about.
 */
export function checkReceipt(bytes: Uint8Array, policy: TrustPolicy | undefined, bundle?: Uint8Array): CheckedReceipt {
  const { verified: parts, error: unreadable } = attempt(() => partsOf(bytes))
  const trustPolicy = policy ?? trustIn(parts?.policyChain)
  const { verified, error } = attempt(() => {
    const read = openReceipt({ receipt: bytes, trustPolicy, ...(bundle && { bundle }) })
    return { ...read(), partitions: partitionsIn(read) }
  })
  const path = parts === undefined ? [] : (attempt(() => pathOf(parts)).verified ?? [])
  const note = parts && attempt(() => checkpointIn(parseTlogProof(parts.tlogProof).checkpoint)).verified
  const signedRoot = note && toHex(note.rootHash)
  const found = {
    isTrusted: policy !== undefined,
    path,
    signedRoot,
    steps: stepsOf({
      parts,
      unreadable,
      verified,
      error,
      path,
      signedRoot,
      trustPolicy,
      isTrusted: policy !== undefined,
      bundle,
    }),
    position: verified?.position,
    partitions: verified?.partitions ?? [],
    verdicts: (verified?.leafRecord.verdicts ?? []).map((verdict) => ({
      applied: verdict === verdicts.applied,
      says: verdictTexts(verdict)[0],
    })),
  }
  if (verified === undefined) return { valid: false, says: `${error!.message} (${error!.code})`, ...found }
  const refusal = attempt(() => verifyReceipt({ receipt: bytes, trustPolicy })).error?.code
  const caveat = policy === undefined ? ` ${unknownCluster(trustPolicy)}` : ''
  return { valid: true, refusal, says: summaryOf(verified) + caveat, ...found }
}

function partitionsIn(read: (command?: number) => VerifiedReceipt): ReceiptPartition[] {
  const found = new Map<string, ReceiptPartition>()
  const { verdicts: decided = [] } = read().leafRecord
  for (const command of decided.keys()) {
    const { head, verdict } = read(command)
    if (verdict !== verdicts.applied || head?.key?.length !== partitionIdBytes) continue
    const isErasure = erasesPartition(head)
    if (head.op !== appendOperation && !isErasure) continue
    const id = toHex(head.key)
    const name = `${id} ${head.namespace}`
    if (!found.has(name)) found.set(name, { id, namespace: head.namespace, commands: [], erasures: [] })
    found.get(name)!.commands.push(command)
    if (isErasure) found.get(name)!.erasures.push(command)
  }
  return [...found.values()]
}

function stepsOf(context: {
  readonly parts: Parts | undefined
  readonly unreadable: CipherlogError | undefined
  readonly verified: VerifiedReceipt | undefined
  readonly error: CipherlogError | undefined
  readonly path: readonly PathNode[]
  readonly signedRoot: string | undefined
  readonly trustPolicy: TrustPolicy
  readonly isTrusted: boolean
  readonly bundle: Uint8Array | undefined
}): ReceiptStep[] {
  const { parts, unreadable, verified, error, path, signedRoot, trustPolicy, isTrusted, bundle } = context
  const policy = parts && attempt(() => openPolicyChain(parts.policyChain, trustPolicy))
  const leads = path.at(-1)?.hash
  const record = parts && attempt(() => decode(leafRecord, parts.record)).verified
  const isAbout = bundle === undefined || (record !== undefined && equalBytes(sha256(bundle), record.digest))
  const checks: (readonly [title: string, holds: boolean, says: string, otherwise: string])[] = [
    [
      'The file is a receipt',
      parts !== undefined,
      'It contains a record, an inclusion proof, and a signed checkpoint.',
      unreadable?.message ?? '',
    ],
    [
      isTrusted ? 'It belongs to the cluster that you trust' : 'It names a cluster',
      policy?.verified !== undefined,
      `It begins with the genesis ${toHex(trustPolicy.cluster).slice(0, 16)}…, and operators signed every change of the replicas since.`,
      policy?.error?.message ?? '',
    ],
    [
      'The record is included in the tree',
      leads !== undefined && leads === signedRoot,
      `The path from the record to the signed root has ${countOfText(path.length - 1, 'hash', 'hashes')}.`,
      'The hashes do not lead to the signed root: the record or the receipt was changed.',
    ],
    ...(bundle === undefined
      ? []
      : [
          [
            'It matches your bundle',
            isAbout,
            'The record has the SHA-256 of the file that you gave.',
            'The hash in the record does not match the file that you gave.',
          ] as const,
        ]),
    [
      verified?.checkpoint.rescued ? 'Enough operators signed the tree' : 'Enough replicas signed the tree',
      error === undefined || !aboutSignatures.test(error.code),
      verified === undefined ? '' : signedInWords(verified),
      error?.message ?? '',
    ],
    // Whatever the steps above do not look at.
    [
      'The record is valid',
      verified !== undefined,
      record === undefined ? '' : recordInWords(record),
      error?.message ?? '',
    ],
  ]
  let failed = false
  return checks.map(([title, holds, says, otherwise]) => {
    if (failed) return { title, outcome: 'not reached', says: '' }
    failed = !holds
    return { title, outcome: holds ? 'holds' : 'fails', says: holds ? says : otherwise }
  })
}

export function partsOf(bytes: Uint8Array): Parts {
  // A receipt begins with its version: a map, key 0, and the number.
  const decoded = bytes[2] === 2 ? decode(groupReceipt, bytes) : decode(receiptCodec, bytes)
  return { record: decoded.leafRecord, tlogProof: decoded.tlogProof, policyChain: decoded.policyChain }
}

/** @throws VerificationError if the proof does not fit the index of the record. */
function pathOf({ record, tlogProof }: Parts): PathNode[] {
  const { index: leafIndex, proof, checkpoint } = parseTlogProof(tlogProof)
  const { size: treeSize } = checkpointIn(checkpoint)
  const hash = leafHash(record)
  const path: PathNode[] = []
  let below = toHex(hash)
  rootFromInclusionProof({ leafIndex, treeSize, leafHash: hash, proof }, ({ sibling, siblingIsLeft, parent }) => {
    path.push({ hash: below, sibling: toHex(sibling), siblingIsLeft })
    below = toHex(parent)
  })
  return [...path, { hash: below }]
}

function summaryOf({
  leafIndex,
  leafRecord: { logTime, verdicts: decided = [] },
  lostInRestore,
}: VerifiedReceipt): string {
  const applied = decided.filter((verdict) => verdict === verdicts.applied).length
  const what =
    decided.length === 0
      ? 'The record'
      : decided.length === 1
        ? `The command was ${applied === 1 ? 'applied' : `rejected (${verdictName(decided[0]!)})`} and`
        : `${applied} of ${decided.length} commands were applied, and the record`
  const lost =
    lostInRestore === true ? ' The cluster was restored to an earlier point, so only the old log has it.' : ''
  return `${what} is in the log at leaf ${leafIndex}, with log time ${momentText(logTime)}.${lost}`
}

function signedInWords({
  checkpoint: { size, cosignatures, cosignedAtSeconds, witnesses, rescued },
}: VerifiedReceipt): string {
  if (rescued)
    return `The tree of ${countOfText(size, 'leaf', 'leaves')} was signed by operators in a rescue, by ${momentText(cosignedAtSeconds * 1000)}.`
  const signed = cosignatures.map(
    ({ quorum, timesSeconds }) => `${countOfText(timesSeconds.length, 'replica')} (${quorum} required)`,
  )
  const outside = witnesses === 0 ? '' : ` and ${countOfText(witnesses, 'outside witness', 'outside witnesses')}`
  return `${signed.join(', and of the new set ')}${outside} signed the tree of ${countOfText(size, 'leaf', 'leaves')} by ${momentText(cosignedAtSeconds * 1000)}.`
}

function recordInWords({ logTime, client, verdicts: decided = [] }: LeafRecord): string {
  const who = client === undefined ? '' : `, by client ${toHex(client)}`
  const commands = decided.length === 1 ? 'one command' : `${decided.length} commands`
  return `Log time ${momentText(logTime)}${who}${decided.length === 0 ? '' : `, ${commands}`}.`
}

function attempt<T>(check: () => T): { readonly verified?: T; readonly error?: CipherlogError } {
  try {
    return { verified: check() }
  } catch (error) {
    if (error instanceof CipherlogError) return { error }
    throw error
  }
}
