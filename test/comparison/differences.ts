/**
 * Every difference from the newest release that is intended, apart from added fields and warnings. A row names the new answer
 * exactly, so that it cannot excuse another fault. A new release empties this table.
 */
import { keeps, type Answer } from './answers.ts'

export interface Difference {
  /** The upgrade step, quoted from the section Unreleased of the changelog. */
  readonly step: string
  readonly question: RegExp
  readonly when: (old: unknown, now: Answer) => boolean
}

export const differences: readonly Difference[] = [
  {
    step: 'remove each field that the warning `unknown-option` names',
    question: /^options: \w+ with the field /,
    when: (old, { value }) => old === 'accepted' && keeps({ error: 'TypeError' }, value),
  },
  {
    step: 'Read the omissions of `import --json` from `warnings`',
    question: /^imports: .* ,, /,
    when: (old, { value }) =>
      keeps(JSON.parse(JSON.stringify(old).replace(/,"notes":\["in.csv: rows without any value [^"]*"\]/, '')), value),
  },
]
