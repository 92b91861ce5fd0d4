/**
 * Finds the leaves whose bodies a log has erased, in the trails of that log and of its predecessors. Erased keys and
 * envelopes appear verbatim in signed bundles, so a search for their bytes skips nearly all leaves.
 */
import { CborWriter, decode } from '@cipherlog/core'
import { leafRecord, verdicts } from '@cipherlog/format'
import { eraseOperation, erasedAtStart, type Ledger } from '@cipherlog/machine'
import { type ErasedBodies, type TrailStore } from '@cipherlog/storage'
import { readLeaf } from '../read/trail-leaves.ts'

/** Leaves that the trail searches at once. */
export const packLeaves = 256
/** With more patterns than this, reading all heads of a pack is faster than searching for each. */
const patternsMax = 16

/** Fields of a command head. */
const fields = { op: 2, key: 3, envelope: 7 } as const

type LedgerOfErasures = Pick<Ledger, 'erasures'>

/** The byte patterns in the heads of the commands that are affected by the erasures in a range of leaves. */
export async function patternsOf(
  ledger: LedgerOfErasures,
  trail: TrailStore,
  { from, to }: { readonly from: number; readonly to: number },
): Promise<Uint8Array[]> {
  const patterns: Uint8Array[] = []
  const wanted = field(fields.op, (writer) => writer.text(eraseOperation))
  for (let pack = Math.floor(from / packLeaves); pack * packLeaves < to; pack++) {
    for (const leaf of await trail.searchSigned(pack, wanted)) {
      if (leaf < from || leaf >= to) continue
      const { record, bundle } = await readLeaf(trail, leaf)
      if (bundle === undefined) continue
      const { verdicts: decided = [] } = decode(leafRecord, record)
      for (const [command, head] of bundle.heads.entries()) {
        if (head.op !== eraseOperation || decided[command] !== verdicts.applied) continue
        if (head.key !== undefined) patterns.push(keyPattern(head.key))
        for await (const id of ledger.erasures.envelopesErasedBy(head)) patterns.push(envelopePattern(id))
      }
    }
  }
  return patterns
}

/** The byte patterns in the heads of the commands that the log has erased with its first leaf. */
export async function patternsAtStart(
  state: Parameters<typeof erasedAtStart>[0],
  ledger: Pick<Ledger, 'generation'>,
): Promise<Uint8Array[]> {
  const patterns: Uint8Array[] = []
  for await (const erased of erasedAtStart(state, ledger)) {
    patterns.push('key' in erased ? keyPattern(erased.key) : envelopePattern(erased.envelope))
  }
  return patterns
}

/** A key as it is encoded in a command head. Without the field number and length, short keys would match too often. */
export const keyPattern = (key: Uint8Array): Uint8Array => field(fields.key, (writer) => writer.bytes(key))
const envelopePattern = (id: Uint8Array): Uint8Array => field(fields.envelope, (writer) => writer.bytes(id))

function field(number: number, value: (writer: CborWriter) => void): Uint8Array {
  const writer = new CborWriter()
  writer.uint(number)
  value(writer)
  return writer.finish()
}

/** The erased bodies in one pack. @param end - leaves from this index on are left out. */
export async function erasedInPack(
  ledger: LedgerOfErasures,
  trail: TrailStore,
  pack: number,
  { patterns, end }: { readonly patterns: readonly Uint8Array[]; readonly end: number },
): Promise<ErasedBodies[]> {
  const found: ErasedBodies[] = []
  for (const leaf of await candidates(trail, pack, patterns)) {
    if (leaf >= end) continue
    const { bundle } = await readLeaf(trail, leaf)
    const commands = bundle === undefined ? [] : ledger.erasures.of(leaf, bundle)
    if (commands.length > 0) found.push({ leaf, commands })
  }
  return found
}

async function candidates(trail: TrailStore, pack: number, patterns: readonly Uint8Array[]): Promise<Iterable<number>> {
  const first = pack * packLeaves
  if (patterns.length > patternsMax) {
    return Array.from({ length: Math.min(packLeaves, trail.size - first) }, (_, at) => first + at)
  }
  const leaves = new Set<number>()
  for (const pattern of patterns) for (const leaf of await trail.searchSigned(pack, pattern)) leaves.add(leaf)
  return leaves
}
