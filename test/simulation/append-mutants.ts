/**
 * Known bugs of numbered appends and permanent logs: each removes one rule. The simulator notices those that its record keeper can
 * reach, and a scenario of the model test those that need an operator or a forged command. See mutants.ts.
 */
import type { Mutant, Patch } from './mutants.ts'
import type { UnitMutant } from './unit-mutants.ts'

const patch = (file: string, find: string, replace: string): Patch => ({ file: `packages/${file}.ts`, find, replace })
const [counters, commands, events] = [
  'machine/src/state/append-counters',
  'machine/src/plan/permanence',
  'registry/src/model/permanence',
]

const numbering = {
  source: 'docs/reference/protocol.md "Numbered appends"',
  says: /differs from a plain count|count differs from the appends|wrong counter/,
}
const permanence = { source: 'docs/reference/protocol.md "Permanent logs"', says: /permanent log was erased early/ }

export const appendMutants: readonly Mutant[] = [
  {
    name: 'rejected-append-is-numbered',
    about: 'an append that was rejected or repeated raises its counter',
    patches: [patch(counters, 'decided[command] !== verdicts.applied || ', '')],
    ...numbering,
    caughtBy: 'system',
    seeds: 20,
  },
  {
    name: 'count-raises-the-counter',
    about: 'a count gets a number of its own',
    patches: [patch(counters, 'if (isAppend) counter.count++', 'counter.count++')],
    ...numbering,
    caughtBy: 'system',
    seeds: 20,
  },
  {
    name: 'older-log-begins-at-one',
    about: 'the first append after a raise gets the number that proves a first event',
    patches: [
      patch(counters, 'isNumberedFromStart(head.namespace) ? 0 : 1', 'isNumberedFromStart(head.namespace) ? 0 : 0'),
    ],
    ...numbering,
    caughtBy: 'system',
    seeds: 100,
  },
  {
    name: 'merge-drops-counters',
    about: 'a merged group keeps the counters that its left half had before the split',
    patches: [patch('machine/src/logs/served-pairs', "    ['o', range],\n", '')],
    ...numbering,
    caughtBy: 'many logs',
    firstSeed: 12,
    seeds: 100,
  },
  {
    name: 'term-counts-from-the-first-append',
    about: 'a later append does not renew the term of its partition',
    patches: [
      patch(
        counters,
        'lastAt: isPermanent ? logTime : undefined',
        'lastAt: isPermanent ? (readStored(state, key, storedAppendCounter)?.lastAt ?? logTime) : undefined',
      ),
    ],
    ...permanence,
    caughtBy: 'system',
    seeds: 20,
  },
  {
    name: 'erasure-follows-an-append',
    about: 'an erasure does not see the append before it in its bundle',
    patches: [patch(commands, 'return followsAppend || ', 'return ')],
    ...permanence,
    caughtBy: 'system',
    firstSeed: 18,
    seeds: 150,
  },
]

const inModel = (name: string, change: Patch): UnitMutant => ({
  name,
  patches: [change],
  test: { file: 'test/promises/model.test.ts', title: 'no event of a permanent log goes early' },
})

export const appendUnitMutants: readonly UnitMutant[] = [
  inModel('young-partition-is-erased', patch(commands, 'logTime < permanentUntil(context, head)', 'false')),
  inModel('permanent-log-takes-subjects', patch(commands, 'decode(keyEnvelope, head.args!).subject', 'undefined')),
  inModel('permanent-log-confirms-rewraps', patch(commands, ': rewrap.confirmed)', ': undefined)')),
  inModel('permanent-log-shares-its-keyset', patch(events, 'if (other === undefined || ', 'if (true || ')),
  inModel('term-has-no-limit', patch(events, 'if (permanentMs > permanentMsMax)', 'if (false)')),
  inModel('term-is-shortened', patch(events, 'if (permanentMs <= definition.permanentMs)', 'if (false)')),
  inModel('retention-undercuts-the-term', patch(events, 'retention.keepMs < permanentMs', 'false')),
  inModel('permanent-key-is-destroyed', patch(events, 'if (log === undefined) return', 'if (true) return')),
  inModel(
    'restore-loses-an-extension',
    patch(
      'recovery/src/restore/revocations/lost-settings',
      '?.permanentMs ?? Infinity) < permanentMs',
      '?.permanentMs ?? 0) < 0',
    ),
  ),
]
