/** The files of a trail that a tree of a certain size needs (https://c2sp.org/tlog-tiles). */
import { bodyPath, bundlePath, entriesPath, tilePath, tileWidthMax } from '@cipherlog/merkle/verify'

export interface LogFile {
  readonly path: string
  /** For a pack that may hold more leaves: the number of leaves to copy. */
  readonly leaves?: number
  /** Bodies can be erased, so such a file can change at any time. All others never change again once they are full. */
  readonly isBody: boolean
  /** The tree size at which the file is full. */
  readonly fullFrom: number
}

/** @param size - number of leaves. */
export function* filesOf(size: number): Generator<LogFile> {
  yield* row(size, 1, entriesPath)
  for (let level = 0, span = 1; span <= size; level++, span *= tileWidthMax) {
    yield* row(size, span, (index, width) => tilePath(level, index, width))
  }
  for (let index = 0; index * tileWidthMax < size; index++) {
    const leaves = Math.min(tileWidthMax, size - index * tileWidthMax)
    const cut = { fullFrom: (index + 1) * tileWidthMax, ...(leaves < tileWidthMax ? { leaves } : {}) }
    yield { path: bundlePath(index), isBody: false, ...cut }
    yield { path: bodyPath(index), isBody: true, ...cut }
  }
}

/** How many files {@link filesOf} yields. */
export function fileCountOf(size: number): number {
  // Level 0 has leaf records and two packs beside its hashes.
  let count = 3 * Math.ceil(size / tileWidthMax)
  for (let items = size; items > 0; items = Math.floor(items / tileWidthMax)) count += Math.ceil(items / tileWidthMax)
  return count
}

/** @param span - leaves that one item of a tile covers. */
function* row(size: number, span: number, pathOf: (index: number, width?: number) => string): Generator<LogFile> {
  const items = Math.floor(size / span)
  for (let index = 0; index * tileWidthMax < items; index++) {
    const width = Math.min(tileWidthMax, items - index * tileWidthMax)
    yield {
      path: pathOf(index, width),
      isBody: false,
      fullFrom: (index + 1) * tileWidthMax * span,
    }
  }
}
