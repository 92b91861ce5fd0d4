/** Compares the answers of one package with those of each earlier release. */
import { keeps, type Answer } from './answers.ts'
import { differences, type Difference } from './differences.ts'
import type { Recording } from './record.ts'

export interface Fault {
  readonly release: string
  readonly old: Answer
  readonly now: Answer | undefined
}

/** Returns the differences that no row explains, and the rows that explain none. */
export function compare(
  recording: Recording,
  candidate: string,
  table = differences,
): { faults: Fault[]; unused: Difference[] } {
  const answers = new Map(recording.get(candidate)!.map((answer) => [answer.question, answer]))
  const faults: Fault[] = []
  const unused = new Set(table)
  for (const [release, earlier] of recording) {
    if (release === candidate) break
    for (const old of earlier) {
      const now = answers.get(old.question)
      if (now !== undefined && keeps(old.value, now.value)) continue
      // No row can excuse the loss of an answer that is known to be right.
      const row =
        now === undefined || keeps(old.right, old.value)
          ? undefined
          : table.find(
              ({ from, question, when }) =>
                from.includes(release) && question.test(old.question) && when(old.value, now),
            )
      if (row === undefined) faults.push({ release, old, now })
      else unused.delete(row)
    }
  }
  return { faults, unused: [...unused] }
}

export function describeFault({ release, old, now }: Fault): string {
  const values = Object.entries({ [release]: old.value, now: now?.value, ...('right' in old && { right: old.right }) })
  return [old.question, ...values.map(([name, value]) => `  ${name}: ${JSON.stringify(value)}`)].join('\n')
}
