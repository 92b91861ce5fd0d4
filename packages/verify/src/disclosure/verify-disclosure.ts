/**
 * Verifies disclosures (docs/reference/protocol.md "Disclosures") offline, with the trust policy alone.
 *
 * Invariant: every field of a result is covered by the quorum's signature, or by the writer's and the operators'. A receipt also has bytes that no signature
 * covers, such as the lines of further signers, so the result says nothing about who has signed the checkpoint or when.
 */
import {
  CipherlogError,
  decode,
  DecodeError,
  equalBytes,
  errorCode,
  PolicyError,
  refuseUnknownOptions,
  toHex,
  VerificationError,
  type OptionsOf,
} from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { openWithMessageKey } from '@cipherlog/crypto/seal/value'
import { commandArguments, expiryTime, suites, trustPolicy as trustPolicyCodec } from '@cipherlog/format'
import type { CommandHead, TrustPolicy } from '@cipherlog/format'
import { contextBytes } from '@cipherlog/format/command-bundle'
import { decodeDisclosure } from '@cipherlog/format/disclosure'
import { checkApplied, openPolicyChain, openReceipt, type PolicyView } from '@cipherlog/registry'
import { verifyBundleSigner } from '@cipherlog/registry/client-key-proof'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import type { Attribution, RecordWriter } from '@cipherlog/value/attribution'
import { decodeContent, type Tags, type Value } from '@cipherlog/value/content'
import {
  checkAgreement,
  checkWriterKey,
  operatorChangesOf,
  restoresOf,
  type DisclosedOperators,
  type DisclosedRestore,
} from './signers.ts'

/** What a disclosure proves: this client has recorded this content at this position and time. */
export interface VerifiedDisclosure<T = Value> extends Attribution {
  /** `origin#leaf.command`. */
  readonly position: string
  readonly namespace: string
  readonly op: 'put' | 'delete' | 'append'
  /** The name that the writer has sealed with the value. Empty in a `log` namespace. */
  readonly name: string
  /** Present only if the record is in a partition. */
  readonly partition?: string
  /** Present only for an append in a partition: 32 hex digits. Only the name key shows that `partition` belongs to it. */
  readonly partitionId?: string
  /** Present only if the record was sealed with tags. */
  readonly tags?: Tags
  /** Undefined for a deletion. */
  readonly value: T | undefined
  /** The id of the writer, 16 bytes. */
  readonly client: Uint8Array
  /** The label that operators have signed for that client. A file shows no revocation, and one of version 1 no label. */
  readonly writer: Pick<RecordWriter, 'label'>
  /** The log time of the command, in milliseconds since 1970. */
  readonly logTime: number
  /** The log time at which the value expires. Present only if it does. */
  readonly expiresAt?: number
  /**
   * `committed`: the ciphertext has no other content. `writer`: it has no other content unless its writer has prepared one,
   * which is possible for values that were written before rules 5.
   */
  readonly binding: 'committed' | 'writer'
  /**
   * What proves the writer and the content. `signature`: the writer's own signature, under a key that operators have
   * registered. `quorum`: only the keys of a quorum of present or former replicas, because the file has version 1. The
   * position, the time and the verdict always rest on such a quorum, which operators replace in a restore.
   */
  readonly restsOn: 'signature' | 'quorum'
  /** The public key that has signed the record, 32 bytes. A file of version 1 has none. */
  readonly writerKey?: Uint8Array
  /**
   * The restores and rescues in the file, oldest first. Operators alone sign each, so present or former ones could have
   * invented it together with the record. The options `writerKey` and `policyChain` exclude that.
   */
  readonly restores: readonly DisclosedRestore[]
  /** The operators that the file names after those of the genesis. */
  readonly operatorChanges: readonly DisclosedOperators[]
  /** The signed tree that contains the command. */
  readonly checkpoint: {
    readonly origin: string
    readonly size: number
    readonly rootHash: Uint8Array
    /** Operators have signed this tree in a rescue, in place of the replicas. */
    readonly rescued?: true
  }
}

/**
 * Verifies the result of `log.disclose`, and returns the record. It does not prove that the value is the newest, that
 * readers can open it, or that they find it under its name.
 * @param parts.trustWriter - also accepts a value without a key commitment, whose `binding` is then `writer`.
 * @param parts.requireSignature - if false, accepts a file of version 1, which replicas can forge without the writer. Default: true.
 * @param parts.writerKey - the public key that must have signed the record, 32 bytes. It implies `requireSignature`.
 * @param parts.policyChain - the file `policy-chain` of the trail, from a source that you trust, and at least as new as the
 *   disclosure. It must have each restore and change of the file, and its restores must have kept a record of the root log.
 * @throws as `verifyReceipt`; DecodeError `ERR_DECODE_*`; CipherlogError `ERR_NOT_DISCLOSABLE`.
 * @throws VerificationError `ERR_VERIFY_NOT_APPLIED`, `ERR_VERIFY_BODY`, `ERR_VERIFY_MESSAGE_KEY`, `ERR_VERIFY_WRITER`.
 * @throws PolicyError `ERR_POLICY_RESTORED`, `ERR_POLICY_SIGNATURE`, `ERR_POLICY_WRITER_KEY`, `ERR_POLICY_CHAIN`;
 *   `ERR_POLICY_BINDING` if the value needs `trustWriter`.
 */
export function verifyDisclosure<T = Value>(parts: {
  readonly disclosure: Uint8Array
  readonly trustPolicy: TrustPolicy
  readonly trustWriter?: boolean | undefined
  readonly requireSignature?: boolean | undefined
  readonly writerKey?: Uint8Array | undefined
  readonly policyChain?: Uint8Array | undefined
}): VerifiedDisclosure<T> {
  refuseUnknownOptions('verifyDisclosure', parts, {
    disclosure: true,
    trustPolicy: trustPolicyCodec,
    trustWriter: true,
    requireSignature: true,
    writerKey: true,
    policyChain: true,
  } satisfies OptionsOf<typeof parts>)
  const { disclosure, trustPolicy, trustWriter, requireSignature, writerKey, policyChain } = parts
  checkArgument('the disclosure', disclosure, 'Uint8Array')
  checkOptions(
    'verifyDisclosure',
    { trustWriter, requireSignature, writerKey, policyChain },
    { trustWriter: ['boolean'], requireSignature: ['boolean'], writerKey: ['Uint8Array'], policyChain: ['Uint8Array'] },
  )
  if (writerKey !== undefined && writerKey.length !== 32) throw new RangeError('writerKey must have 32 bytes')
  const fields = decodeDisclosure(disclosure)
  if (fields.version === 1 && (requireSignature !== false || writerKey !== undefined)) {
    throw new PolicyError(
      'ERR_POLICY_SIGNATURE',
      "The disclosure has version 1, which does not prove the writer's signature, so present or former replicas could have forged it. Ask for a file of version 2. If you trust those replicas, and demand no key of the writer, pass --trust-replicas or `requireSignature: false`.",
    )
  }
  const { receipt, bundle, command, ciphertext, messageKey } = fields
  const newer = policyChain && openPolicyChain(policyChain, trustPolicy)
  let chain!: PolicyView
  const verified = openReceipt({ receipt, bundle, trustPolicy }, (own) => {
    chain = openPolicyChain(own, trustPolicy)
    if (newer !== undefined) checkAgreement(newer, chain, undefined)
    // Only the newer chain knows the replicas that were replaced, and the leaves that were lost, since the file was made.
    return newer ?? chain
  })(command)
  // A file that holds only under the newer chain would rest on a restore that its result does not show.
  if (newer !== undefined) openReceipt({ receipt, trustPolicy }, () => chain)
  const { position, head, leafRecord, checkpoint } = verified
  if (head === undefined) throw notDisclosable(position, 'is not a command')
  checkApplied(verified, 'disclosure')
  const op = disclosableOperation(position, head)
  const { logTime } = leafRecord
  const client = leafRecord.client?.slice()
  if (client === undefined)
    throw new VerificationError('ERR_VERIFY_LEAF', 'The leaf names no writer; keep the disclosure as evidence.')
  const signer =
    fields.version === 1
      ? undefined
      : verifyBundleSigner({
          openedGenesis: chain.openedGenesis,
          proof: fields.writerKey,
          client,
          signedBundle: bundle,
        })
  if (newer !== undefined) checkAgreement(newer, chain, signer)
  if (writerKey !== undefined) checkWriterKey([writerKey], signer!)
  const { content, binding } = openDisclosed({ cluster: trustPolicy.cluster, client, head, ciphertext, messageKey })
  // This check comes last, because every other one names a more exact cause.
  if (!equalBytes(sha256(receipt), fields.receiptSha256)) {
    const message = 'The receipt in the disclosure does not match its checksum; ask for the file again.'
    throw new DecodeError('ERR_DECODE_CHECKSUM', message)
  }
  if (binding === 'writer' && trustWriter !== true) {
    throw new PolicyError(
      'ERR_POLICY_BINDING',
      `The value at ${position} does not commit to its key, so a dishonest writer could show somebody else another content. If you trust its writer, verify it with trustWriter or --trust-writer.`,
      { details: { position, client } },
    )
  }
  const expiry = head.args && decode(commandArguments, head.args).expiry
  return {
    position,
    namespace: head.namespace,
    op,
    ...content,
    ...(op === 'append' && head.key !== undefined && { partitionId: toHex(head.key) }),
    // The content of a deletion only shows the name. Readers ignore its value.
    value: op === 'delete' ? undefined : (content.value as T),
    client,
    writer: signer?.label === undefined ? {} : { label: signer.label },
    logTime,
    ...(expiry && { expiresAt: expiryTime(expiry, logTime) }),
    binding,
    restsOn: fields.version === 1 ? 'quorum' : 'signature',
    ...(signer && { writerKey: signer.key.slice() }),
    restores: restoresOf(chain),
    operatorChanges: operatorChangesOf(chain, signer),
    checkpoint: {
      origin: checkpoint.origin,
      size: checkpoint.size,
      rootHash: checkpoint.rootHash,
      ...(checkpoint.rescued && { rescued: true }),
    },
  }
}

/**
 * Opens the ciphertext of a command with a disclosed key. The caller must have verified the head, its client and its verdict,
 * and must decide whether it accepts the binding `writer`.
 * @throws VerificationError `ERR_VERIFY_BODY`, `ERR_VERIFY_MESSAGE_KEY`; DecodeError `ERR_DECODE_CONTENT`.
 */
export function openDisclosed(parts: {
  readonly cluster: Uint8Array
  readonly client: Uint8Array
  readonly head: CommandHead
  readonly ciphertext: Uint8Array
  readonly messageKey: Uint8Array
}): { readonly content: ReturnType<typeof decodeContent>; readonly binding: VerifiedDisclosure['binding'] } {
  const { cluster, client, head, ciphertext: sealed, messageKey } = parts
  if (head.ciphertext === undefined || !equalBytes(sha256(sealed), head.ciphertext.sha256)) {
    const message = 'The disclosed ciphertext is not the one that its command names; ask for the file again.'
    throw new VerificationError('ERR_VERIFY_BODY', message)
  }
  const { valueFormat } = head
  const context = labelledHash(labels.context, contextBytes(cluster, client, head))
  try {
    const content = decodeContent(openWithMessageKey({ messageKey, context, sealed, valueFormat }))
    return { content, binding: valueFormat === undefined ? 'writer' : 'committed' }
  } catch (cause) {
    if (errorCode(cause) !== 'ERR_OPEN_FAILED') throw cause
    const message = 'The disclosed key does not open the ciphertext; ask for the file again.'
    throw new VerificationError('ERR_VERIFY_MESSAGE_KEY', message, { cause })
  }
}

/** @throws CipherlogError `ERR_NOT_DISCLOSABLE` unless the command is a put, a deletion or an append without a circuit. */
export function disclosableOperation(position: string, head: CommandHead): VerifiedDisclosure['op'] {
  const { op, suite, circuit, envelope, ciphertext } = head
  if (op === 'envelope') throw notDisclosable(position, 'holds a key envelope, and no record')
  if (suite !== suites.hpkeXwing) throw notDisclosable(position, 'belongs to a sum or a poll')
  if (circuit !== undefined) throw notDisclosable(position, 'belongs to a namespace with a circuit')
  const isRecord = op === 'put' || op === 'delete' || op === 'append'
  if (isRecord && envelope !== undefined && ciphertext !== undefined) return op
  throw notDisclosable(position, `has the operation ${op}, and no record`)
}

/** @param why - continues a sentence about the position. */
export function notDisclosable(position: string, why: string): CipherlogError {
  return new CipherlogError(
    'ERR_NOT_DISCLOSABLE',
    `${position} ${why}. Only an applied put, delete or append can be disclosed; use a receipt for any other command.`,
    { details: { position } },
  )
}
