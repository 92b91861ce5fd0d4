/**
 * Repairs one tile of a followed folder from the nodes.
 *
 * Invariant: as in the first copy, a body or wrap is given up only if a quorum says that it is gone. One that the folder has erased
 * does not stay, although a node that lags may still have it.
 */
import { hash } from 'node:crypto'
import { errorCode, toHex, utf8 } from '@cipherlog/core'
import { envelopeOperation } from '@cipherlog/machine'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash, tileWidthMax } from '@cipherlog/merkle/verify'
import {
  bodiesOfLeaf,
  bundleOfLeaf,
  verdictsOfLeaf,
  zeroedInLeaf,
  type TrailSource,
  type TrailStore,
} from '@cipherlog/storage'
import { headOf, ownersOf, type ClusterView, type KnownLog } from '../cluster-view.ts'
import { fetchLeaves, fetchWraps, wrapsWantedBy, type FetchedLeaf } from '../fetch-run.ts'
import type { FollowedFolder } from '../followed-folder.ts'
import { unlessRejected, type Nodes } from '../nodes.ts'
import type { Pruner } from '../pruner.ts'
import { trailsOnNodes } from './node-files.ts'

export interface TileWork {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly view: ClusterView
  readonly log: KnownLog
  readonly tile: number
}

/** Undefined if a file is damaged, or if no node supplies an intact one. */
export function unlessDamaged<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => {
    if (!['ERR_UNAVAILABLE', 'ERR_TRAIL_BACKFILL'].includes(errorCode(error) ?? '')) throw error
    return undefined
  })
}

/**
 * @param beforeRefetching - is called before bodies come back that were zeros here. It must make the erasures run again.
 * @returns whether the files are intact now.
 */
export async function repairTrail(work: TileWork, beforeRefetching: () => Promise<void>): Promise<boolean> {
  const { folder, nodes, view, log, tile } = work
  const { trail, tree: whole } = await folder.copyOf(log)
  const sources = trailsOnNodes(nodes, log.folder)
  const withoutBodies = sources.map((source): TrailSource => ({
    file: (path) => (path.startsWith('tile/body/') ? Promise.resolve(undefined) : source.file(path)),
  }))
  await unlessDamaged(
    trail.repair(tile, { sources: withoutBodies, erased: (_, bundle, body) => zeroedInLeaf(bundle, body) }, () => {}),
  )
  const tree = await unlessDamaged(treeBefore(trail, tile))
  if (tree === undefined) return false
  const gone = new Map<number, readonly number[]>()
  const target = { treeSize: whole.size, rootHash: whole.root() }
  let isRefetching = false
  while (tree.size < Math.min(whole.size, (tile + 1) * tileWidthMax)) {
    const leaves = await fetchLeaves({ nodes, claims: view.claims, log, tree, target })
    if (leaves === undefined) return false
    for (const leaf of leaves) {
      const own = await zerosOfIntact(trail, tree.size, leaf)
      // A lost sector looks like erased bodies.
      const isWanted = own === undefined || own.some((command) => !leaf.zeroed.includes(command))
      isRefetching ||= isWanted && (own !== undefined || (await hasZeros(trail, tree.size, leaf)))
      gone.set(tree.size, isWanted ? leaf.zeroed : own)
      tree.append(leafHash(leaf.entry))
    }
  }
  if (isRefetching) await beforeRefetching()
  const repaired = trail.repair(tile, { sources, erased: (leaf) => gone.get(leaf) ?? [] }, () => {})
  return (await unlessDamaged(repaired.then(() => true))) ?? false
}

/** The commands whose bodies are zeros here; undefined if the leaf's bodies are damaged. */
async function zerosOfIntact(
  trail: TrailStore,
  index: number,
  { bundle, entry }: FetchedLeaf,
): Promise<number[] | undefined> {
  if (bundle === undefined) return []
  const body = await unlessDamaged(trail.readBody(index))
  return (
    body &&
    unlessRejected(() => {
      const zeroed = zeroedInLeaf(bundle, body)
      bodiesOfLeaf(bundle, body, undefined, zeroed, verdictsOfLeaf(entry))
      return zeroed
    })
  )
}

/** Whether a damaged leaf may have been erased here. Rot leaves most of its zeros. */
async function hasZeros(trail: TrailStore, index: number, { body: intact }: FetchedLeaf): Promise<boolean> {
  const body = await unlessDamaged(trail.readBody(index))
  return body?.length !== intact.length || body.filter((byte, i) => byte === 0 && intact[i] !== 0).length > 8
}

async function treeBefore(trail: TrailStore, tile: number): Promise<CompactRange> {
  const peaks: Uint8Array[] = []
  for (let [level, count] = [1, tile]; count > 0; level++, count = Math.floor(count / tileWidthMax)) {
    const [range, width] = [new CompactRange(), count % tileWidthMax]
    const hashes =
      width === 0 ? new Uint8Array(0) : await trail.readTile(level, Math.floor(count / tileWidthMax), width)
    for (let at = 0; at < hashes.length; at += 32) range.append(hashes.slice(at, at + 32))
    peaks.unshift(...range.peaks)
  }
  return CompactRange.fromPeaks(tile * tileWidthMax, peaks)
}

/** Compares the wraps of a tile with the digests in its leaves, and fetches those that are missing and still needed. */
export async function checkWraps(
  { folder, nodes, view, log, tile }: TileWork,
  pruner: Pick<Pruner, 'hasRemovedWraps'>,
): Promise<'intact' | 'repaired' | 'damaged'> {
  const { trail, tree } = await folder.copyOf(log)
  const leaves = []
  for (const index of await trail.searchSigned(tile, utf8(envelopeOperation))) {
    const entry = await trail.readEntry(index)
    leaves.push({ index, entry, bundle: bundleOfLeaf({ entry, signed: await trail.readSigned(index) }) })
  }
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
