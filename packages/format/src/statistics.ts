/** The declaration of statistics in its canonical form. It is never stored or sent: its hash names their namespace. */
import { array, constant, encode, record, text, toHex, uint, type TypeOf } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { formatVersion } from './common.ts'

/** The slots of a contribution, which are those of bfv-4096. No list of a declaration that fits them can be longer. */
export const statisticsSlots = 4096
export const measureDecimalsMax = 18

const measure = record('statistics-measure', {
  name: [1, text(1024)],
  /** Empty if none is declared. */
  unit: [2, text(1024)],
  decimals: [3, uint(measureDecimalsMax)],
  /** The least value of each bucket, and then the greatest value of the last one. Each is an integer in units of the last decimal. */
  bounds: [4, array(text(40, /^(0|-?[1-9]\d*)$/), statisticsSlots, 2)],
})

const grouping = record('statistics-grouping', {
  name: [1, text(1024)],
  /** In NFC. The empty text stands for a missing value, and `*` for all other values. */
  categories: [2, array(text(1024), statisticsSlots, 1)],
})

/** Measures, groupings, categories and related names are in the order of their UTF-8 bytes. */
export const statisticsDeclaration = record('statistics-declaration', {
  /** It also fixes the order of the totals, the most rows of a contribution, and the choice of digits. */
  version: [0, constant(formatVersion)],
  measures: [1, array(measure, statisticsSlots)],
  groupings: [2, array(grouping, statisticsSlots)],
  /** The names of the measures whose products are added up. */
  related: [3, array(text(1024), statisticsSlots)],
})
export type CanonicalDeclaration = TypeOf<typeof statisticsDeclaration>

/** The first 16 bytes of SHA-256(label `statistics` ‖ 00 ‖ CBOR), in hex. */
export function declarationHash(declaration: CanonicalDeclaration): string {
  return toHex(labelledHash(labels.statistics, encode(statisticsDeclaration, declaration)).subarray(0, 16))
}
