/**
 * The stored tables of the trail index. The table of a span says which of its 16 children have a term.
 *
 * ```
 * <name>            bits u8 ‖ number of terms u32
 * <name>/<bucket>   for each term whose first `bits` bits are the bucket's number: term u32 ‖ one bit for each child u16
 * ```
 *
 * Invariant: all buckets are written before the header, empty ones too. Only a record that is present can say that a term is
 * absent, so a record that LevelDB has lost hides nothing.
 */
import { BoundedCache, readU32, writeU32 } from '@cipherlog/core'
import type { IndexRecord, IndexRecords } from '@cipherlog/storage'
import { numberOf } from '../trail-leaves.ts'
import type { Span } from './span.ts'

const rowBytes = 6
/** A bucket has at most this many rows on average. */
const bucketRows = 256
/** Buckets that are read or written at once. This bounds both the memory and the time for which other work waits. */
const sliceBuckets = 32
const headersMax = 16_384
/** While a table is written, a row is one number: term × this + children. */
const termFactor = 0x1_0000

export interface SpanTable {
  readonly name: string
  readonly bits: number
  readonly terms: number
}

/** The records are damaged, closed or cannot be written. The trail is not affected. */
export class IndexFailure extends Error {}

export const bucketOf = (term: number, bits: number): number => (bits === 0 ? 0 : term >>> (32 - bits))

export class SpanTables {
  readonly #records: IndexRecords
  readonly #nameOf: (span: Span) => Promise<string>
  readonly #headers = new BoundedCache<string, SpanTable>(headersMax)

  constructor(records: IndexRecords, nameOf: (span: Span) => Promise<string>) {
    this.#records = records
    this.#nameOf = nameOf
  }

  /** Undefined if the span has no table yet. */
  async find(span: Span): Promise<SpanTable | undefined> {
    const known = this.#headers.get(positionOf(span))
    if (known !== undefined) return known
    const name = await this.#nameOf(span)
    const [header] = await this.read([name])
    if (header === undefined) return undefined
    const table = { name, bits: header[0]!, terms: readU32(header, 1) }
    this.#headers.set(positionOf(span), table)
    return table
  }

  /** One bit for each child that has one of the terms. @param buckets - those of the terms in this table. */
  async childrenWith({ name }: SpanTable, terms: ReadonlySet<number>, buckets: readonly number[]): Promise<number> {
    let children = 0
    for (let first = 0; first < buckets.length; first += sliceBuckets) {
      const keys = buckets.slice(first, first + sliceBuckets).map((bucket) => `${name}/${bucket}`)
      for (const rows of await this.#readBuckets(keys)) {
        for (let at = 0; at < rows.length; at += rowBytes) {
          if (terms.has(readU32(rows, at))) children |= (rows[at + 4]! << 8) | rows[at + 5]!
        }
      }
    }
    return children
  }

  /** Writes the table of a span of level 1. */
  writeFromLeaves(span: Span, leaves: readonly Uint32Array[]): Promise<SpanTable> {
    const count = leaves.reduce((sum, { length }) => sum + length, 0)
    return this.#writeTable(span, count, (low, high) => {
      const rows: number[] = []
      for (const [child, terms] of leaves.entries()) {
        for (const term of terms) if (term >= low && term <= high) rows.push(term * termFactor + (1 << child))
      }
      return rows
    })
  }

  /** Writes the table of a higher span. It reads nothing from the packs. */
  writeFromChildren(span: Span, children: readonly SpanTable[]): Promise<SpanTable> {
    const count = children.reduce((sum, { terms }) => sum + terms, 0)
    return this.#writeTable(span, count, async (low, high) => {
      const wanted: { key: string; child: number }[] = []
      for (const [child, { name, bits }] of children.entries()) {
        for (let at = bucketOf(low, bits); at <= bucketOf(high, bits); at++)
          wanted.push({ key: `${name}/${at}`, child })
      }
      const rows: number[] = []
      for (const [i, bucket] of (await this.#readBuckets(wanted.map(({ key }) => key))).entries()) {
        for (let at = 0; at < bucket.length; at += rowBytes) {
          const term = readU32(bucket, at)
          if (term >= low && term <= high) rows.push(term * termFactor + (1 << wanted[i]!.child))
        }
      }
      return rows
    })
  }

  /** The records depend only on the leaves, so two writers of one table do not disturb each other. */
  async #writeTable(
    span: Span,
    rowCount: number,
    rowsBetween: (low: number, high: number) => number[] | Promise<number[]>,
  ): Promise<SpanTable> {
    const name = await this.#nameOf(span)
    let [bits, terms] = [0, 0]
    while (bucketRows * 2 ** bits < rowCount) bits++
    const [buckets, width] = [2 ** bits, 2 ** (32 - bits)]
    for (let first = 0; first < buckets; first += sliceBuckets) {
      const end = Math.min(buckets, first + sliceBuckets)
      const rows = encodeRows(await rowsBetween(first * width, end * width - 1))
      const records: IndexRecord[] = []
      for (let [bucket, at] = [first, 0]; bucket < end; bucket++) {
        const start = at
        while (at < rows.length && bucketOf(readU32(rows, at), bits) === bucket) at += rowBytes
        records.push([`${name}/${bucket}`, rows.subarray(start, at)])
      }
      terms += rows.length / rowBytes
      if (end === buckets) {
        const header = Uint8Array.of(bits, 0, 0, 0, 0)
        writeU32(header, 1, terms)
        records.push([name, header])
      }
      await this.write(records)
    }
    const table = { name, bits, terms }
    this.#headers.set(positionOf(span), table)
    return table
  }

  async #readBuckets(keys: string[]): Promise<Uint8Array[]> {
    return (await this.read(keys)).map((rows, at) => {
      if (rows === undefined) throw new IndexFailure(`record ${keys[at]} is lost`)
      return rows
    })
  }

  read(keys: string[]): Promise<(Uint8Array | undefined)[]> {
    return this.#records.read(keys).catch(fail)
  }

  write(records: readonly IndexRecord[]): Promise<void> {
    return this.#records.write(records).catch(fail)
  }
}

const positionOf = ({ trail, level, first }: Span): string => `${numberOf(trail)}/${level}/${first}`

function fail(cause: unknown): never {
  throw new IndexFailure('the records of the index cannot be used', { cause })
}

/** Sorts rows by term, and joins those of the same term. */
function encodeRows(rows: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(rows.length * rowBytes)
  let [at, previous] = [-rowBytes, -1]
  for (const row of new Float64Array(rows).sort()) {
    const term = Math.floor(row / termFactor)
    const children = row - term * termFactor
    if (term !== previous) writeU32(bytes, (at += rowBytes), (previous = term))
    bytes[at + 4]! |= children >> 8
    bytes[at + 5]! |= children & 0xff
  }
  return bytes.subarray(0, at + rowBytes)
}
