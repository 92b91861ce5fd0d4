/** Reads the leaves of one tile: joins leaf records with signed bytes and bodies, several at a time. */
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { openPack, readRun, runsOf } from './packs.ts'
import type { TrailReader } from './trail-reader.ts'

/** The parts of a leaf in the trail. */
export interface TrailLeaf {
  readonly index: number
  readonly record: Uint8Array
  /** Empty for a batch record, which nobody signs. */
  readonly signed: Uint8Array
  /** Undefined if the trail does not hold bodies here. */
  readonly body: Uint8Array | undefined
}

/** Yields the leaves of tile `index` in runs. Ends early, with a problem, if a pack is damaged. */
export async function* readLeaves(
  reader: TrailReader,
  index: number,
  records: readonly Uint8Array[],
  mayBeTorn = false,
): AsyncGenerator<TrailLeaf[], void> {
  const bundles = await openPack(reader, 'bundle', index, records.length, mayBeTorn)
  const bodies = reader.headsOnly ? 'missing' : await openPack(reader, 'body', index, records.length, mayBeTorn)
  if (bundles === undefined || bundles === 'missing' || bodies === undefined) return
  const packs = bodies === 'missing' ? [bundles] : [bundles, bodies]
  for (const [from, to] of runsOf(packs, records.length)) {
    const [signed, body] = await Promise.all(packs.map((pack) => readRun(reader, pack, from, to)))
    if (signed === undefined || (bodies !== 'missing' && body === undefined)) return
    yield signed.map((bytes, i) =>
      reader.onRead({
        index: index * tileWidthMax + from + i,
        record: records[from + i]!,
        signed: bytes,
        body: body?.[i],
      }),
    )
  }
}
