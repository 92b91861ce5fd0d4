/**
 * The RFC 6962 tree over the encoded heads of one bundle. Anyone who has the bundle can compute it.
 *
 * An excerpt proves some heads under its root: docs/reference/formats/excerpt.md.
 */
import { CborReader, DecodeError, majorType, Slab } from '@cipherlog/core'
import { sha256Of } from '@cipherlog/crypto/hash'

/** The CBOR key of the heads in a command bundle. */
const headsField = 11
const hashBytes = 32
const [leafPrefix, nodePrefix] = [Uint8Array.of(0), Uint8Array.of(1)]

const headHash = (head: Uint8Array): Uint8Array => sha256Of(leafPrefix, head)
const nodeHash = (left: Uint8Array, right: Uint8Array): Uint8Array => sha256Of(nodePrefix, left, right)

/** Where each head begins in the encoding of a bundle that was decoded before, and the end of the last. */
export function headOffsets(bundle: Uint8Array): Uint32Array {
  const reader = new CborReader(bundle)
  for (let fields = reader.head(majorType.map); fields > 0; fields--) {
    if (reader.uint(headsField) === headsField) break
    reader.skip()
  }
  const offsets = new Uint32Array(reader.head(majorType.array) + 1)
  offsets[0] = reader.at
  for (let command = 1; command < offsets.length; command++) {
    reader.skip()
    offsets[command] = reader.at
  }
  return offsets
}

/** The next level of a tree. A last node without a sibling moves up unchanged. */
function levelAbove(level: readonly Uint8Array[]): Uint8Array[] {
  const above: Uint8Array[] = []
  for (let i = 0; i < level.length; i += 2)
    above.push(i + 1 < level.length ? nodeHash(level[i]!, level[i + 1]!) : level[i]!)
  return above
}

/** All levels of the tree, from the hashes of the heads to the root. */
export function commandTree(heads: readonly Uint8Array[]): Uint8Array[][] {
  const levels = [heads.map(headHash)]
  while (levels.at(-1)!.length > 1) levels.push(levelAbove(levels.at(-1)!))
  return levels
}

/**
 * @param count - the commands of the bundle.
 * @param commands - at least one, ascending, and each once.
 * @param nodeAt - a hash of {@link commandTree}. Without it the excerpt is bare: it has no hashes.
 */
export function writeExcerpt(
  count: number,
  commands: readonly number[],
  headOf: (command: number) => Uint8Array,
  nodeAt?: (level: number, index: number) => Uint8Array,
  slab: Slab = new Slab(0),
): Uint8Array {
  const siblings: Uint8Array[] = []
  const indexes = [...commands]
  for (let [level, width] = [0, count]; nodeAt !== undefined && width > 1; level++, width = (width + 1) >> 1) {
    let kept = 0
    for (let i = 0; i < indexes.length; i++) {
      const index = indexes[i]!
      if (indexes[i + 1] === (index ^ 1)) i++
      else if ((index ^ 1) < width) siblings.push(nodeAt(level, index ^ 1))
      indexes[kept++] = index >> 1
    }
    indexes.length = kept
  }
  const heads = commands.map(headOf)
  const out = slab.take(heads.reduce((sum, { length }) => sum + 3 + length, 2 + siblings.length * hashBytes))
  out[0] = count - 1
  out[1] = commands.length - 1
  let at = 2
  for (const [i, head] of heads.entries()) {
    out[at] = commands[i]!
    out[at + 1] = head.length >> 8
    out[at + 2] = head.length
    out.set(head, at + 3)
    at += 3 + head.length
  }
  for (const sibling of siblings) {
    out.set(sibling, at)
    at += hashBytes
  }
  return out
}

export interface Excerpt {
  readonly count: number
  readonly commands: readonly number[]
  /** Views of the excerpt, in the order of `commands`. */
  readonly heads: readonly Uint8Array[]
  /** The heads are proven only if the caller trusts this root and the count. */
  readonly root: Uint8Array
}

/** The unproven heads of an excerpt, and where its hashes begin. @throws DecodeError */
export function readExcerptHeads(bytes: Uint8Array): Omit<Excerpt, 'root'> & { readonly end: number } {
  let at = 2
  if (bytes.length < 2) throw malformed()
  const count = bytes[0]! + 1
  const [commands, heads]: [number[], Uint8Array[]] = [[], []]
  for (let left = bytes[1]!; left >= 0; left--) {
    if ((at += 3) > bytes.length) throw malformed()
    const command = bytes[at - 3]!
    if (command >= count || command <= (commands.at(-1) ?? -1)) throw malformed()
    commands.push(command)
    heads.push(bytes.subarray(at, (at += (bytes[at - 2]! << 8) | bytes[at - 1]!)))
    if (at > bytes.length) throw malformed()
  }
  return { count, commands, heads, end: at }
}

/** @throws DecodeError */
export function readExcerpt(bytes: Uint8Array): Excerpt {
  const { count, commands, heads, end } = readExcerptHeads(bytes)
  let at = end
  const take = (length: number): Uint8Array => {
    if (at + length > bytes.length) throw malformed()
    return bytes.subarray(at, (at += length))
  }
  const [indexes, hashes] = [[...commands], heads.map(headHash)]
  for (let width = count; width > 1; width = (width + 1) >> 1) {
    let kept = 0
    for (let i = 0; i < indexes.length; i++) {
      const index = indexes[i]!
      let hash = hashes[i]!
      if (indexes[i + 1] === (index ^ 1)) hash = nodeHash(hash, hashes[++i]!)
      else if (index % 2 === 1) hash = nodeHash(take(hashBytes), hash)
      else if (index + 1 < width) hash = nodeHash(hash, take(hashBytes))
      hashes[kept] = hash
      indexes[kept++] = index >> 1
    }
    indexes.length = kept
  }
  if (at !== bytes.length) throw malformed()
  return { count, commands, heads, root: hashes[0]! }
}

const malformed = (): DecodeError =>
  new DecodeError('ERR_DECODE_VALUE', 'The excerpt of a bundle is malformed; ask another replica.')
