/** A trail as erasure and retention see it. Nothing is appended to an ended log, but its bodies can still be erased. */
import type { TrailReader, TrailWriter } from '@cipherlog/storage'

export interface ErasableTrail extends TrailReader, Pick<TrailWriter, 'erase'> {}

/** Adds `erase` to `reader` itself, because a copy would freeze its `size`. */
export function erasable(reader: TrailReader, writer: () => Pick<TrailWriter, 'erase'>): ErasableTrail {
  const erase: TrailWriter['erase'] = (bodies) => writer().erase(bodies)
  return Object.assign(reader, { erase })
}
