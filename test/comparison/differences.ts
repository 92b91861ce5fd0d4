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
    step: 'The table of covariances of `cipherlog read` has the new column `count`',
    question: /^examples\/statistics\.ts: its output$/,
    when(old, { value }) {
      // The table has a title, a rule and one row, and each loses its second column.
      const lines = Array.isArray(value) ? (value as string[]) : []
      const at = lines.findIndex((line) => /^measures +count +covariance$/.test(line))
      const before = (line: string) => line.replace(/(?<= {2})\S+ +(?=\S+$)/, '')
      return (
        at !== -1 &&
        keeps(
          old,
          lines.map((line, i) => (i >= at && i < at + 3 ? before(line) : line)),
        )
      )
    },
  },
  {
    step: 'Pass both again, or get `ERR_REJECTED_OMITTED`',
    question: /^examples\/seats\.ts: its end$/,
    when: (old, { value }) =>
      keeps({ exitCode: 0 }, old) && keeps({ exitCode: 1, errors: ['ERR_REJECTED_OMITTED'] }, value),
  },
  {
    step: '`checkedForMissing` is true for numbered events',
    question: /^docs\/coding\/tenants\.md: \d+\. node tenants\.ts$/,
    when: (old, { value }) => keeps((old as string[]).with(3, 'true'), value),
  },
  {
    step: 'If a job may read only a part, add `--skip-unreadable`',
    question: /cipherlog list fees --prefix e$/,
    when: (_, { value }) => keeps({ exitCode: 1, errors: ['ERR_LIST_INCOMPLETE'] }, value),
  },
  {
    step: 'A list refuses the cursor of another namespace or partition',
    question: /cipherlog list towns --cursor 61\./,
    when: (_, { value }) => keeps({ errors: ['ERR_USAGE'] }, value),
  },
  {
    step: 'Write `360s` or `180d` instead of `6m`',
    question: /cipherlog apply \.\.\/minutes\.mjs --plan$/,
    when: (_, { value }) => JSON.stringify(value).includes('6m could mean minutes or months'),
  },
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
