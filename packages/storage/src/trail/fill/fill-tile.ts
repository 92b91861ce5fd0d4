/**
 * Makes the files of 256 leaves whole: for a backfill, where they are missing, and for a repair, where they are damaged. Only
 * files that are wrong on this disk are written, and everything is verified against the tree. So the trail has the same bytes
 * as one that was never incomplete.
 */
import { errorCode } from '@cipherlog/core'
import { bodiesBytesMax } from '@cipherlog/format'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'
import { packSlots } from '../pack.ts'
import { PackWriter } from '../pack-writer.ts'
import type { Tiles } from '../tiles.ts'
import type { TrailFiles } from '../trail-files.ts'
import type { ErasedBodies, TrailCopies } from '../trail-store.ts'
import { BodyChoice, type UnjudgedState } from './choose-bodies.ts'
import { LeafChooser, type ChoiceRules, type ChosenLeaf } from './choose-leaves.ts'
import { chooseEntries, type TileChoice } from './choose-tiles.ts'
import { noIntactCopy, PackCopy, type Copy } from './copies.ts'

export interface TileWork extends ChoiceRules, Pick<TrailCopies, 'claimRoom'> {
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
  /** A repair keeps what it can mend although the heads of another leaf are lost. A backfill needs those of every leaf. */
  readonly isRepair: boolean
  /** Puts the new packs in place, durably. The growing tile may have more leaves by now. */
  readonly finish: (
    packs: { readonly bundle: PackWriter; readonly body: PackWriter },
    report: TileReport,
  ) => Promise<void>
  /** Called for each file whose damaged or missing bytes were replaced. */
  readonly onMended: (path: string) => void
}

/** The bodies of a tile that are not known to be right. */
export class TileReport {
  /** The first file that is damaged in another way, or that has an erased body. The report then ends there. */
  wrong: string | undefined
  /** They are required, and missing. */
  readonly lost: ErasedBodies[] = []
  /** They have no verdict. The key says what this disk has in their place. */
  readonly unjudged: Record<UnjudgedState, ErasedBodies[]> = { intact: [], zeros: [], zerosEverywhere: [], damaged: [] }

  constructor(wrong?: string) {
    this.wrong = wrong
  }

  add({ leaf, body }: ChosenLeaf): void {
    if (!(body instanceof BodyChoice)) return
    if (!body.isComplete && body.lost.length > 0) this.lost.push({ leaf, commands: body.lost })
    for (const { command, state } of body.unjudged) this.unjudged[state].push({ leaf, commands: [command] })
  }

  /** The bodies that are missing without a reason. */
  get missing(): ErasedBodies[] {
    return [...this.lost, ...this.unjudged.damaged, ...this.unjudged.zeros, ...this.unjudged.zerosEverywhere]
  }
}

/** Reads this disk alone, and changes nothing. */
export async function checkTile(work: TileWork): Promise<TileReport> {
  let wrong: string | undefined
  try {
    const entries = await entriesOf(work, (path) => void (wrong ??= path))
    return wrong === undefined ? await checkPacks(work, entries) : new TileReport(wrong)
  } catch (error) {
    if (errorCode(error) !== 'ERR_TRAIL_BACKFILL') throw error
    return new TileReport(pathOf(error))
  }
}

/** @throws `ERR_TRAIL_BACKFILL` unless the other copies together have all of a tile that is intact on this disk and not gone. */
export async function requireCopied(work: TileWork): Promise<void> {
  const [own, ...others] = work.copies
  if (others.length === 0) throw noIntactCopy(bodyPath(work.tile), others)
  const entries = await entriesOf({ ...work, copies: others }, () => {})
  // Nothing is written, so a body without a verdict may come from any copy.
  const chooser = new LeafChooser(work.tile, others, { judge: work.judge, isQuorum: () => true, isThorough: false })
  const pack = new PackCopy(own!, bodyPath(work.tile), bodiesBytesMax)
  for await (const run of chooser.runs(entries)) {
    for (const { leaf, body, offset } of run) {
      if (body.outcome === 'lost') throw lostLeaf(bodyPath(work.tile), leaf, others)
      if (!(body instanceof BodyChoice) || body.isComplete) continue
      const bytes = await pack.part(leaf % packSlots, offset, body.bytes.length)
      const helps = bytes === undefined ? own!.fault !== undefined : body.offer(bytes, own!.source, () => true)
      if (helps) throw lostLeaf(bodyPath(work.tile), leaf, others)
    }
  }
}

/** The file that an `ERR_TRAIL_BACKFILL` names. */
export const pathOf = (error: unknown): string => (error as { details: { path: string } }).details.path

/** @throws `ERR_TRAIL_BACKFILL` if a tile or the heads of a leaf have no intact copy. Missing bodies are only reported. */
export async function fillTile(filling: TileFilling): Promise<TileReport> {
  const { files, onMended } = filling
  const entries = await entriesOf(filling, async (path, bytes) => {
    await files.replace(path, bytes)
    await files.sync()
    onMended(path)
  })
  const own = await checkPacks(filling, entries)
  return own.wrong === undefined && own.missing.length === 0 ? own : rewritePacks(filling, entries, own.wrong)
}

function entriesOf({ tiles, tile, leaves, copies }: TileWork, onWrong: TileChoice['onWrong']): Promise<Uint8Array[]> {
  if (leaves === packSlots) return chooseEntries({ tiles, copies, onWrong }, tile)
  return Promise.all(Array.from({ length: leaves }, (_, slot) => tiles.entry(tile * packSlots + slot)))
}

async function checkPacks(work: TileWork, entries: readonly Uint8Array[]): Promise<TileReport> {
  const { tile, leaves, copies } = work
  const report = new TileReport()
  if (leaves === 0) return report
  const own = new LeafChooser(tile, copies.slice(0, 1), work)
  if (!(await own.bundles[0]!.isCanonical(leaves))) return new TileReport(bundlePath(tile))
  if (!(await own.bodies[0]!.isCanonical(leaves))) return new TileReport(bodyPath(tile))
  for await (const run of own.runs(entries)) {
    for (const chosen of run) {
      if (chosen.signed.outcome !== 'own') return new TileReport(bundlePath(tile))
      if (chosen.body.outcome !== 'own' || chosen.isMisplaced === true) return new TileReport(bodyPath(tile))
      report.add(chosen)
    }
  }
  return report
}

/** @param wrong - the pack in which a fault was found; undefined if only bodies are missing. */
async function rewritePacks(
  filling: TileFilling,
  entries: readonly Uint8Array[],
  wrong: string | undefined,
): Promise<TileReport> {
  const { files, tile, copies, isRepair, claimRoom, finish, onMended } = filling
  const chooser = new LeafChooser(tile, copies, filling)
  const bundle = new PackWriter(files, bundlePath(tile), claimRoom)
  const body = new PackWriter(files, bodyPath(tile), claimRoom)
  const [mended, report] = [new Set<string>(), new TileReport()]
  let lost: Error | undefined
  let isStale = false
  try {
    for await (const run of chooser.runs(entries)) {
      for (const chosen of run) {
        report.add(chosen)
        for (const [writer, { bytes, outcome }] of [[bundle, chosen.signed] as const, [body, chosen.body] as const]) {
          if (outcome === 'mended') mended.add(writer.path)
          if (outcome === 'lost') lost ??= lostLeaf(writer.path, chosen.leaf, copies)
          if (lost !== undefined && !isRepair) throw lost
          isStale ||= outcome === 'stale'
          await writer.append(bytes)
        }
      }
    }
    const [missing] = report.missing
    // Bytes that could not be read this time may be the last copy.
    if (missing !== undefined && copies[0]!.fault !== undefined) throw lostLeaf(body.path, missing.leaf, copies)
    if (lost !== undefined && !(mended.size > 0 && (await keepsAllBytes(chooser, entries.length)))) throw lost
    if (wrong !== undefined || mended.size > 0) await finish({ bundle, body }, report)
  } finally {
    // A temporary file has bodies that no erasure would reach.
    await bundle.discard()
    await body.discard()
  }
  if (lost === undefined && wrong !== undefined && !isStale) mended.add(wrong)
  for (const path of mended) onMended(path)
  if (lost !== undefined) throw lost
  return report
}

export const lostLeaf = (path: string, leaf: number, copies: readonly Copy[]): Error =>
  noIntactCopy(path, copies, `has no intact copy of leaf ${leaf}`)

/** Whether the bytes of a leaf without an intact copy were read, so that new packs lose nothing that this disk has. */
async function keepsAllBytes({ bundles: [bundle], bodies: [body] }: LeafChooser, leaves: number): Promise<boolean> {
  return bundle!.copy.fault === undefined && (await bundle!.isCanonical(leaves)) && body!.isCanonical(leaves)
}
