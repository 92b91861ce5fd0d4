/** Compares the answers of the checkout with those of the newest release. */
import { keeps, type Answer } from './answers.ts'
import { differences, type Difference } from './differences.ts'
import type { Recording } from './record.ts'

export interface Fault {
  readonly old: Answer
  readonly now: Answer | undefined
}

/** Returns the differences that no row explains, and the rows that explain none. */
export function compare(
  { release, checkout }: Recording,
  table = differences,
): { faults: Fault[]; unused: Difference[] } {
  const answers = new Map(checkout.map((answer) => [answer.question, answer]))
  const faults: Fault[] = []
  const unused = new Set(table)
  for (const old of release) {
    const now = answers.get(old.question)
    if (now !== undefined && keeps(old.value, now.value)) continue
    // No row can excuse the loss of an answer that is known to be right.
    const row =
      now === undefined || keeps(old.right, old.value)
        ? undefined
        : table.find(({ question, when }) => question.test(old.question) && when(old.value, now))
    if (row === undefined) faults.push({ old, now })
    else unused.delete(row)
  }
  return { faults, unused: [...unused] }
}

export function describeFault({ old, now }: Fault): string {
  const values = Object.entries({ release: old.value, now: now?.value, ...('right' in old && { right: old.right }) })
  return [old.question, ...values.map(([name, value]) => `  ${name}: ${JSON.stringify(value)}`)].join('\n')
}
