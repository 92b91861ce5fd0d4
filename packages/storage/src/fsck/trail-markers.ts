/** Tells whether the marker files in the folder of a trail are intact, with the parsers of their readers. */
import { archiveMarkerPath, isIntactArchiveMarker } from '../archive/archive-marker.ts'
import { OpenTiles, openTilesPath } from '../trail/fill/open-tiles.ts'
import { leafNumberIn, trailFromPath, trailHeldPath } from '../trail/trail-from.ts'

const isLeafNumber = (bytes: Uint8Array): boolean => leafNumberIn(bytes) !== undefined

/** By the name of the file. */
export const trailMarkerChecks: ReadonlyMap<string, (bytes: Uint8Array) => boolean> = new Map([
  [archiveMarkerPath, isIntactArchiveMarker],
  [openTilesPath, (bytes) => OpenTiles.parse(bytes) !== undefined],
  [trailFromPath, isLeafNumber],
  [trailHeldPath, isLeafNumber],
])
