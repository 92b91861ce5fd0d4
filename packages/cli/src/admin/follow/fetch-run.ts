/**
 * Fetches the next leaves of a log with their wraps, and verifies them against a signed tree before anything is stored.
 *
 * Invariant: a body or wrap is left out only if no node that answers has it, and a quorum of each log that owns the data says so.
 * One faulty node can therefore not erase anything from the backup.
 */
import { hash } from 'node:crypto'
import { toHex } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  verdicts,
  type BackedUpEnvelope,
  type CommandBundle,
  type CommandHead,
  type Seen,
  type SnapshotLeaf,
} from '@cipherlog/format'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash, tileWidthMax, verifyConsistency } from '@cipherlog/merkle/verify'
import { followLeaves, followWraps, wrapsAskedMax } from '@cipherlog/server'
import { bodiesOfLeaf, bundleOfLeaf, verdictsOfLeaf, withoutBodies, zeroedInLeaf } from '@cipherlog/storage'
import { headOf, isMember, ownersOf, type KnownLog } from './cluster-view.ts'
import { faulty, type Claim, type FollowedNode, type Nodes } from './nodes.ts'

export interface FetchedLeaf extends SnapshotLeaf {
  readonly bundle: CommandBundle | undefined
  /** The commands whose bodies are zeros. */
  readonly zeroed: readonly number[]
}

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
export function wrapsWantedBy<Leaf extends Pick<FetchedLeaf, 'entry' | 'bundle'>>(
  leaves: readonly Leaf[],
  isRemoved?: (leaf: Leaf, head: CommandHead) => boolean,
): Wanted[] {
  const wanted = new Map<string, Wanted>()
  for (const leaf of leaves) {
    const { entry, bundle } = leaf
    const decided = bundle?.heads.some(({ wraps }) => wraps) ? verdictsOfLeaf(entry) : []
    for (const [i, verdict] of decided.entries()) {
      const { args, wraps } = bundle!.heads[i]!
      if (!args || !wraps || verdict !== verdicts.applied || isRemoved?.(leaf, bundle!.heads[i]!)) continue
      const id = labelledHash(labels.envelopeId, args)
      wanted.set(toHex(id), { id, digest: toHex(wraps.sha256) })
    }
  }
  return [...wanted.values()]
}

const lacksBody = ({ zeroed }: FetchedLeaf): boolean => zeroed.length > 0

export async function fetchLeaves({
  nodes,
  claims,
  log,
  tree,
  target,
}: RunRequest): Promise<FetchedLeaf[] | undefined> {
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
      return answer.leaves.map(openLeaf)
    })
    if (leaves === undefined) continue
    answered.add(node)
    best = best?.slice(0, leaves.length).map((leaf, i) => addBodies(leaf, leaves[i]!)) ?? leaves
    if (!best.some(lacksBody)) return best
  }
  const isConfirmed = (owner: KnownLog): boolean =>
    claims.filter((claim) => answered.has(claim.node) && isMember(claim, owner)).length >= owner.members.quorum
  return ownersOf(log).every(isConfirmed) ? best : undefined
}

function openLeaf(leaf: SnapshotLeaf): FetchedLeaf {
  const bundle = bundleOfLeaf(leaf)
  if (bundle === undefined) {
    if (leaf.body.length > 0) throw faulty('A leaf without commands has a body')
    return { ...leaf, bundle, zeroed: [] }
  }
  const [zeroed, decided] = [zeroedInLeaf(bundle, leaf.body), verdictsOfLeaf(leaf.entry)]
  bodiesOfLeaf(bundle, leaf.body, undefined, zeroed, decided)
  // No digest covers the place of an erased proof.
  return {
    ...leaf,
    bundle,
    zeroed,
    body: zeroed.length === 0 ? leaf.body : withoutBodies({ bundle, decided }, leaf.body, zeroed),
  }
}

/** Both copies are verified, so they differ only where one of them has zeros. */
function addBodies(leaf: FetchedLeaf, other: FetchedLeaf): FetchedLeaf {
  const lacking = new Set(other.zeroed)
  const zeroed = leaf.zeroed.filter((command) => lacking.has(command))
  if (zeroed.length === leaf.zeroed.length) return leaf
  return { ...leaf, zeroed, body: leaf.body.map((byte, i) => byte | other.body[i]!) }
}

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
