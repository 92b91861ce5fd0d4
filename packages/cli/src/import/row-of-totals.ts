/** Recognises the totals with which a spreadsheet may end. As a record, they would double every sum. */
import { UsageError } from '@cipherlog/common/exit-codes'

/** Fewer rows add up to the next one too often by chance. */
const rowsAboveMin = 3

export class RowOfTotals {
  readonly #columns: { sum: bigint; nonzero: number }[] = []
  #where: string | undefined

  /** Whether the newest row has the totals of those above it. */
  get isNewest(): boolean {
    return this.#where !== undefined
  }

  /** @param numbers - one for each column; undefined if it is missing, because a sheet may total only some columns. */
  add(numbers: readonly (bigint | undefined)[], where: string): void {
    // A note may follow the totals.
    if (numbers.every((number) => number === undefined)) return
    let [areSums, hasEnough] = [true, false]
    for (const [i, number] of numbers.entries()) {
      if (number === undefined) continue
      const column = (this.#columns[i] ??= { sum: 0n, nonzero: 0 })
      areSums &&= number === column.sum
      hasEnough ||= column.nonzero >= rowsAboveMin
      column.sum += number
      if (number !== 0n) column.nonzero++
    }
    this.#where = areSums && hasEnough ? where : undefined
  }

  /** Call it after the last row. @throws UsageError if that row has the totals. */
  end(): void {
    if (this.#where === undefined) return
    throw new UsageError(
      `${this.#where}: the last row equals the sum of the rows above it, so it may be their total. Remove it, or add --keep-last-row if it is a record.`,
    )
  }
}
