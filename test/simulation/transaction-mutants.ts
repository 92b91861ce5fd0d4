/**
 * Known bugs of transactions across groups. The whole-system simulator must notice, with `--many-logs`; see mutants.ts.
 * Rules that need a dishonest party or an exact moment have theirs in unit-mutants.ts.
 */
import type { Mutant } from './mutants.ts'

const ledger = (name: string): string => `packages/machine/src/${name}.ts`
const pipeline = (name: string): string => `packages/server/src/pipeline/${name}.ts`

const partIsLost = /A group has not applied its part of a commit/

export const transactionMutants: readonly Mutant[] = [
  {
    name: 'locks-are-ignored',
    about: 'a command uses a key that a transaction has locked',
    source: 'docs/internals/design.md "Locks"',
    patches: [
      {
        file: ledger('transactions/prepare'),
        find: '  if (locks.isIdle(logTime)) return true\n',
        replace: '  if (locks.size >= 0) return true\n',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 28,
    seeds: 60,
    says: /Not strictly serializable/,
  },
  {
    name: 'hand-over-with-locks',
    about: 'a group is split or merged while it holds locks',
    source: 'docs/internals/design.md "Locks"',
    patches: [
      { file: ledger('plan/order-answer'), find: "checkNoLocks(context, 'The hand-over')", replace: ';' },
      { file: pipeline('root/root-sync'), find: "=== 'move' || locks.size === 0)", replace: "=== 'move' || true)" },
    ],
    caughtBy: 'many logs',
    firstSeed: 7,
    seeds: 40,
    says: /no end of all locks/,
  },
  {
    name: 'commit-after-key-event',
    about: 'the root log commits a transaction whose locks a key event has ended',
    source: 'docs/internals/design.md "Deciding and applying"',
    patches: [
      {
        file: ledger('transactions/decide'),
        find: '  if (descriptor.registry !== registry.head.number) return verdicts.overtaken\n',
        replace: '',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 12,
    seeds: 60,
    says: partIsLost,
  },
  {
    name: 'commit-after-deadline',
    about: 'the root log commits a transaction whose locks have ended at its deadline',
    source: 'docs/internals/design.md "Deciding and applying"',
    patches: [
      {
        file: ledger('transactions/decide'),
        find: '  if (logTime > descriptor.deadline) return verdicts.notAfter\n',
        replace: '',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 19,
    seeds: 30,
    says: partIsLost,
  },
  {
    name: 'decisions-are-forgotten',
    about: 'the root log decides a transaction again if its request is sent again',
    source: 'docs/internals/design.md "Deciding and applying"',
    patches: [
      {
        file: ledger('transactions/decide'),
        find: 'return found !== undefined && logTime <= found.until ? found : undefined',
        replace: 'return undefined',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 38,
    seeds: 30,
    says: /A transaction was decided twice/,
  },
  {
    name: 'idle-root-keeps-locks',
    about: 'a group does not make an idle root log grow, so the locks of a dead client stay',
    source: 'docs/internals/design.md "Deciding and applying"',
    patches: [
      {
        file: pipeline('transactions/unlocker'),
        find: '    if (overdue.length > 0) root.recordSoon(group)\n',
        replace: '',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 5,
    seeds: 10,
    says: /no end of all locks/,
  },
  {
    name: 'second-leaf-uses-session',
    about: 'a committed bundle passes the session check again, and counts as a repeat',
    source: 'docs/internals/design.md "Deciding and applying"',
    patches: [
      {
        file: ledger('plan/bundle'),
        find: '    if (lock?.committed === true) return planSecondLeaf(',
        replace:
          '    if (lock?.committed === true) checkSequence(state, bundle, bundle.session, bundle.firstSequence, digest)\n' +
          '    if (lock?.committed === true) return planSecondLeaf(',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 37,
    seeds: 40,
    says: /no end of all locks/,
  },
  {
    name: 'locks-wait-for-a-batch',
    about: 'a leader looks at its locks only when a batch closes, so an idle group keeps them',
    source: 'docs/internals/design.md "Deciding and applying"',
    patches: [
      {
        file: pipeline('group-member'),
        find: '    this.#rootSync?.tick()\n    this.#unlocker?.tick()\n',
        replace: '    this.#rootSync?.tick()\n',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 5,
    seeds: 10,
    says: /no end of all locks/,
  },
  {
    name: 'reads-ignore-locks',
    about: 'a read of a key does not wait for a commit that has been acknowledged',
    source: 'docs/internals/design.md "Reads and the order of appends"',
    patches: [
      {
        file: pipeline('transactions/lock-waits'),
        find: 'keys.map((key) => ledger.reads.locksOn(namespace, key, now))',
        replace: 'keys.map(() => [])',
      },
    ],
    caughtBy: 'many logs',
    seeds: 30,
    says: /Not strictly serializable/,
  },
  {
    name: 'pages-ignore-locks',
    about: 'a page does not wait for the locks in its range',
    source: 'docs/internals/design.md "Reads and the order of appends"',
    patches: [
      {
        file: pipeline('transactions/lock-waits'),
        find: 'ledger.reads.locksIn(range, expiryNow(clock))',
        replace: '[]',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 6,
    seeds: 30,
    says: /Not strictly serializable/,
  },
]
