/** Known bugs of placement drivers. The simulator of ours must notice each; see mutants.ts. */
import type { Mutant } from './mutants.ts'

const driver = (name: string): string => `packages/placement/src/driver/${name}.ts`

export const placementMutants: readonly Mutant[] = [
  {
    name: 'load-without-margin',
    about: 'a group moves although the node that gets it is then as busy as the other one was',
    source: 'cockroachdb/cockroach#104292: allocation thrashing',
    patches: [
      {
        file: driver('spread'),
        find: 'if (load <= 0 || after > shareOf(from) - margin) return 0',
        replace: 'if (load <= 0) return 0',
      },
      {
        file: driver('spread'),
        find: '  return squares(from.load, to.load) - squares(',
        replace: '  return 1 + 0 * squares(',
      },
    ],
    caughtBy: 'placement',
    seeds: 10,
    says: /wanders back|again and again|does not come to rest/,
  },
  {
    name: 'order-before-answer',
    about: 'a group gets an order while it has one',
    source: 'at most one open order a group',
    patches: [
      {
        file: driver('repair'),
        find: 'if (order !== undefined) return',
        replace: 'if (order?.kind === "merge") return',
      },
    ],
    caughtBy: 'placement',
    seeds: 60,
    says: /gets a second order/,
  },
  {
    name: 'open-orders-not-counted',
    about: 'nodes look as if the orders that are open did not exist',
    source: 'tikv/pd#1982: pending influence',
    patches: [{ file: driver('draft'), find: '      came.arrivals++\n', replace: '' }],
    caughtBy: 'placement',
    seeds: 20,
    says: /fetches 3 groups/,
  },
]
