/**
 * Fetches the next leaves of a log with their wraps, and verifies them against a signed tree before anything is stored.
 *
 * Invariant: a body or wrap is left out only if no node that answers has it, and a quorum of each log that owns the data has answered.
 * One faulty node can therefore not make a hole. A missing body is not excused by that: upkeep/missing-bodies.ts asks the judge.
 */
import { hash } from 'node:crypto'
import { equalBytes, toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  verdicts,
  verifyLeaf,
  withBestBodies,
  type BackedUpEnvelope,
  type CommandHead,
  type Seen,
  type SnapshotLeaf,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash, tileWidthMax, verifyConsistency } from '@cipherlog/merkle/verify'
import { isDiscarded } from '@cipherlog/registry'
import { followLeaves, followWraps, wrapsAskedMax } from '@cipherlog/server'
import { headOf, isMember, ownersOf, type KnownLog } from './cluster-view.ts'
import { faulty, type Claim, type FollowedNode, type Nodes } from './nodes.ts'

/** It has zeros in the place of each body that is not intact. */
type FetchedLeaf = VerifiedLeaf & SnapshotLeaf

export interface Run {
  readonly leaves: readonly FetchedLeaf[]
  readonly envelopes: readonly BackedUpEnvelope[]
}

export interface RunRequest {
  readonly nodes: Nodes
  readonly claims: readonly Claim[]
  readonly log: KnownLog
  /** The leaves that the folder has. */
  readonly tree: CompactRange
  readonly target: Seen
}

/** @returns undefined if the nodes that answer cannot supply the run now. */
export async function fetchRun(request: RunRequest): Promise<Run | undefined> {
  const leaves = await fetchLeaves(request)
  if (leaves === undefined) return undefined
  const wanted = wrapsWantedBy(leaves)
  if (!(await fetchWraps(request, wanted))) return undefined
  return { leaves, envelopes: wanted.flatMap(({ id, wraps }) => (wraps === undefined ? [] : [{ id, wraps }])) }
}

/** The wraps of the envelopes that these leaves have added. */
export function wrapsWantedBy<Leaf extends Pick<FetchedLeaf, 'decided' | 'bundle'>>(
  leaves: readonly Leaf[],
  isRemoved?: (leaf: Leaf, head: CommandHead) => boolean,
): Wanted[] {
  const wanted = new Map<string, Wanted>()
  for (const leaf of leaves) {
    const { bundle } = leaf
    const decided = bundle?.heads.some(({ wraps }) => wraps) ? leaf.decided : []
    for (const [i, verdict] of decided.entries()) {
      const { args, wraps } = bundle!.heads[i]!
      if (!args || !wraps || verdict !== verdicts.applied || isRemoved?.(leaf, bundle!.heads[i]!)) continue
      const id = labelledHash(labels.envelopeId, args)
      wanted.set(toHex(id), { id, digest: toHex(wraps.sha256) })
    }
  }
  return [...wanted.values()]
}

/** Whether a body is missing that another copy may have. */
export function lacksBody(
  { bodies, decided, bundle }: VerifiedLeaf,
  rulesVersion = 0,
  isOwn: (namespace: string) => boolean = () => false,
): boolean {
  const isLeftOut = (command: number): boolean =>
    isDiscarded(decided[command], rulesVersion) && !isOwn(bundle!.heads[command]!.namespace)
  return bodies.some((state, command) => state === 'damaged' || (state === 'zeros' && !isLeftOut(command)))
}

async function fetchLeaves({ nodes, claims, log, tree, target }: RunRequest): Promise<FetchedLeaf[] | undefined> {
  const answered = new Set<FollowedNode>()
  let best: FetchedLeaf[] | undefined
  for (const node of nodes.inTurn(claims.filter((claim) => headOf(claim, log)).map((claim) => claim.node))) {
    const answer = await nodes.ask(node, `leaves/${log.folder}/${tree.size}/${target.treeSize}`, followLeaves)
    if (answer === undefined) continue
    const leaves = nodes.verify(node, () => {
      if ((tree.size % tileWidthMax) + answer.leaves.length > tileWidthMax) throw faulty('Its leaves span two tiles')
      const longer = CompactRange.fromPeaks(tree.size, tree.peaks)
      for (const { entry } of answer.leaves) longer.append(leafHash(entry))
      const { treeSize: size2, rootHash: root2 } = target
      verifyConsistency({ size1: longer.size, root1: longer.root(), size2, root2, proof: answer.consistency })
      return answer.leaves.map((leaf): FetchedLeaf => ({ ...verifyLeaf(leaf, 'proven'), body: leaf.body }))
    })
    if (leaves === undefined) continue
    if (leaves.some(isDamaged)) nodes.distrust(node, 'A body does not have the digest in its head.')
    answered.add(node)
    best = best?.slice(0, leaves.length).map((leaf, i) => addBodies(leaf, leaves[i]!)) ?? leaves
    // A rejection must not cost a quorum. If its body is required after all, the pruner notes that, and a repair fetches it.
    if (!best.some((leaf) => lacksBody(leaf, Infinity))) return best
  }
  const isConfirmed = (owner: KnownLog): boolean =>
    claims.filter((claim) => answered.has(claim.node) && isMember(claim, owner)).length >= owner.members.quorum
  return ownersOf(log).every(isConfirmed)
    ? best?.map((leaf) => (isDamaged(leaf) ? withBestBodies(leaf, [leaf.body]) : leaf))
    : undefined
}

const isDamaged = ({ bodies }: VerifiedLeaf): boolean => bodies.includes('damaged')

const addBodies = (leaf: FetchedLeaf, { body }: FetchedLeaf): FetchedLeaf =>
  lacksBody(leaf) && !equalBytes(leaf.body, body) ? withBestBodies(leaf, [leaf.body, body]) : leaf

interface Wanted {
  readonly id: Uint8Array
  /** The SHA-256 that the writer has signed, in hex. */
  readonly digest: string
  wraps?: Uint8Array
}

/** Fills in the wraps. @returns false if some are missing, and no quorum confirms that they are gone. */
export async function fetchWraps(request: Omit<RunRequest, 'tree'>, wanted: readonly Wanted[]): Promise<boolean> {
  for (let at = 0; at < wanted.length; at += wrapsAskedMax)
    if (!(await fetchSomeWraps(request, wanted.slice(at, at + wrapsAskedMax)))) return false
  return true
}

async function fetchSomeWraps(
  { nodes, claims, log, target }: Omit<RunRequest, 'tree'>,
  wanted: readonly Wanted[],
): Promise<boolean> {
  let isConfirmed = true
  for (const owner of ownersOf(log)) {
    const members = claims.filter((claim) => isMember(claim, owner))
    let denials = 0
    for (const node of nodes.inTurn(members.map((claim) => claim.node))) {
      const open = wanted.filter(({ wraps }) => wraps === undefined)
      const answer = await nodes.ask(
        node,
        `wraps/${owner.group}/${open.map(({ id }) => toHex(id)).join()}`,
        followWraps,
      )
      if (answer?.length !== open.length) continue
      for (const [i, wraps] of answer.entries()) if (hash('sha256', wraps) === open[i]!.digest) open[i]!.wraps = wraps
      if (open.every(({ wraps }) => wraps !== undefined)) return true
      // A member that lags has not seen the envelope yet.
      const size =
        headOf(
          members.find((claim) => claim.node === node)!,
          owner,
        )?.size ?? 0
      if (size >= (owner === log ? target.treeSize : 1)) denials++
    }
    isConfirmed &&= denials >= owner.members.quorum
  }
  return isConfirmed
}
