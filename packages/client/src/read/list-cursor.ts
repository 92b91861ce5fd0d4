/**
 * The cursor of a list of values: the stored key of the last entry, and the names that must not be listed again.
 *
 * A name is listed at its value under the earliest name key. If that value expires or is erased, the name moves to a
 * later key, and no replica can tell that it was listed. So the list remembers such names by their stored keys.
 *
 * A tag of the namespace has the form of a name that goes in minute 0. Stored cursors have this form, and 0.6.0 reads and writes it.
 */
import { concatBytes, equalBytes, fromBase64, fromHex, readU32, toBase64, toHex, utf8, writeU32 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'

/** The end of a stored key is a keyed hash, so these bytes identify it and do not reveal the name. */
const idBytes = 8
const nameBytes = idBytes + 4
/** A cursor must fit into a URL. These names take 4 KiB. */
const namesInCursorMax = 256
/** The names that one iteration remembers take up to about 100 MB. */
const namesInMemoryMax = 2_000_000
const minuteMax = 0xffff_ffff

export class ListedNames {
  readonly #ids = new Set<string>()
  /** The names that cursors carry: those whose values go first, in that order. */
  readonly #carried: { readonly id: Uint8Array; readonly minute: number }[] = []
  #suffix: string | undefined
  #tag: Uint8Array | undefined
  /** Whether a resumed cursor had the tag of another namespace or cluster. */
  isForeign = false

  /** Tags all later cursors. Both inputs are public, so a cursor reveals no more than before. */
  tagWith(cluster: Uint8Array, namespace: string): void {
    this.#tag ??= sha256(concatBytes(cluster, utf8(namespace))).slice(0, idBytes)
  }

  /** Adds the names of a cursor. @returns its stored key. @throws RangeError if it is no cursor. */
  resume(cursor: string): Uint8Array {
    this.isForeign = false
    const [key, ...rest] = cursor.split('.', 3)
    if (rest.length === 0) return keyOfCursor(cursor)
    if (rest.length > 1 || rest[0]!.length > (namesInCursorMax * nameBytes * 4) / 3) throw notCursor(cursor)
    if (!/^(?:[\w-]{16})+$/.test(rest[0]!)) throw notCursor(cursor)
    const bytes = fromBase64(rest[0]!.replaceAll('-', '+').replaceAll('_', '/'))
    for (let at = 0; at < bytes.length; at += nameBytes) {
      const [id, minute] = [bytes.subarray(at, at + idBytes), readU32(bytes, at + idBytes)]
      if (minute > 0 || this.#tag === undefined) this.add(id, minute * 60_000)
      else this.isForeign ||= !equalBytes(id, this.#tag)
    }
    return keyOfCursor(key!)
  }

  /**
   * Remembers that a name was listed at this stored key.
   * @param goesAt - when its value there may go while the name stays. Without it, cursors do not carry the name.
   */
  add(key: Uint8Array, goesAt?: number): void {
    if (this.has(key)) return
    const id = key.slice(-idBytes)
    if (this.#ids.size < namesInMemoryMax) this.#ids.add(toHex(id))
    if (goesAt === undefined) return
    const minute = Math.min(Math.floor(goesAt / 60_000), minuteMax)
    const at = this.#carried.findLastIndex((each) => each.minute <= minute) + 1
    if (at === namesInCursorMax) return
    this.#carried.splice(at, 0, { id, minute })
    this.#carried.splice(namesInCursorMax)
    this.#suffix = undefined
  }

  has(key: Uint8Array): boolean {
    return this.#ids.has(toHex(key.subarray(-idBytes)))
  }

  /** The cursor that continues after a stored key. */
  cursorAt(key: Uint8Array): string {
    this.#suffix ??= this.#encodeSuffix()
    return toHex(key) + this.#suffix
  }

  #encodeSuffix(): string {
    const parts = this.#carried.map(({ id, minute }) => withMinute(id, minute))
    if (this.#tag !== undefined && parts.length < namesInCursorMax) parts.unshift(withMinute(this.#tag, 0))
    if (parts.length === 0) return ''
    return `.${toBase64(concatBytes(...parts))
      .replaceAll('+', '-')
      .replaceAll('/', '_')}`
  }
}

function withMinute(id: Uint8Array, minute: number): Uint8Array {
  const bytes = new Uint8Array(nameBytes)
  bytes.set(id)
  writeU32(bytes, idBytes, minute)
  return bytes
}

/** The stored key of a cursor that carries no names. */
export function keyOfCursor(cursor: string): Uint8Array {
  try {
    return fromHex(cursor)
  } catch {
    throw notCursor(cursor)
  }
}

function notCursor(cursor: string): RangeError {
  return new RangeError(
    `${JSON.stringify(cursor.slice(0, 100))} is not a list cursor; use the cursor of an entry, or the next of a page`,
  )
}
