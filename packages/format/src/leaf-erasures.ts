/** The one decoder of what a leaf erases. It takes only a verified leaf, because a damaged one could hide or invent an erasure. */
import { decode, tryDecode } from '@cipherlog/core'
import { commandArguments, expiryTime, type CommandArguments } from './command-arguments.ts'
import type { CommandHead } from './command-bundle.ts'
import { unsignedLeaf } from './group-leaves.ts'
import { groupStart, signedGroupStart } from './group-start.ts'
import { keyEvent, signedKeyEvent } from './key-event.ts'
import type { ListedErasures } from './listed-erasures.ts'
import { leafKinds, suites, verdicts } from './numbers.ts'
import { erasesPartition } from './partition-erasure.ts'
import { settleLeaf } from './rescue.ts'
import type { VerifiedLeaf } from './verified-leaf.ts'

interface ErasedName {
  readonly namespace: string
  readonly key: Uint8Array
  /** Undefined unless a command erases it. */
  readonly command?: number
}

interface ErasedSubject {
  readonly subject: Uint8Array
  /** Undefined in the list of a restore, which erases in all keysets. */
  readonly keyset?: Uint8Array
  /** These two are undefined unless a command erases it. */
  readonly namespace?: string
  readonly command?: number
}

/** Names and subjects are blinded, and are views into the signed bytes. */
export interface LeafErasures {
  readonly names: readonly ErasedName[]
  readonly subjects: readonly ErasedSubject[]
  /** Each key is a partition id. The erasure covers the earlier commands of the namespace for which `partitionOfKey` gives it. */
  readonly partitions: readonly ErasedName[]
  /** Set for the list of a restore. It applies to what the restored logs inherit, wherever its leaf is. */
  readonly listed?: ListedErasures
}

const nothing: LeafErasures = { names: [], subjects: [], partitions: [] }

/**
 * What the commands of a leaf, a rescue or a restore have erased.
 * @param isOwn - whether a namespace has an application's own machine, in which an operation of the same name erases nothing.
 * @throws DecodeError
 */
export function erasuresOf(leaf: VerifiedLeaf, isOwn: (namespace: string) => boolean = () => false): LeafErasures {
  const { kind, signed, bundle, decided } = leaf
  if (bundle !== undefined) {
    const [names, subjects, partitions]: [ErasedName[], ErasedSubject[], ErasedName[]] = [[], [], []]
    for (const [command, { op, suite, namespace, key, keyset, args }] of bundle.heads.entries()) {
      if (op !== 'erase' || suite !== suites.hpkeXwing || decided[command] !== verdicts.applied) continue
      if (isOwn(namespace)) continue
      const subject = args && argumentsIn(args)?.subject
      if (erasesPartition({ op, key, args })) partitions.push({ namespace, key: key!, command })
      else if (key !== undefined) names.push({ namespace, key, command })
      else if (subject !== undefined) subjects.push({ subject, keyset, namespace, command })
    }
    return { names, subjects, partitions }
  }
  if (kind === leafKinds.settle) {
    const { names = [], subjects = [], partitions = [] } = decode(settleLeaf, decode(unsignedLeaf, signed)[0])
    return {
      names: names.map(nameOf),
      subjects: subjects.map(([keyset, subject]) => ({ subject, keyset })),
      partitions: partitions.map(nameOf),
    }
  }
  const listed = listIn(leaf)
  if (listed === undefined) return nothing
  return {
    names: listed.names.map(nameOf),
    subjects: listed.subjects.map((subject) => ({ subject })),
    partitions: (listed.partitions ?? []).map(nameOf),
    listed,
  }
}

/** Undefined for arguments of an application's own machine, which may have operations of the same names. */
export function argumentsIn(args: Uint8Array): CommandArguments | undefined {
  return tryDecode(commandArguments, args)
}

/** The log time at which the value of an applied put expires. Infinity if it has no expiry. */
export function expiryOf({ args }: Pick<CommandHead, 'args'>, logTime: number): number {
  const expiry = args && argumentsIn(args)?.expiry
  return expiry === undefined ? Infinity : expiryTime(expiry, logTime)
}

const nameOf = ([namespace, key]: ListedErasures['names'][number]): ErasedName => ({ namespace, key })

function listIn({ kind, signed, decided }: VerifiedLeaf): ListedErasures | undefined {
  if (kind === leafKinds.groupStart) {
    // Nobody signs the start of a group, so it has one part only.
    return signed[0] === 0x81 ? undefined : decode(groupStart, decode(signedGroupStart, signed)[0]).erasures
  }
  if (kind !== leafKinds.keyEvent || decided[0] === verdicts.quarantined) return undefined
  const { operation } = decode(keyEvent, decode(signedKeyEvent, signed)[0])
  return operation.type === 'restoreGroup' || operation.type === 'listErasures' ? operation.erasures : undefined
}
