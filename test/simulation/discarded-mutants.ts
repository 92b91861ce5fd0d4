/** Ways to keep the body of a rejected or aborted command, or to lose another one with it. See mutants.ts. */
import type { Mutant } from './mutants.ts'

const source = 'docs/reference/protocol.md "Rejected and aborted bodies"'

function mutant(name: string, about: string, [file, find, replace]: readonly string[], says: RegExp): Mutant {
  const patches = [{ file: `packages/${file}.ts`, find: find!, replace: replace! }]
  return { name, about, source, patches, caughtBy: 'many logs', seeds: 30, says }
}

export const discardedMutants: readonly Mutant[] = [
  mutant(
    'rejected-body-is-kept',
    'a rejected command enters the trail with its ciphertext',
    ['machine/src/plan/trail-body', 'isLeftOut(head, command) ? ', 'command < 0 ? '],
    /has the body of a rejected command/,
  ),
  mutant(
    'prepare-is-discarded',
    'a prepare enters the trail as zeros, so that a rescue finishes its transaction without values',
    [
      'machine/src/plan/trail-body',
      '    isDiscarded(decided[command], registry.rulesVersion) &&',
      '    decided[command] !== 0 &&',
    ],
    /lacks a value of leaf|audit of a trail found a problem|cannot be restored/,
  ),
  mutant(
    'abort-is-not-listed',
    'a `decisions` leaf does not name the prepares that it aborts',
    ['machine/src/transactions/decisions', 'change, abortedLeaves(ended))', 'change)'],
    /No leaf lists an aborted prepare/,
  ),
  mutant(
    'aborted-body-is-kept',
    'nodes never overwrite an aborted prepare',
    [
      'server/src/pipeline/transactions/aborted-bodies',
      'if (commands.length > 0) bodies',
      'if (commands.length < 0) bodies',
    ],
    /has the body of an aborted prepare/,
  ),
  mutant(
    'rescue-keeps-aborted-body',
    'the trails of a rescue have the prepares that it has dropped',
    ['recovery/src/rescued-logs/erasures', 'each >= trail.trailFrom', 'each < trail.trailFrom'],
    /has the body of an aborted prepare/,
  ),
]
