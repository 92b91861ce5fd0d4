/**
 * Repairs one tile of a followed folder from the nodes.
 *
 * Invariant: a body is given up only if the judge calls it gone, and a wrap only if a quorum says so. One that the folder has removed
 * does not return, although a node that lags may still have it.
 */
import { hash } from 'node:crypto'
import { toHex } from '@cipherlog/core'
import { isBodyGone, type BodyVerdict, type VerifiedLeaf } from '@cipherlog/format'
import type { AskedBodies, BodyJudge } from '@cipherlog/storage'
import { headOf, ownersOf, type ClusterView, type KnownLog } from '../cluster-view.ts'
import { unlessDamaged } from '../copied-log.ts'
import { fetchWraps, wrapsWantedBy } from '../fetch-run.ts'
import type { FollowedFolder } from '../followed-folder.ts'
import type { Nodes } from '../nodes.ts'
import type { Pruner } from '../pruner.ts'
import { trailsOnNodes } from './node-files.ts'

export interface TileWork {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly view: ClusterView
  readonly log: KnownLog
  readonly tile: number
}

/** Takes from any node what is damaged or required. The caller finds out what is still missing. */
export async function repairTrail(work: TileWork, pruner: Pick<Pruner, 'judge' | 'hasRemoved'>): Promise<void> {
  const { folder, nodes, view, log, tile } = work
  const { trail } = await folder.copyOf(log)
  // The facts count as complete, because the pruner still removes a body whose erasure it has not indexed yet.
  const judge = judgeOfFolder(work, pruner, (asked) => pruner.judge(view, log.number, asked, true).map(isBodyGone))
  await unlessDamaged(trail.repair(tile, { sources: trailsOnNodes(nodes, log.folder), judge }, () => {}))
}

/** A file of the tile that is damaged, or that has a removed body. It leaves zeros to missing-bodies.ts, which can wait for their reason. */
export async function findDamage(work: TileWork, pruner: Pick<Pruner, 'hasRemoved'>): Promise<string | undefined> {
  const { trail } = await work.folder.copyOf(work.log)
  const judge = judgeOfFolder(work, pruner, ({ commands }) => commands.map(() => true))
  trail.takeDamage()
  await trail.scrub(work.tile, { judge, isThorough: true, beforeRead: () => {} })
  return trail.takeDamage().get(work.tile)
}

/** Only the pruner removes bodies, because the folder keeps some for longer than the cluster. A repair just repeats its removals. */
function judgeOfFolder(
  { view, log }: TileWork,
  pruner: Pick<Pruner, 'hasRemoved'>,
  acceptsZeros: (asked: AskedBodies) => readonly boolean[],
): BodyJudge {
  const verdictsOf = (asked: AskedBodies): BodyVerdict[] =>
    acceptsZeros(asked).map((isGone, at) => {
      if (pruner.hasRemoved(view, { log: log.number, leaf: asked.leaf, command: asked.commands[at]! })) return 'erased'
      return isGone ? 'expired' : 'required'
    })
  return (asked) => Promise.resolve(asked.map(verdictsOf))
}

/** Compares the wraps of a tile with the digests in its leaves, and fetches those that are missing and still needed. */
export async function checkWraps(
  { folder, nodes, view, log, tile }: TileWork,
  leaves: readonly (VerifiedLeaf & { readonly index: number })[],
  pruner: Pick<Pruner, 'hasRemovedWraps'>,
): Promise<'intact' | 'repaired' | 'damaged'> {
  const { tree } = await folder.copyOf(log)
  const wanted = wrapsWantedBy(leaves)
  const { envelopes, isDamaged } = await folder.wraps.read(log.number, tile)
  const signed = new Set(wanted.map(({ id, digest }) => toHex(id) + digest))
  const intact = envelopes.filter(({ id, wraps }) => signed.has(toHex(id) + hash('sha256', wraps)))
  const held = new Set(intact.map(({ id }) => toHex(id)))
  // One faulty node could otherwise bring erased wraps back.
  const needed = wrapsWantedBy(leaves, ({ index }, head) => pruner.hasRemovedWraps(view, log.number, index, head))
  const missing = needed.filter(({ id }) => !held.has(toHex(id)))
  const hasDamage = isDamaged || intact.length < envelopes.length
  const isCurrent = (claim: ClusterView['claims'][number]): boolean =>
    ownersOf(log).every((owner) => (headOf(claim, owner)?.size ?? Infinity) >= (folder.committedOf(owner)?.size ?? 0))
  const target = { treeSize: tree.size, rootHash: tree.root() }
  const isConfirmed = await fetchWraps({ nodes, claims: view.claims.filter(isCurrent), log, target }, missing)
  const found = missing.flatMap(({ id, wraps }) => (wraps === undefined ? [] : { id, wraps }))
  if (!isConfirmed && hasDamage) return 'damaged'
  if (!hasDamage && found.length === 0) return 'intact'
  await folder.wraps.replace(log.number, tile, [...intact, ...found])
  return 'repaired'
}
