/**
 * What a customer knows from one file that they have kept: a disclosure, or a receipt with its bundle.
 *
 * Invariant: the file is verified first. Without a trust policy it is the root of trust, so it must be the user's own, and never
 * one that arrives with the files that are to be checked.
 */
import { decode, toHex, VerificationError } from '@cipherlog/core'
import {
  appendOperation,
  erasesPartition,
  partitionIdBytes,
  policyChain,
  verdicts,
  type TrustPolicy,
} from '@cipherlog/format'
import { beginsAsDisclosure, decodeDisclosure } from '@cipherlog/format/disclosure'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import {
  checkApplied,
  clusterOfSigned,
  decodeReceipt,
  openReceipt,
  policyOfCluster,
  type VerifiedReceipt,
} from '@cipherlog/registry'
import { verifyDisclosure } from '../disclosure/verify-disclosure.ts'
import { earlierOf, type EarlierCheckpoint } from './earlier.ts'

export interface Known {
  /** The given trust policy, or else one for the cluster of the file, which asks for no witnesses. */
  readonly trustPolicy: TrustPolicy
  /** A trail of the cluster must extend it. */
  readonly checkpoint: EarlierCheckpoint
  /** Undefined for a receipt without its bundle. */
  readonly namespace: string | undefined
  /** 32 hex digits. Only an append in a partition and the erasure of a partition have it. */
  readonly partitionId: string | undefined
  /** Only for an append in a partition. Each export of its time must list it. */
  readonly event?: { readonly leaf: string; readonly logTime: number }
}

/**
 * @param parts.file - a disclosure or a receipt.
 * @param parts.command - the customer's command in the bundle of a receipt. It is needed if the applied commands differ in
 *   their namespaces or partitions.
 * @param parts.trustPolicy - if the user has one, the file must be valid under it.
 * @throws as `verifyDisclosure` and `verifyReceipt`; VerificationError `ERR_EXPORT_SCOPE` if `command` is needed.
 */
export function knownFrom(parts: {
  readonly file: Uint8Array
  readonly bundle?: Uint8Array | undefined
  readonly command?: number | undefined
  readonly trustPolicy?: TrustPolicy | undefined
}): Known {
  const { file } = parts
  if (beginsAsDisclosure(file)) {
    if ((parts.bundle ?? parts.command) !== undefined)
      throw new TypeError('a disclosure has its own bundle and command; give neither')
    const trustPolicy = parts.trustPolicy ?? trustOf(decodeDisclosure(file).receipt)
    // None of these facts depends on the writer's honesty.
    const verified = verifyDisclosure({ disclosure: file, trustPolicy, trustWriter: true, requireSignature: false })
    const { checkpoint, namespace, partitionId, position, logTime } = verified
    const event = partitionId !== undefined && {
      event: { leaf: position.slice(0, position.lastIndexOf('.')), logTime },
    }
    return { trustPolicy, checkpoint: earlierOf(checkpoint), namespace, partitionId, ...event }
  }
  const { bundle, command, trustPolicy = trustOf(file) } = parts
  const read = openReceipt({ receipt: file, trustPolicy, ...(bundle && { bundle }) })
  const leaf = read()
  const named = command === undefined ? (leaf.leafRecord.verdicts ?? []).map((_, each) => read(each)) : [read(command)]
  // The first write under a content key comes with its envelope.
  const applied = named.filter(({ verdict, head }) => verdict === verdicts.applied && head?.op !== 'envelope')
  checkApplied(applied[0] ?? read(command), 'receipt')
  if (applied.length === 0)
    throw new VerificationError(
      'ERR_EXPORT_SCOPE',
      'The command holds a key envelope. Name the command of your record.',
    )
  const [scope, ...others] = applied.map(scopeOf)
  if (others.some(({ namespace, partitionId }) => namespace !== scope!.namespace || partitionId !== scope!.partitionId))
    throw new VerificationError(
      'ERR_EXPORT_SCOPE',
      'The bundle of the receipt has commands of several partitions or namespaces. Name your own with --command or `command`.',
    )
  const isEvent = scope!.partitionId !== undefined && applied.some(({ head }) => head!.op === appendOperation)
  const event = isEvent && { event: { leaf: leaf.position, logTime: leaf.leafRecord.logTime } }
  return { trustPolicy, checkpoint: earlierOf(leaf.checkpoint), ...scope!, ...event }
}

function scopeOf({ head }: VerifiedReceipt): Pick<Known, 'namespace' | 'partitionId'> {
  const key = head !== undefined && (head.op === appendOperation || erasesPartition(head)) ? head.key : undefined
  return { namespace: head?.namespace, partitionId: key?.length === partitionIdBytes ? toHex(key) : undefined }
}

function trustOf(receipt: Uint8Array): TrustPolicy {
  const [genesis] = decode(policyChain, decodeReceipt(receipt).policyChain, policyChainBytesMax)
  return policyOfCluster(clusterOfSigned(genesis))
}
