/**
 * Every difference from a release that is intended, apart from added fields and warnings. A row names the new answer exactly, so
 * that it cannot excuse another fault. The changelog gives the remedy for the programs of a release that loses a conflict.
 */
import { keeps, type Answer } from './answers.ts'

export interface Difference {
  /** Why the old answer was wrong, and which release wins if two conflict. */
  readonly why: string
  /** The releases that gave the old answer. */
  readonly from: readonly string[]
  readonly question: RegExp
  readonly when: (old: unknown, now: Answer) => boolean
}

type Condition = Difference['when']

const isRight: Condition = (_old, { right, value }) => keeps(right, value)
const failsWith =
  (error: string): Condition =>
  (_old, { value }) =>
    keeps({ error }, value)
const warns =
  (warning: RegExp, condition: Condition): Condition =>
  (old, now) =>
    condition(old, now) && (now.warnings ?? []).some((text) => warning.test(text))
const exits =
  (before: number, exitCode: number, errors: string[]): Condition =>
  (old, { value }) =>
    keeps({ exitCode: before }, old) && keeps({ ...(old as object), exitCode, errors }, value)

const afterReplacing =
  (text: RegExp, before: string): Condition =>
  (old, { value }) =>
    keeps(old, JSON.parse(JSON.stringify(value).replaceAll(text, before)))

export const differences: readonly Difference[] = [
  {
    why: 'Times were compared or sorted as text, or a sound query was refused. The answer of SQLite on numbers wins.',
    from: ['0.4.0', '0.5.0'],
    question: /^times: (?:query|pages) /,
    when: isRight,
  },
  {
    why: 'A comparison with a time could not use the index of a field. 0.4.0 wins.',
    from: ['0.5.0'],
    question: /^times: explain /,
    when: isRight,
  },
  {
    why: 'A parameter without a zone meant the local time of each row. 0.5.0 wins: it means UTC, and the view warns.',
    from: ['0.4.0'],
    question: /^times: without a zone /,
    when: warns(/^time-without-zone:/, isRight),
  },
  {
    why: 'One column mixed the text of a parameter with milliseconds. 0.5.0 wins: the parameter takes the form of the column.',
    from: ['0.4.0'],
    question: /^times: select coalesce\(expires, \?\)/,
    when: (_old, { value }) => keeps([{ t: Date.UTC(2021, 1, 26) }], value),
  },
  {
    why: 'A time was compared with a number of an unknown unit, which found all rows or none.',
    from: ['0.4.0', '0.5.0'],
    question: /^times: without a unit /,
    when: failsWith('TypeError'),
  },
  {
    why: 'A search missed other spellings of a word, and parts of Korean words (CLSA-065). 0.5.0 wins.',
    from: ['0.4.0'],
    question: /^search: another spelling /,
    when: isRight,
  },
  {
    why: 'A search for more than 64 words could stop the view (CLSA-066). 0.5.0 wins.',
    from: ['0.4.0'],
    question: /^search: 65 words$/,
    when: failsWith('RangeError'),
  },
  {
    why: 'The FTS5 table held folded terms, so excerpts were garbled and direct queries missed records. 0.4.0 wins.',
    from: ['0.5.0'],
    question: /^search: select /,
    when: isRight,
  },
  {
    why: 'A consumer lost an entry if its handler gave up after an abort. 0.4.0 wins: that entry comes again.',
    from: ['0.5.0'],
    question: /^consumers: .* after an abort in the handler$/,
    when: isRight,
  },
  {
    why: 'A consumer used the offset of another namespace, and skipped entries (CLSA-063). 0.5.0 wins.',
    from: ['0.4.0'],
    question: /^consumers: the same name in another namespace$/,
    when: failsWith('ERR_CONSUMER_NAMESPACE'),
  },
  {
    why: 'A client could open what was written after it had lost the grant to read (CLSA-067). 0.5.0 wins.',
    from: ['0.4.0'],
    question: /^grants: .* (?:none|write): get a new value$/,
    when: failsWith('ERR_KEY_MISSING'),
  },
  {
    why: 'A grant that returned needed no key, because none had been taken. 0.5.0 wins, but a warning must name both remedies.',
    from: ['0.4.0'],
    question: /^grants: .* (?:none|write),.* (?:read|both): get a new value$/,
    when: warns(/^grant-without-key:(?=.*read: true)(?=.*takeKeys: false)/, failsWith('ERR_KEY_MISSING')),
  },
  {
    why: 'An unknown demand or a misspelt restriction was ignored (CLSA-071). 0.5.0 wins.',
    from: ['0.4.0'],
    question: /^options: \w+ with the demand /,
    when: failsWith('TypeError'),
  },
  {
    why: "A field of the caller's own was taken for a demand. 0.4.0 wins.",
    from: ['0.5.0'],
    question: /^options: \w+ with the field /,
    when: isRight,
  },
  {
    why: 'A write ended with 0 although nobody had received its verdict (CLSA-081). 0.5.0 wins.',
    from: ['0.4.0'],
    question: /^pipes: .*>closed .* cipherlog put /,
    when: exits(0, 78, ['ERR_FILE']),
  },
  {
    why: 'A closed pipe made `log` and `status` fail, although they change nothing. 0.4.0 wins.',
    from: ['0.5.0'],
    question: /^pipes: \d+\. cipherlog log |^pipes: .*; cipherlog status$/,
    when: exits(78, 0, []),
  },
  {
    why: 'A cursor did not name its namespace, so another list took it and skipped values. Both releases accept its new tag.',
    from: ['0.4.0', '0.5.0'],
    question: /cipherlog (?:list|find) /,
    when: afterReplacing(/(?<="cursor":"[^".]*)\.[\w-]{11}AAAAA/g, ''),
  },
  {
    why: 'A list of sums with a prefix left out the cells whose key was missing.',
    from: ['0.4.0', '0.5.0'],
    question: /^targets: .*page\(\{ prefix/,
    when: exits(0, 1, ['ERR_KEY_MISSING']),
  },
  {
    why: 'A misspelt --dir selected the cluster of the secret.',
    from: ['0.4.0', '0.5.0'],
    question: /^targets: .* --dir misspelt /,
    when: exits(0, 78, ['ERR_DIRECTORY']),
  },
  {
    why: '`keys rekey` ignored the secret, so a service could not be the second reader.',
    from: ['0.4.0', '0.5.0'],
    question: /^targets: .* keys rekey /,
    when: exits(78, 0, []),
  },
  {
    why: 'An import refused the row labels that pandas and R write.',
    from: ['0.4.0', '0.5.0'],
    question: /^targets: .* cipherlog import /,
    when: exits(2, 0, []),
  },
  {
    why: 'A command that was meant for production changed the local node, and reported success.',
    from: ['0.5.0'],
    question: /^local node: .* NODE_ENV=production /,
    when: exits(0, 78, ['ERR_DIRECTORY']),
  },
  {
    why: 'A plan repeated the retention 6m, which can be read as months.',
    from: ['0.5.0'],
    question: /^local node: .* --plan$/,
    when: afterReplacing(/6 minutes/g, '6m'),
  },
]
