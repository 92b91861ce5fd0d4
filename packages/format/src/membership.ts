/**
 * The members of a group's Raft: the payload of a log entry of kind 34, and the configuration in a snapshot. The terms are
 * those of etcd. Peer ids have 16 bytes here and 32 hex digits in the core.
 *
 * Invariant: a change names each peer at most once, and gives it at most one address.
 */
import {
  array,
  boolean,
  decode,
  encode,
  enumeration,
  fromHex,
  record,
  refine,
  text,
  toHex,
  type TypeOf,
} from '@cipherlog/core'
import type { ConfChange, ConfState } from '@cipherlog/raft'
import { peerId } from './common.ts'

/**
 * Peers in one configuration, in one change, or with an address in it. That is enough to replace seven voters at once,
 * with two learners.
 */
export const membershipPeersMax = 16
/**
 * Learners in one configuration. In a cluster with many logs, nodes that only have groups follow the root log as
 * learners. Its leader sends each of them every entry.
 */
export const learnersMax = 256

/**
 * `auto`: in one step if possible, else as `jointImplicit`. A `jointImplicit` change ends its joint configuration by
 * itself; a `jointExplicit` one waits for another change.
 */
export const confTransitions = { auto: 1, jointImplicit: 2, jointExplicit: 3 } as const
export const confChangeTypes = { addVoter: 1, addLearner: 2, remove: 3 } as const

/** `host:port`, IPv6 in brackets. */
export const peerAddress = text(264, /^(\[[0-9a-fA-F:.]+\]|[a-zA-Z0-9._-]+):\d{1,5}$/)
/** Base URL of an API, such as `https://10.0.0.2:7443`. */
export const apiUrl = text(272, /^https:\/\/[^\s/]+$/)

/** The address of a peer. The others need it because a new peer is not in their configuration files. */
export const memberAddress = record('member-address', {
  peerId: [1, peerId],
  peers: [2, peerAddress],
  api: [3, apiUrl],
})

const change = record('conf-change', { type: [1, enumeration(confChangeTypes)], peerId: [2, peerId] })

/** Kind 34. Without changes it ends a joint configuration. */
export const membershipChange = refine(
  record(
    'membership-change',
    {
      transition: [1, enumeration(confTransitions)],
      changes: [2, array(change, membershipPeersMax)],
    },
    { addresses: [3, array(memberAddress, membershipPeersMax, 1)] },
  ),
  ({ changes, addresses = [] }) => {
    const changed = changes.map((each) => toHex(each.peerId))
    if (new Set(changed).size !== changed.length) return 'names a peer twice'
    const addressed = addresses.map((each) => toHex(each.peerId))
    return new Set(addressed).size === addressed.length ? undefined : 'has two addresses of one peer'
  },
)
export type MembershipChange = TypeOf<typeof membershipChange>
export type MemberAddress = TypeOf<typeof memberAddress>

/** Largest encoding of a change. */
export const membershipChangeBytesMax = 10_240

const peers = array(peerId, membershipPeersMax)

/** The members after an entry. The configuration is joint while `votersOutgoing` is not empty. Lists are sorted. */
export const confState = record('conf-state', {
  voters: [1, peers],
  learners: [2, array(peerId, learnersMax)],
  votersOutgoing: [3, peers],
  /** Voters of the outgoing configuration that become learners when it is left. */
  learnersNext: [4, peers],
  /** The leader ends the joint configuration by itself. */
  autoLeave: [5, boolean()],
})
export type StoredConfState = TypeOf<typeof confState>

type TransitionName = keyof typeof confTransitions
type ChangeTypeName = keyof typeof confChangeTypes
const nameOf = <N extends string>(numbers: Readonly<Record<N, number>>, value: number): N =>
  (Object.keys(numbers) as N[]).find((name) => numbers[name] === value)!

/** Where a replica can be reached; `peerId` in 32 hex digits. */
export interface NamedAddress {
  readonly peerId: string
  readonly peers: string
  readonly api: string
}

/** The payload of an entry of kind 34. @throws RangeError if the change breaks a rule of the format. */
export function encodeMembershipChange(
  { transition, changes }: ConfChange,
  addresses: readonly NamedAddress[] = [],
): Uint8Array {
  const value: MembershipChange = {
    transition: confTransitions[transition],
    changes: changes.map(({ type, peer }) => ({ type: confChangeTypes[type], peerId: fromHex(peer) })),
  }
  const stored = addresses.map((address) => ({ ...address, peerId: fromHex(address.peerId) }))
  return encode(membershipChange, stored.length === 0 ? value : { ...value, addresses: stored })
}

/**
 * Reads an entry of kind 34. An entry without payload is the leader's own: it ends a joint configuration.
 * @throws {@link DecodeError}
 */
export function decodeMembershipChange(payload: Uint8Array): {
  readonly change: ConfChange
  readonly addresses: readonly NamedAddress[]
} {
  if (payload.length === 0) return { change: { transition: 'auto', changes: [] }, addresses: [] }
  const { transition, changes, addresses = [] } = decode(membershipChange, payload, membershipChangeBytesMax)
  return {
    change: {
      transition: nameOf<TransitionName>(confTransitions, transition),
      changes: changes.map((each) => ({
        type: nameOf<ChangeTypeName>(confChangeTypes, each.type),
        peer: toHex(each.peerId),
      })),
    },
    addresses: addresses.map(({ peerId: id, peers: at, api }) => ({ peerId: toHex(id), peers: at, api })),
  }
}

/** A configuration of the core as it is stored. */
export function toStoredConfState(conf: ConfState): StoredConfState {
  return mapConfState(conf, (ids) => ids.map((id) => fromHex(id)))
}

export function fromStoredConfState(stored: StoredConfState): ConfState {
  return mapConfState(stored, (ids) => ids.map((id) => toHex(id)))
}

type ConfStateOf<List> = Readonly<Record<Exclude<keyof ConfState, 'autoLeave'>, List>> & Pick<ConfState, 'autoLeave'>

/** Converts each list of members in a configuration. */
export function mapConfState<From, To>(conf: ConfStateOf<From>, convert: (list: From) => To): ConfStateOf<To> {
  return {
    voters: convert(conf.voters),
    learners: convert(conf.learners),
    votersOutgoing: convert(conf.votersOutgoing),
    learnersNext: convert(conf.learnersNext),
    autoLeave: conf.autoLeave,
  }
}
