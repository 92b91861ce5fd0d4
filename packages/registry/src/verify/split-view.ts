/**
 * Evidence of a split view: two checkpoints that one log has signed, of which neither extends the other. It is one JSON
 * file, which anybody can check without the log.
 *
 * A checkpoint of a group comes with the root log's attestation of the group's signers.
 *
 * Two roots for one size are enough evidence. For a smaller and a larger tree the evidence holds the root that the
 * larger tree had at the smaller size, with a consistency proof from there.
 */
import { CipherlogError, decode, equalBytes, fromBase64, toBase64, toHex, VerificationError } from '@cipherlog/core'
import { formatVersion, group0, policyChain as policyChainCodec, type TrustPolicy } from '@cipherlog/format'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import {
  formatVkey,
  openCheckpoint,
  parseVkey,
  verifyConsistency,
  type Checkpoint,
  type VerifierKey,
} from '@cipherlog/merkle/verify'
import { clusterOfSigned } from '../model/genesis.ts'
import { openGroupAttestation, verifyGroupCheckpoint, type GroupAttestation } from './group-directory.ts'
import { openPolicyChain } from './policy-chain.ts'

/** A checkpoint that the log has served to a client. */
export interface SignedView {
  /** The note. */
  readonly checkpoint: string
  /** Encoded, for a Cipherlog log. It says whose signatures count. */
  readonly policyChain?: Uint8Array | undefined
  /** For the log of a group: the root log's attestation of its signers at that time. */
  readonly group?: GroupAttestation | undefined
}

export interface SplitView {
  /** The smaller tree first. */
  readonly views: readonly [SignedView, SignedView]
  /** vkeys under which the notes verify, for logs without a policy chain. */
  readonly logKeys?: readonly string[] | undefined
  /** The root of the larger tree at the size of the smaller one; absent if the sizes are equal. */
  readonly prefix?: { readonly rootHash: Uint8Array; readonly proof: readonly Uint8Array[] } | undefined
}

export interface CheckedSplitView {
  readonly origin: string
  /** SHA-256 of the genesis: compare it with that of the log you know. Undefined if the log is not a Cipherlog log. */
  readonly cluster: Uint8Array | undefined
  /** For another kind of log: the vkeys that have signed both checkpoints. Compare them with those that you know. */
  readonly logKeys: readonly string[]
  readonly checkpoints: readonly [Checkpoint, Checkpoint]
}

/** The keys that must have signed both checkpoints. */
export interface ExpectedSigners {
  /** The trust policy of a Cipherlog log, which refuses a file without policy chains; default: the log that the policy chains in the file begin with. */
  readonly trustPolicy?: TrustPolicy | undefined
  /** Keys of another log; default: those that the file names. */
  readonly logKeys?: readonly VerifierKey[] | undefined
}

const fileBytesMax = 4 * policyChainBytesMax

/** The text of a file with the evidence. */
export function formatSplitView({ views, logKeys, prefix }: SplitView): string {
  const file = {
    splitView: 1,
    ...(logKeys === undefined ? {} : { logKeys }),
    views: views.map(({ checkpoint, policyChain, group }) => ({
      checkpoint,
      ...(policyChain === undefined ? {} : { policyChain: toBase64(policyChain) }),
      ...(group === undefined ? {} : { group }),
    })),
    ...(prefix === undefined
      ? {}
      : { prefix: { rootHash: toBase64(prefix.rootHash), proof: prefix.proof.map(toBase64) } }),
  }
  return `${JSON.stringify(file, undefined, 2)}\n`
}

/**
 * Checks evidence.
 * @throws VerificationError `ERR_VERIFY_EVIDENCE` if it does not show a split view; as {@link openPolicyChain}.
 */
export function verifySplitView(text: string, expected: ExpectedSigners = {}): CheckedSplitView {
  const { views, logKeys: named = [], prefix } = parse(text)
  const logKeys = expected.logKeys ?? named.map(parseVkey)
  const [first, second] = views.map((view) => openView(view, { ...expected, logKeys }))
  const [{ checkpoint: smaller, cluster, signers }, { checkpoint: larger, cluster: otherCluster }] = [first!, second!]
  const isOneCluster =
    cluster === undefined ? otherCluster === undefined : equalBytes(cluster, otherCluster ?? new Uint8Array(0))
  if (smaller.origin !== larger.origin || !isOneCluster) throw noEvidence('are of two logs')
  if (smaller.size > larger.size) throw noEvidence('are in the wrong order')
  // The file may name a key of the log beside a forger's.
  const vkeys = signers.filter((vkey) => second!.signers.includes(vkey))
  if (cluster === undefined && vkeys.length === 0 && expected.logKeys === undefined) {
    throw noEvidence('have no key in common that has signed them')
  }
  const differs = { origin: smaller.origin, cluster, logKeys: vkeys, checkpoints: [smaller, larger] as const }
  if (smaller.size === larger.size) {
    if (equalBytes(smaller.rootHash, larger.rootHash)) throw noEvidence('are the same')
    return differs
  }
  if (prefix === undefined) throw noEvidence('have two sizes, and nothing shows that they contradict each other')
  const { rootHash: root1, proof } = prefix
  verifyConsistency({ size1: smaller.size, root1, size2: larger.size, root2: larger.rootHash, proof })
  if (equalBytes(root1, smaller.rootHash)) throw noEvidence('extend each other')
  return differs
}

function openView(
  { checkpoint: note, policyChain, group }: SignedView,
  { trustPolicy, logKeys = [] }: ExpectedSigners,
) {
  if (policyChain === undefined) {
    // Anybody can sign two checkpoints with a cluster's name, and list the key in the file.
    if (trustPolicy !== undefined) {
      const message =
        "The evidence has no policy chain, so the trust policy cannot show that this cluster has signed it. Run `cipherlog audit evidence` without --policy, and compare the keys that it prints with the log's keys."
      throw new VerificationError('ERR_VERIFY_EVIDENCE', message)
    }
    const { checkpoint, logSignatures } = openCheckpoint(note, { log: logKeys, cosigners: [] })
    return { cluster: undefined, checkpoint, signers: logSignatures.map(({ key }) => formatVkey(key)) }
  }
  const cluster = clusterOfSigned(decode(policyChainCodec, policyChain, policyChainBytesMax)[0])
  const trust = trustPolicy ?? { version: formatVersion, cluster, group: group0, generation: 0 }
  const policy = openPolicyChain(policyChain, {
    ...trust,
    generation: 0,
    witnesses: [],
    witnessesRequired: 0,
    start: undefined,
  })
  const checkpoint =
    group === undefined
      ? policy.verifyCheckpoint(note)
      : verifyGroupCheckpoint(policy, openGroupAttestation(policy, group), note)
  return { cluster, checkpoint, signers: new Array<string>() }
}

/** Everything in the file is untrusted. */
function parse(text: string): SplitView {
  if (text.length > fileBytesMax) throw noEvidence('have too many bytes')
  try {
    const file = JSON.parse(text) as {
      readonly logKeys?: readonly unknown[]
      readonly views: readonly {
        readonly checkpoint: unknown
        readonly policyChain?: unknown
        readonly group?: Readonly<Record<keyof GroupAttestation, unknown>>
      }[]
      readonly prefix?: { readonly rootHash: unknown; readonly proof: readonly unknown[] }
    }
    const [first, second] = file.views.map(({ checkpoint, policyChain, group }) => ({
      checkpoint: textOf(checkpoint),
      ...(policyChain === undefined ? {} : { policyChain: fromBase64(textOf(policyChain)) }),
      ...(group === undefined ? {} : { group: attestationOf(group) }),
    }))
    if (file.views.length !== 2) throw new TypeError('not two views')
    const { prefix, logKeys } = file
    return {
      views: [first!, second!],
      logKeys: logKeys?.map(textOf),
      prefix: prefix && {
        rootHash: fromBase64(textOf(prefix.rootHash)),
        proof: prefix.proof.map((hash) => fromBase64(textOf(hash))),
      },
    }
  } catch (cause) {
    if (!(cause instanceof SyntaxError || cause instanceof TypeError || cause instanceof CipherlogError)) throw cause
    throw noEvidence('are not there: the file has another form', cause)
  }
}

const attestationOf = ({
  entry,
  rootBatchRecord,
  rootTlogProof,
}: Readonly<Record<keyof GroupAttestation, unknown>>): GroupAttestation => ({
  entry: textOf(entry),
  rootBatchRecord: textOf(rootBatchRecord),
  rootTlogProof: textOf(rootTlogProof),
})

function textOf(value: unknown): string {
  if (typeof value !== 'string') throw new TypeError('not a text')
  return value
}

function noEvidence(what: string, cause?: unknown): VerificationError {
  return new VerificationError('ERR_VERIFY_EVIDENCE', `The file shows no split view: its two checkpoints ${what}.`, {
    cause,
  })
}

/** A sentence about checked evidence. */
export function describeSplitView({ origin, checkpoints: [smaller, larger] }: CheckedSplitView): string {
  const roots = `root ${toHex(smaller.rootHash)} and root ${toHex(larger.rootHash)}`
  return smaller.size === larger.size
    ? `${origin} has signed two trees of ${smaller.size} leaves: ${roots}`
    : `${origin} has signed a tree of ${larger.size} leaves that does not extend its tree of ${smaller.size}: ${roots}`
}
