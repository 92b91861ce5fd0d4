/**
 * Places the totals of a declaration in the slots of one vector (docs/reference/formats/statistics.md).
 *
 * Invariant: the layout depends only on the canonical declaration. A change of it needs a new version of that format.
 */
import { CipherlogError, counted, encode } from '@cipherlog/core'
import { formatVersion, namespaceName, type NamespaceDefinition } from '@cipherlog/format'
import { declarationHash, statisticsSlots } from '@cipherlog/format/statistics'
import { storedNameOf } from '@cipherlog/registry'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import {
  checkedDeclaration,
  declarationKinds,
  type CheckedDeclaration,
  type Measure,
  type StatisticsDeclaration,
} from './declaration.ts'

/** The most rows of one contribution. Each total has digits for this many. */
export const rowsMax = 1_000_000
/** The registry's limit of `maxAbs` × `maxCount` for bfv-4096. */
const slotSumMax = 4_194_168
/** With larger digits, a part would be full after fewer than 4,095 contributions. */
const digitMax = 1024
/** A namespace has a name of 128 bytes, and the hash takes the rest. */
const nameBytesMax = 89

/** A measure with the indexes of its totals among those of a group. */
export interface PlacedMeasure extends Measure {
  /** The count of the first bucket. Those of the others follow. */
  readonly counts: number
  readonly sum: number
  readonly squares: number
}

/** A group is one combination of categories. Its first total counts its rows. */
export interface Layout extends CheckedDeclaration {
  readonly measures: readonly PlacedMeasure[]
  /** The first of the products of (1, x, y, …) over the related measures: see {@link productIndex}. */
  readonly products: number
  readonly groupCount: number
  /** The number of digits of each total of a group. */
  readonly widths: readonly number[]
  readonly hash: string
  readonly vector: NonNullable<NamespaceDefinition['vector']>
}

/** The products are the lower triangle of a matrix, row by row. */
export function productIndex({ products }: Pick<Layout, 'products'>, a: number, b: number): number {
  const row = Math.max(a, b)
  return products + (row * (row + 1)) / 2 + Math.min(a, b)
}

/** @throws TypeError, RangeError on a wrong declaration, or on one that does not fit. */
export function layoutOf(given: StatisticsDeclaration & { readonly machine?: string | undefined }): Layout {
  checkArgument('the declaration of the statistics', given, 'object')
  checkOptions('statistics', given, { ...declarationKinds, machine: ['string'] })
  if ((given.machine ?? 'statistics') !== 'statistics') throw new TypeError('the machine of statistics is statistics')
  const declaration = checkedDeclaration(given)
  const { groupings, related } = declaration
  /** For each total, the most that one row adds to it. */
  const bounds = [1n]
  const place = (bound: bigint): number => {
    if (bounds.length >= statisticsSlots) throw tooLarge(declaration, 0)
    return bounds.push(bound) - 1
  }
  const measures = declaration.measures.map((measure): PlacedMeasure => {
    const [counts] = measure.starts.map(() => place(1n))
    const most = magnitudeOf(measure)
    return { ...measure, counts: counts!, sum: place(most), squares: place(most * most) }
  })
  const products = bounds.length
  const factors = related.length === 0 ? [] : [1n, ...related.map(magnitudeOf)]
  for (const [i, a] of factors.entries()) for (const b of factors.slice(0, i + 1)) place(a * b)

  const groupCount = groupCountOf(declaration)
  // A ciphertext costs the same however full it is, and smaller digits leave room for more contributions.
  for (let maxAbs = 1; ; maxAbs *= 2) {
    const widths = bounds.map((bound) => widthOf(bound * BigInt(rowsMax), maxAbs))
    const slotsOfGroup = widths.reduce((a, b) => a + b)
    const length = 1 + groupCount * slotsOfGroup
    if (length <= statisticsSlots) {
      const vector = { length, maxAbs, maxCount: Math.floor(slotSumMax / maxAbs) }
      return { measures, groupings, related, products, groupCount, widths, hash: hashOf(declaration), vector }
    }
    if (maxAbs === digitMax) throw tooLarge(declaration, Math.floor((statisticsSlots - 1) / slotsOfGroup))
  }
}

/** The `vector` namespace that stores statistics. @throws as {@link layoutOf}; RangeError on a wrong name. */
export function statisticsNamespace(
  name: string,
  declaration: StatisticsDeclaration,
): Required<Pick<NamespaceDefinition, 'name' | 'machine' | 'vector'>> {
  encode(namespaceName, name)
  if (name.length > nameBytesMax) throw new RangeError(`the name of statistics has at most ${nameBytesMax} characters`)
  const { hash, vector } = layoutOf(declaration)
  return { name: storedNameOf(name, hash), machine: 'vector', vector }
}

/** Splits the totals of all groups into digits from −maxAbs to maxAbs, the lowest first. Slot 0 is the marker −1. */
export function toDigits({ widths, vector }: Layout, totals: readonly bigint[]): number[] {
  const half = BigInt(vector.maxAbs)
  const base = 2n * half + 1n
  const digits = [-1]
  for (const [i, total] of totals.entries()) {
    let left = total
    for (let width = widths[i % widths.length]!; width > 0; width--) {
      const rest = left % base
      const digit = rest > half ? rest - base : rest < -half ? rest + base : rest
      digits.push(Number(digit))
      left = (left - digit) / base
    }
  }
  return digits
}

/**
 * Adds the sum of `count` contributions to `totals`.
 *
 * The marker is the only check. Any check of the other slots would depend on honest rows, so its outcome would tell a writer
 * something about them.
 * @throws CipherlogError `ERR_CELL_NO_SAMPLES` if the markers do not add up.
 */
export function addDigits(
  { widths, vector }: Layout,
  totals: bigint[],
  { values, count }: { readonly values: readonly number[]; readonly count: number },
): void {
  if (values[0] !== -count)
    throw new CipherlogError('ERR_CELL_NO_SAMPLES', 'A writer has added a vector that holds no statistics.')
  const base = BigInt(2 * vector.maxAbs + 1)
  for (let i = 0, at = 1; i < totals.length; i++) {
    const digits = values.slice(at, (at += widths[i % widths.length]!))
    totals[i]! += digits.reduceRight((sum, digit) => sum * base + BigInt(digit), 0n)
  }
}

export const emptyTotals = ({ groupCount, widths }: Layout): bigint[] =>
  new Array<bigint>(groupCount * widths.length).fill(0n)

const magnitudeOf = ({ starts: [min], max }: Measure): bigint => (-min! > max ? -min! : max)

const groupCountOf = ({ groupings }: CheckedDeclaration): number =>
  groupings.reduce((count, { texts }) => count * texts.length, 1)

/** The number of digits from −maxAbs to maxAbs that reach ±bound. */
function widthOf(bound: bigint, maxAbs: number): number {
  const base = BigInt(2 * maxAbs + 1)
  let width = 1
  for (let span = base; span / 2n < bound; span *= base) width++
  return width
}

function hashOf({ measures, groupings, related }: CheckedDeclaration): string {
  return declarationHash({
    version: formatVersion,
    measures: measures.map(({ name, unit, decimals, starts, max }) => ({
      name,
      unit,
      decimals,
      bounds: [...starts, max].map(String),
    })),
    groupings: groupings.map(({ name, texts }) => ({ name, categories: [...texts] })),
    related: related.map(({ name }) => name),
  })
}

function tooLarge(declaration: CheckedDeclaration, groupsMax: number): RangeError {
  const { measures, groupings, related } = declaration
  const buckets = measures.reduce((count, { starts }) => count + starts.length, 0)
  const parts = `${counted(measures.length, 'measure')} with ${counted(buckets, 'bucket')}, ${related.length} of them related,`
  if (groupsMax === 0)
    return new RangeError(`${parts} do not fit; declare fewer of these, or divide them among several statistics`)
  const sizes = groupings.map(({ name, texts }) => `${texts.length} of ${name}`).join(' × ')
  return new RangeError(
    `${parts} leave room for ${counted(groupsMax, 'group')}, and the categories make ${groupCountOf(declaration)} (${sizes}); declare fewer categories, buckets or measures, or divide them among several statistics`,
  )
}
