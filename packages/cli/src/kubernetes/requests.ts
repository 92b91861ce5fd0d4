/**
 * Decides what the operator is asked to sign for the pods of a release.
 *
 * Invariant: a request changes nothing beyond what is shown for it. It cannot take over the id or the address of another
 * member, except that a pod with a new volume replaces the member at its own address.
 */
import { peersOf, volumeOf, type Release } from '@cipherlog/cluster/helm/release'
import type { DescribedMember } from '@cipherlog/cluster/members/member-file'
import { CipherlogError, equalBytes, readU32, toHex } from '@cipherlog/core'
import { roles, type CosignerMember } from '@cipherlog/format'
import { provesPossession } from '@cipherlog/registry'
import type { Pod } from './pods.ts'

export interface Request extends DescribedMember {
  readonly pod: Pod
}

/** A node that operators have listed at any time. */
export interface ListedNode {
  readonly member: CosignerMember
  readonly zone: string | undefined
  /** `joining`: the change that adds it was interrupted. */
  readonly state: 'joining' | 'member' | 'removed'
}

export interface ClusterView {
  readonly cluster: Uint8Array
  readonly listed: readonly ListedNode[]
  /** The voters and learners of the root log. */
  readonly peers: readonly { readonly peerId: string; readonly peers: string }[]
}

export interface Change extends Request {
  /** `zone`: it is a member, and only its zone changes. */
  readonly kind: 'add' | 'zone'
  /** The member whose volume was lost. */
  readonly replaces: string | undefined
}

const keysOf = ({ tlsKey, logKey, cosignerKey, answerKey }: CosignerMember): string[] =>
  [tlsKey, logKey, cosignerKey, answerKey].map(toHex)

/** @throws CipherlogError `ERR_KUBERNETES` if any request is invalid. */
export function changesFor(release: Release, requests: readonly Request[], view: ClusterView): Change[] {
  return requests.flatMap((request): Change[] => {
    const { pod, member } = request
    const address = peersOf(release, pod.ordinal)
    const known = view.listed.find((node) => equalBytes(node.member.peerId, member.peerId))
    const problem = problemOf(request, address, known, view, requests)
    if (problem !== undefined) {
      const remedy = `kubectl delete pvc/${volumeOf(release, pod.ordinal)} pod/${pod.name}`
      const message = `Pod ${pod.name} ${problem}. Nothing was signed. To give it a new volume and new keys, run \`${remedy}\`.`
      throw new CipherlogError('ERR_KUBERNETES', message, { details: { pod: pod.name } })
    }
    const replaces = view.peers.find(
      ({ peerId, peers }) => peers === address && peerId !== toHex(member.peerId),
    )?.peerId
    if (known?.state !== 'member' || replaces !== undefined) return [{ ...request, kind: 'add', replaces }]
    return pod.zone === undefined || pod.zone === known.zone ? [] : [{ ...request, kind: 'zone', replaces }]
  })
}

function problemOf(
  { pod, member, answerPossession }: Request,
  address: string,
  known: ListedNode | undefined,
  { cluster, listed, peers }: ClusterView,
  requests: readonly Request[],
): string | undefined {
  const id = toHex(member.peerId)
  if (!provesPossession(member.answerKey, roles.answer, cluster, answerPossession))
    return 'does not prove that it has its keys'
  const others = [...requests.filter((other) => other.pod !== pod), ...(known === undefined ? listed : [])]
  const taken = new Set(others.flatMap((other) => [toHex(other.member.peerId), ...keysOf(other.member)]))
  // Of two pods with one id, the member at its own address is not at fault.
  const isAtHome = peers.some((peer) => peer.peerId === id && peer.peers === address)
  if (!isAtHome && [id, ...keysOf(member)].some((each) => taken.has(each))) return 'has the id or a key of another node'
  if (known === undefined) {
    // A later incarnation would silently replace the earlier one, wherever that runs.
    return readU32(member.peerId, 12) === 0 ? undefined : `claims to be a later incarnation of a node (${id})`
  }
  if (keysOf(known.member).join() !== keysOf(member).join()) return `has the id of node ${id}, but other keys`
  if (known.state === 'removed') return `has the id of node ${id}, which was removed`
  if (peers.some((peer) => peer.peerId === id && peer.peers !== address))
    return `has the id of node ${id}, which runs elsewhere`
  // Such as a volume from an old snapshot. The node would have forgotten its votes.
  return pod.isWaiting ? `has the keys of node ${id} without its data` : undefined
}
