/** Faults in the rule that a put states the subject and the expiry of the live value, and in declarations; see mutants.ts. */
import type { Mutant } from './mutants.ts'

const ofRule = (name: string, about: string, find: string, replace: string, says: RegExp): Mutant => ({
  name,
  about,
  source: 'docs/reference/protocol.md "Omitted subjects and expiries"',
  patches: [{ file: 'packages/machine/src/machines/kv.ts', find, replace }],
  caughtBy: 'system',
  seeds: 20,
  says,
})

export const omissionMutants: readonly Mutant[] = [
  ofRule(
    'put-drops-the-subject',
    'a put without a subject replaces a value that has one',
    '!statesSubject && live?.envelope !== undefined',
    'false',
    /omits something was applied/,
  ),
  ofRule(
    'put-drops-the-expiry',
    'a put without an expiry replaces a value that has one',
    '!statesExpiry && live?.expiresAt !== undefined',
    'false',
    /omits something was applied/,
  ),
  ofRule(
    'clears-is-ignored',
    'a put that removes the subject on purpose is rejected',
    '(clears & cleared.subject) !== 0 || ',
    '',
    /omits nothing was rejected/,
  ),
  {
    name: 'declaration-is-forgotten',
    about: 'a client forgets the declarations with the next key event',
    source: 'docs/reference/protocol.md "Declarations"',
    patches: [
      { file: 'packages/registry/src/registry-state.ts', find: 'new Map(state.declarations)', replace: 'new Map()' },
    ],
    caughtBy: 'system',
    seeds: 30,
    says: /declaration was acknowledged, and is gone/,
  },
]
