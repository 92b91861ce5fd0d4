/**
 * The other replicas, with their addresses and keys. They come from the log, and the configuration of this host can add
 * to them.
 */
import { CipherlogError, fromHex, RefusedError, toHex } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import { openListing } from '@cipherlog/registry'
import type { GroupMember } from '../../pipeline/group-member.ts'
import type { ReplicaAddress } from '../../replicator.ts'
import { formatAddress, parseAddress } from '../config/config.ts'
import { cosignerMemberOf } from '../config/keys.ts'
import type { NodeContext } from '../node-context.ts'
import { advertisedApi, advertisedPeers, unlessWildcard } from '../config/own-addresses.ts'
import type { Introduction } from './peer-link.ts'
import type { TransportMember } from './peers.ts'

/** Every cosigner set of this generation, newest first. Replicas from before a restore are not members any more. */
function cosignerSetsOf({ ledger }: GroupMember): readonly CosignerSet[] {
  return ledger.registry.presentCosignerSets.map(({ set }) => set).reverse()
}

/** Replicas of any cosigner set and nodes for groups, with their newest keys. */
export function listedReplicas(member: GroupMember): { readonly peerId: string; readonly tlsKey: Uint8Array }[] {
  const keys = new Map<string, Uint8Array>()
  const nodes = member.ledger.registry.nodes().map((node) => node.member)
  for (const { peerId, tlsKey } of [...cosignerSetsOf(member).flatMap(({ members }) => members), ...nodes]) {
    if (!keys.has(toHex(peerId))) keys.set(toHex(peerId), tlsKey)
  }
  return [...keys].map(([peerId, tlsKey]) => ({ peerId, tlsKey }))
}

/** The members of the group. For a replica that is not a member yet, also the peers in its configuration. */
function memberIds(member: GroupMember, { config }: NodeContext): Set<string> {
  const { voters, learners, votersOutgoing } = member.replicator.status().configuration
  const ids = new Set([...voters, ...learners, ...votersOutgoing])
  if (member.membership === 'joining') for (const { id } of config.peers) ids.add(id)
  return ids
}

/**
 * The replicas with which this one exchanges frames: the members with a key in the log (or in the configuration, before
 * the log has been read), and the replicas in `ahead`, which may have joined since.
 */
export function transportMembers(
  member: GroupMember,
  context: NodeContext,
  ahead: readonly TransportMember[],
): TransportMember[] {
  const { config, selfId } = context
  const listed = new Map(listedReplicas(member).map(({ peerId, tlsKey }) => [peerId, tlsKey]))
  const known = [...memberIds(member, context)].flatMap((peerId) => {
    const configured = config.peers.find(({ id }) => id === peerId)
    const named = member.addresses.get(peerId)
    const given = configured?.tlsKey
    const tlsKey = listed.get(peerId) ?? (config.join && given !== undefined ? fromHex(given) : undefined)
    const address = configured?.address ?? (named === undefined ? undefined : parseAddress(named.peers))
    return tlsKey === undefined || peerId === selfId ? [] : [{ peerId, tlsKey, address }]
  })
  return [...known, ...ahead.filter(({ peerId }) => !known.some((other) => other.peerId === peerId))]
}

/**
 * Refuses appends from a newer generation. The entries of a restored log continue from a state that no entry contains,
 * and mean something else for any other state. An append beyond the end of this log passes: Raft refuses it, and the
 * leader then sends a snapshot, which brings that state along.
 * @param theirs - generation of the sender, if it has sent one.
 * @throws CipherlogError `ERR_PEER_GENERATION`
 */
export function checkGeneration(
  { ledger, replicator }: GroupMember,
  theirs: number | undefined,
  prevLogIndex: number,
): void {
  const { generation } = ledger
  if (theirs === undefined || theirs <= generation || prevLogIndex > replicator.status().lastIndex) return
  throw new CipherlogError(
    'ERR_PEER_GENERATION',
    `The cluster was restored and is in generation ${theirs}, but this replica's data is from generation ${generation}. A new replica waits for a snapshot. Replace any other replica.`,
    { details: { generation, theirs } },
  )
}

/** The introduction that this replica sends to peers whose logs may not list it yet. */
export function introductionOf(
  { ledger, replicator, addresses }: GroupMember,
  { keys, selfId, config, bound }: NodeContext,
): Introduction {
  const listing = ledger.registry.listingOf(keys.peerId)
  const peers = advertisedPeers(config, bound, addresses.get(selfId)?.peers)
  return {
    type: 'introduction',
    generation: ledger.generation,
    commitIndex: replicator.status().commitIndex,
    ...(listing === undefined ? {} : { listing }),
    ...(peers === '' ? {} : { peers }),
  }
}

/** The replicas of the root log in a peer's listing. Empty unless the operators have signed the listing. */
export function replicasIn({ ledger }: GroupMember, listing: Uint8Array | undefined): string[] {
  if (listing === undefined) return []
  try {
    return openListing(listing, ledger.registry).set.members.map(({ peerId }) => toHex(peerId))
  } catch (error) {
    if (error instanceof RefusedError) return []
    throw error
  }
}

/** Members and configured peers with their addresses, for clients and other replicas. */
export function knownMembers(member: GroupMember, context: NodeContext): ReplicaAddress[] {
  const { config, selfId, bound } = context
  const ids = new Set([selfId, ...memberIds(member, context), ...config.peers.map(({ id }) => id)])
  return [...ids].map((peerId) => {
    const configured = config.peers.find(({ id }) => id === peerId)
    const named = member.addresses.get(peerId)
    const peers = configured === undefined ? (named?.peers ?? '') : formatAddress(configured.address)
    const api = configured?.api ?? named?.api ?? ''
    const known = { peerId, peers: unlessWildcard(peers), api: unlessWildcard(api) }
    if (peerId !== selfId) return known
    return {
      peerId,
      peers: advertisedPeers(config, bound, known.peers),
      api: advertisedApi(config, bound) || known.api,
    }
  })
}

/**
 * The keys that may call the cluster service: those of the replicas in the newest set, of the members, and of this
 * replica. An operator's key is added if one operator alone may sign key events, since that operator decides about
 * membership anyway.
 */
export function administratorKeys(member: GroupMember, { keys }: NodeContext): Uint8Array[] {
  const { voters, learners, votersOutgoing } = member.replicator.status().configuration
  const members = new Set([...voters, ...learners, ...votersOutgoing])
  const newest = cosignerSetsOf(member)[0]!.members.map(({ tlsKey }) => tlsKey)
  const taking = listedReplicas(member).flatMap(({ peerId, tlsKey }) => (members.has(peerId) ? [tlsKey] : []))
  const { operators } = member.ledger.registry
  const alone = operators.threshold === 1 ? operators.keys : []
  return [cosignerMemberOf(keys).tlsKey, ...newest, ...taking, ...alone]
}
