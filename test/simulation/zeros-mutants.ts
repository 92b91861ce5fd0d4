/** Ways to mistake a lost body for a removed one, or the reverse. The simulator must notice each with `--zeros`; see mutants.ts. */
import type { Mutant } from './mutants.ts'

const lacksBody =
  /calls a trail whole that lacks|calls a required body erased|last copy of a required body|no read of the live values/

export const zerosMutants: readonly Mutant[] = [
  {
    name: 'may-lack',
    about: 'every body of an earlier log may be missing, if its namespace has any retention',
    source: '0.4.0: after a split, a repair kept zeros for live values',
    patches: [
      {
        file: 'packages/server/src/pipeline/bodies/log-verdicts.ts',
        find: '    const isRecord = ',
        replace:
          "    if (mayExpire && generation !== own && !isErased) return { verdict: 'expired', concernsAll: false }\n    const isRecord = ",
      },
    ],
    caughtBy: 'zeros',
    seeds: 10,
    says: lacksBody,
  },
  {
    name: 'zeros-win',
    about: 'a backfill takes the zeros of the first source for a removed body',
    source: '0.4.0: two replacements spread the lost block of one node to all',
    patches: [
      {
        file: 'packages/storage/src/trail/fill/choose-bodies.ts',
        find: "      if (isGone && state === 'zeros') continue\n",
        replace: "      if ((isGone || this.#source !== undefined) && state === 'zeros') continue\n",
      },
    ],
    caughtBy: 'zeros',
    seeds: 15,
    says: lacksBody,
  },
  {
    name: 'erased-body-refilled',
    about: 'a repair takes an erased body from a seed that still has it',
    source: 'the reverse of the two above',
    patches: [
      {
        file: 'packages/storage/src/trail/fill/choose-bodies.ts',
        find: "const isGone = verdict === 'erased' || ",
        replace: 'const isGone = ',
      },
    ],
    caughtBy: 'zeros',
    seeds: 15,
    says: /whose erasure is confirmed|no (confirmed erasure|whole trail|replacement|history on the new node)/,
  },
]
