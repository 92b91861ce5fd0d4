/** Known bugs of transactions across groups. The whole-system simulator must notice, with `--many-logs`; see mutants.ts. */
import { type Mutant } from './mutants.ts'

export const transactionMutants: readonly Mutant[] = [
  {
    name: 'locks-are-ignored',
    about: 'a command uses a key that a transaction has locked',
    source: 'docs/internals/transactions.md "Locks"',
    patches: [
      {
        file: 'packages/machine/src/transactions/prepare.ts',
        find: '  if (locks.isIdle(logTime)) return true\n',
        replace: '  if (locks.size >= 0) return true\n',
      },
    ],
    caughtBy: 'many logs',
    seeds: 5,
    says: /Not strictly serializable/,
  },
  {
    name: 'idle-root-keeps-locks',
    about: 'a group does not make an idle root log grow, so the locks of a dead client stay',
    source: 'docs/internals/transactions.md "Learning"',
    patches: [
      {
        file: 'packages/server/src/pipeline/transactions/unlocker.ts',
        find: '    if (overdue.length > 0) root.recordSoon(group)\n',
        replace: '',
      },
    ],
    caughtBy: 'many logs',
    seeds: 5,
    says: /no end of all locks/,
  },
]
