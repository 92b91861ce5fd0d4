/** The tally of a poll and the form of its commands. Replicas, trustees and strangers all compute them with this code. */
import { concatBytes, counted, encode, equalBytes, tryDecode } from '@cipherlog/core'
import { addElgamalEach, elgamalIdentity, publicShareOf } from '@cipherlog/crypto/evaluate/elgamal'
import { labelledHash, labels, sha256, sha256Of } from '@cipherlog/crypto/hash'
import type { BallotStatement } from '@cipherlog/crypto/zk'
import type { CommandHead, KeysetMember, NamespaceDefinition } from '@cipherlog/format'
import {
  pollChainInput,
  pollDefinition,
  pollOpening,
  type PollDefinition,
  type PollOpening,
  type PollTally,
} from '@cipherlog/format/poll'
import type { ClientEntry } from '../registry-state.ts'
import type { Registry } from '../registry.ts'

/** The key of a poll, and who holds its shares. */
export interface PollKey {
  /** 64 bytes. */
  readonly publicKey: Uint8Array
  readonly threshold: number
  readonly trustees: readonly KeysetMember[]
  /** share·G for the share of a trustee, 64 bytes. */
  publicShare(trustee: number): Uint8Array
}

/** @param namespace - a poll of this registry. */
export function pollKeyOf(
  registry: Pick<Registry, 'keyset'>,
  { keyset }: Pick<NamespaceDefinition, 'keyset'>,
): PollKey {
  const { version, members } = registry.keyset(keyset)!.current
  const commitments = [version.publicKey!, ...version.trustees!.commitments]
  return {
    publicKey: version.publicKey!,
    threshold: commitments.length,
    trustees: members,
    publicShare: (trustee) => publicShareOf(commitments, trustee),
  }
}

/** For each trustee of a poll, the client that has its reader key. */
export function trusteesOf(
  registry: Pick<Registry, 'keyset' | 'clients'>,
  { keyset }: Pick<NamespaceDefinition, 'keyset'>,
): (ClientEntry | undefined)[] {
  const clients = registry.clients()
  return registry
    .keyset(keyset)!
    .members.map(({ signingKey }) => clients.find(({ reader }) => reader && equalBytes(reader.signingKey, signingKey)))
}

/**
 * The statement of a ballot's proof. It covers the definition, because a restore or a fork can give the name of a poll
 * other options.
 * @param context - the command's context, 32 bytes.
 */
export function ballotStatementOf(publicKey: Uint8Array, poll: PollDefinition, context: Uint8Array): BallotStatement {
  return { publicKey, context: sha256Of(context, encode(pollDefinition, poll)), least: poll.least, most: poll.most }
}

export function emptyTally({ options }: PollDefinition): PollTally {
  return { ballots: 0, chain: new Uint8Array(32), sums: concatBytes(...options.map(() => elgamalIdentity)) }
}

/** The tally after one more ballot. @throws DecodeError unless the ballot has a ciphertext for each option. */
export function withBallot({ ballots, chain, sums }: PollTally, voter: Uint8Array, ballot: Uint8Array): PollTally {
  return {
    ballots: ballots + 1,
    chain: labelledHash(labels.pollChain, encode(pollChainInput, [chain, voter, sha256(ballot)])),
    sums: addElgamalEach(sums, ballot),
  }
}

export function isSameTally(a: PollTally, b: PollTally): boolean {
  return a.ballots === b.ballots && equalBytes(a.chain, b.chain) && equalBytes(a.sums, b.sums)
}

/** The arguments of a command `open`; undefined if it has none that decode. */
export function openingOf({ args }: Pick<CommandHead, 'args'>): PollOpening | undefined {
  return args && tryDecode(pollOpening, args)
}

/**
 * Continues the sentence "The poll has no result: …".
 * @param state - of a poll that too few trustees have opened.
 * @param now - in milliseconds since 1970. `state` must not be older.
 */
export function whyNoResult(
  registry: Pick<Registry, 'keyset' | 'clients'>,
  namespace: NamespaceDefinition,
  state: { readonly tally: PollTally; readonly openedBy: readonly number[] },
  now: number,
): string {
  const { closesAt, ballotsMin } = namespace.poll!
  const { threshold } = pollKeyOf(registry, namespace)
  if (registry.keyset(namespace.keyset)!.current.compromised !== undefined)
    return 'its key is revoked, so it can never be opened'
  if (now >= closesAt && state.tally.ballots < ballotsMin)
    return `it needed ${counted(ballotsMin, 'ballot')} to be opened`
  const able = trusteesOf(registry, namespace).filter(
    (client, trustee) => client?.revoked === undefined || state.openedBy.includes(trustee),
  )
  if (able.length < threshold) return `it needs ${threshold} of its trustees, and too many of them are revoked`
  if (now < closesAt) return `it runs until ${new Date(closesAt).toISOString()}`
  return `${threshold - state.openedBy.length} more of its trustees must open it`
}
