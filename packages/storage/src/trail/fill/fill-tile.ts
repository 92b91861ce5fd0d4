/**
 * Makes the files of 256 leaves whole: for a backfill, where they are missing, and for a repair, where they are damaged. Only
 * files that are wrong on this disk are written, and everything is verified against the tree. So the trail has the same bytes
 * as one that was never incomplete.
 */
import { errorCode } from '@cipherlog/core'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'
import { packSlots } from '../pack.ts'
import { PackWriter } from '../pack-writer.ts'
import type { Tiles } from '../tiles.ts'
import type { TrailFiles } from '../trail-files.ts'
import type { TrailCopies } from '../trail-store.ts'
import { LeafChooser, type Outcome } from './choose-leaves.ts'
import { chooseEntries, type TileChoice } from './choose-tiles.ts'
import { noIntactCopy, type Copy } from './copies.ts'

export interface TileWork extends Omit<TrailCopies, 'sources'> {
  readonly tiles: Tiles
  /** Number of the tile with the leaves. */
  readonly tile: number
  /** Its written leaves: 256, except in the growing tile. */
  readonly leaves: number
  /** This disk comes first. */
  readonly copies: readonly Copy[]
}

export interface TileFilling extends TileWork {
  readonly files: TrailFiles
  /** A repair keeps what it can mend although another leaf has no intact copy. A backfill must be complete. */
  readonly isRepair: boolean
  /** Puts the new packs in place, durably. The growing tile may have more leaves by now. */
  readonly finish: (packs: { readonly bundle: PackWriter; readonly body: PackWriter }) => Promise<void>
  /** Called for each file whose damaged or missing bytes were replaced. */
  readonly onMended: (path: string) => void
}

/** Reads this disk alone, and changes nothing. @returns the first damaged file. */
export async function checkTile(work: TileWork): Promise<string | undefined> {
  let wrong: string | undefined
  try {
    const entries = await entriesOf(work, (path) => void (wrong ??= path))
    return wrong ?? (await wrongPack(work, entries, ['mended', 'lost']))
  } catch (error) {
    if (errorCode(error) !== 'ERR_TRAIL_BACKFILL') throw error
    return pathOf(error)
  }
}

/** The file that an `ERR_TRAIL_BACKFILL` names. */
export const pathOf = (error: unknown): string => (error as { details: { path: string } }).details.path

/** @throws `ERR_TRAIL_BACKFILL` if a leaf or a tile has no intact copy. */
export async function fillTile(filling: TileFilling): Promise<void> {
  const { files, isRepair, onMended } = filling
  const entries = await entriesOf(filling, async (path, bytes) => {
    await files.replace(path, bytes)
    await files.sync()
    onMended(path)
  })
  // In a repair, the eraser still has to come to a stale body, and does so only once a checkpoint covers the erasure.
  const wrong = await wrongPack(filling, entries, isRepair ? ['mended', 'lost'] : ['mended', 'lost', 'stale'])
  if (wrong !== undefined) await rewritePacks(filling, entries, wrong)
}

function entriesOf({ tiles, tile, leaves, copies }: TileWork, onWrong: TileChoice['onWrong']): Promise<Uint8Array[]> {
  if (leaves === packSlots) return chooseEntries({ tiles, copies, onWrong }, tile)
  return Promise.all(Array.from({ length: leaves }, (_, slot) => tiles.entry(tile * packSlots + slot)))
}

/** A pack on this disk that is malformed, or has a leaf with one of these outcomes. */
async function wrongPack(
  work: TileWork,
  entries: readonly Uint8Array[],
  wrong: readonly Outcome[],
): Promise<string | undefined> {
  const { tile, leaves, copies } = work
  if (leaves === 0) return undefined
  const own = new LeafChooser(tile, copies.slice(0, 1), work)
  if (!(await own.bundles[0]!.isCanonical(leaves))) return bundlePath(tile)
  if (!(await own.bodies[0]!.isCanonical(leaves))) return bodyPath(tile)
  for (const [slot, entry] of entries.entries()) {
    const { signed, body } = await own.choose(slot, entry)
    if (wrong.includes(signed.outcome)) return bundlePath(tile)
    if (wrong.includes(body.outcome)) return bodyPath(tile)
  }
  return undefined
}

/** @param wrong - the pack in which the first fault was found. */
async function rewritePacks(filling: TileFilling, entries: readonly Uint8Array[], wrong: string): Promise<void> {
  const { files, tile, copies, isRepair, claimRoom, finish, onMended } = filling
  const chooser = new LeafChooser(tile, copies, filling)
  const bundle = new PackWriter(files, bundlePath(tile), claimRoom)
  const body = new PackWriter(files, bodyPath(tile), claimRoom)
  const mended = new Set<string>()
  let lost: Error | undefined
  try {
    for (const [slot, entry] of entries.entries()) {
      const chosen = await chooser.choose(slot, entry)
      for (const [writer, { bytes, outcome }] of [[bundle, chosen.signed] as const, [body, chosen.body] as const]) {
        if (outcome === 'mended') mended.add(writer.path)
        if (outcome === 'lost')
          lost ??= noIntactCopy(writer.path, copies, `has no intact copy of leaf ${tile * packSlots + slot}`)
        if (lost !== undefined && !isRepair) throw lost
        await writer.append(bytes)
      }
    }
    if (lost !== undefined && !(mended.size > 0 && (await keepsAllBytes(chooser, entries.length)))) throw lost
    await finish({ bundle, body })
  } finally {
    // A temporary file has bodies that no erasure would reach.
    await bundle.discard()
    await body.discard()
  }
  for (const path of lost === undefined ? mended.add(wrong) : mended) onMended(path)
  if (lost !== undefined) throw lost
}

/** Whether the bytes of a leaf without an intact copy were read, so that new packs lose nothing that this disk has. */
async function keepsAllBytes({ bundles: [bundle], bodies: [body] }: LeafChooser, leaves: number): Promise<boolean> {
  return bundle!.copy.fault === undefined && (await bundle!.isCanonical(leaves)) && body!.isCanonical(leaves)
}
