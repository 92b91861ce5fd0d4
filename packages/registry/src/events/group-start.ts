/**
 * Group starts (docs/reference/protocol.md "Restore"): k operators let a log continue as the next generation from the
 * end of a backup. This file makes and opens group starts and checks them against the log that they continue.
 *
 * A group start cannot show that the old log ended there. A client's stored state or a receipt shows a later end, and
 * an audit with the old trail checks everything up to the end.
 */
import { CipherlogError, decode, encode, equalBytes, toHex, VerificationError } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import {
  formatVersion,
  groupStart as groupStartCodec,
  groupStartBytesMax,
  signedGroupStart,
  splitOrigin,
  type CosignerSet,
  type GroupStart,
  type KeyQuorum,
  type ListedErasures,
  type RegistryHead,
  type Seen,
  type SignedGroupStart,
} from '@cipherlog/format'
import { checkSignedByOperators, signAsOperator, type OperatorSigner } from '../model/operator-signatures.ts'
import { usesOfCosignerSet } from '../model/key-uses.ts'
import { ownCopy } from '../model/own-copy.ts'
import type { RegistryState } from '../registry-state.ts'
import { checkNewCosigners } from './check-cosigner-set.ts'

/** Bytes of a signed group start. */
const signedGroupStartBytesMax = groupStartBytesMax + 4096

export interface OpenedGroupStart {
  readonly start: GroupStart
  /** The bytes that the operators signed. */
  readonly startBytes: Uint8Array
  /** SHA-256 of `startBytes`. */
  readonly digest: Uint8Array
  /** A copy of the input: the bytes of leaf 0. */
  readonly signed: Uint8Array
  readonly signatures: SignedGroupStart[1]
}

/** The log that a group start continues. */
export interface ContinuedLog extends Pick<RegistryState, 'cluster' | 'keyUses'> {
  readonly group: Uint8Array
  readonly generation: number
  readonly origin: string
  readonly operatorSetVersion: number
  readonly operators: KeyQuorum
}

/** The bytes that operators sign. */
export function buildGroupStart(parts: {
  /** The log as the backup holds it. */
  readonly log: Pick<ContinuedLog, 'cluster' | 'group' | 'generation' | 'origin' | 'operatorSetVersion'>
  /** Default: the next one. It must be above every earlier generation, lost ones included. */
  readonly generation?: number
  /** Size and root of the backup's checkpoint. */
  readonly end: Seen
  /** Registry head of the batch record at the end of the backup. */
  readonly registryHead: RegistryHead
  /** The new replicas. None of their keys has ever been used. */
  readonly cosigners: CosignerSet
  /** [index of the replica, signature by its answer key]: {@link possessionOf} for each. */
  readonly possessions: GroupStart['possessions']
  /** Log time, milliseconds: at least the old log's last. */
  readonly startedAt: number
  /**
   * In a cluster with many logs: the groups that served data, by number, and their tree size and root in the backup.
   */
  readonly groups?: readonly NonNullable<GroupStart['groups']>[number][]
  /** The data that was erased after the backup and must stay erased. */
  readonly erasures?: ListedErasures
  /** Set if a rescue has finished the old logs. */
  readonly rescue?: GroupStart['rescue']
}): Uint8Array {
  const { log, end, registryHead, cosigners, possessions, startedAt, groups = [], erasures } = parts
  const listsNothing =
    erasures === undefined ||
    erasures.names.length + erasures.subjects.length + (erasures.partitions?.length ?? 0) === 0
  return encode(groupStartCodec, {
    version: formatVersion,
    cluster: log.cluster,
    group: log.group,
    generation: parts.generation ?? log.generation + 1,
    oldOrigin: log.origin,
    end,
    registryHead,
    operatorSetVersion: log.operatorSetVersion,
    cosigners,
    possessions,
    startedAt,
    ...(groups.length === 0 ? {} : { groups: groups.map(({ group, end }) => ({ group, end })) }),
    ...(listsNothing ? {} : { erasures }),
    rescue: parts.rescue,
  })
}

/** A group start signed by operators whose keys are available. */
export function signGroupStart(startBytes: Uint8Array, signers: readonly OperatorSigner[]): Uint8Array {
  const signatures = signers.map((signer) => signAsOperator(labels.groupStart, startBytes, signer))
  return encode(signedGroupStart, [startBytes, signatures])
}

/** Decodes a signed group start, which is attacker-controlled; checks nothing but its form. @throws DecodeError. */
export function openGroupStart(bytes: Uint8Array): OpenedGroupStart {
  const signed = ownCopy(bytes, signedGroupStartBytesMax, 'signed group start')
  const [startBytes, signatures] = decode(signedGroupStart, signed)
  return { start: decode(groupStartCodec, startBytes), startBytes, digest: sha256(startBytes), signed, signatures }
}

/**
 * Checks that operators let exactly this log continue.
 * @throws VerificationError `ERR_VERIFY_GROUP_START`.
 */
export function checkGroupStart(opened: OpenedGroupStart, log: ContinuedLog): void {
  const { start, startBytes, signatures } = opened
  if (!equalBytes(start.cluster, log.cluster)) throw badStart('It is for another cluster')
  if (!equalBytes(start.group, log.group)) throw badStart('It is for another group')
  if (start.oldOrigin !== log.origin) throw badStart(`It continues ${start.oldOrigin}, not ${log.origin}`)
  if (start.generation <= log.generation) {
    throw badStart(`Generation ${start.generation} does not follow generation ${log.generation}`)
  }
  if (start.operatorSetVersion !== log.operatorSetVersion) throw badStart('It is signed for another operator set')
  if (!hasOwnTails(start)) throw badStart('Its rescue names other ends than it continues')
  // A replica with a key of the old log would take part in both logs.
  if (usesOfCosignerSet(start.cosigners).some(({ publicKey }) => log.keyUses.has(toHex(publicKey)))) {
    throw badStart('It names a key that an earlier replica had, and restored replicas have new ones')
  }
  try {
    checkSignedByOperators('group start', labels.groupStart, startBytes, signatures, log.operators)
    checkNewCosigners(log, { set: start.cosigners, possessions: start.possessions })
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    throw badStart(cause.message.replace(/\.$/, ''), cause)
  }
}

/** Whether the tails of a rescue are well formed, and agree with the ends from which the new logs continue. */
function hasOwnTails({ rescue, oldOrigin, end: rootEnd, groups = [] }: GroupStart): boolean {
  if (rescue === undefined) return true
  const ends = new Map(groups.map(({ group, end }) => [toHex(group), end]))
  const origins = new Set(rescue.logs.map(({ origin }) => origin))
  if (origins.size < rescue.logs.length || !origins.has(oldOrigin)) return false
  return rescue.logs.every(({ origin, end, cosigned, held, partsFrom }) => {
    const continued = origin === oldOrigin ? rootEnd : (ends.get(splitOrigin(origin).group) ?? end)
    const isSame = continued.treeSize === end.treeSize && equalBytes(continued.rootHash, end.rootHash)
    return isSame && cosigned <= held && held <= partsFrom && partsFrom <= end.treeSize
  })
}

/** The error for an invalid group start. */
export function badStart(what: string, cause?: CipherlogError): VerificationError {
  return new VerificationError(
    'ERR_VERIFY_GROUP_START',
    `The group start is not valid: ${what}; have the operators sign one for this backup.`,
    { cause, details: cause === undefined ? {} : { cause: cause.code } },
  )
}
