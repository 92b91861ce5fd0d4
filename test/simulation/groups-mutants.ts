/**
 * Known bugs of clusters with many logs: each removes one rule that looks unnecessary. The whole-system simulator must
 * notice, with `--many-logs`; see mutants.ts.
 */
import type { Mutant } from './mutants.ts'

const ledger = (name: string): string => `packages/machine/src/${name}.ts`
const client = (name: string): string => `packages/client/src/${name}.ts`
const pipeline = (name: string): string => `packages/server/src/pipeline/${name}.ts`

export const groupsMutants: readonly Mutant[] = [
  {
    name: 'ended-log-goes-on',
    about: 'the root log takes commands after it has handed its data over',
    source: 'docs/reference/protocol.md "Many logs": from the leaf of `groups` on it refuses sessions and commands',
    patches: [
      {
        file: ledger('plan/context'),
        find: '  if (range !== undefined) return range\n',
        replace: '  return range ?? { from: new Uint8Array(0) }\n',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 6,
    seeds: 10,
    // A client may notice first that its writes are not in the successor.
    says: /accepted a bundle after its successors had begun|answered a read after its successors|Not linearizable/,
  },
  {
    name: 'ended-group-goes-on',
    about: 'a group goes on with its range after it was split, so two logs take commands for a key',
    source: 'docs/reference/protocol.md "Successors": nothing follows the `handOver` leaf',
    patches: [
      {
        file: ledger('logs/group-log'),
        find: 'return this.#ending || this.hasEnded || isReplaced ?',
        replace: 'return isReplaced ?',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 5,
    seeds: 10,
    // If the root log does not record an end that further leaves follow, the successors never serve.
    says: /accepted a bundle after its successors had begun|Liveness|answered a read after its successors had begun|Not linearizable/,
  },
  {
    name: 'ended-group-is-read',
    about: 'a group answers a read although it has ended before the answer',
    source: 'docs/reference/protocol.md "Many logs"',
    patches: [
      {
        file: ledger('ledger-reads'),
        find: '    checkServes(log)\n    log.checkKey(namespace, key)\n',
        replace: '    log.checkKey(namespace, key)\n',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 5,
    seeds: 10,
    says: /answered a read after its successors had begun|Not linearizable/,
  },
  {
    name: 'left-group-does-not-wait',
    about: 'in a merge, the left group hands over before the root log has recorded the end of the right one',
    source: 'docs/reference/protocol.md "Merging two groups": the right group answers first',
    patches: [
      {
        file: ledger('logs/group-log'),
        find: 'return this.#endedNeighbour(openOrder) === undefined\n',
        replace: 'return false\n',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 7,
    seeds: 15,
    says: /Liveness/,
  },
  {
    name: 'both-groups-may-say-no',
    about: 'in a merge, the left group says no after the right one has ended',
    source: 'docs/reference/protocol.md "Merging two groups": only the right group may say no',
    patches: [
      {
        file: pipeline('root/root-sync'),
        find: 'await move.prepare({ number: order, change }) : true\n',
        replace:
          "await move.prepare({ number: order, change }) : change.type !== 'merge' || equalBytes(change.with, this.#options.ledger().group)\n",
      },
      {
        file: ledger('plan/order-answer'),
        find: '(log.waitsForNeighbour || !answer.accepted)',
        replace: 'log.waitsForNeighbour',
      },
      {
        file: 'packages/registry/src/verify/group-orders.ts',
        find: '(!accepted || neighbour?.endedAt === undefined)',
        replace: 'neighbour?.endedAt === undefined',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 7,
    seeds: 15,
    // No group serves the right range any more, which a reader may notice first.
    says: /Liveness|has handed its data over/,
  },
  {
    name: 'old-directory-believed',
    about: 'a client takes any directory that the root log ever had, so nodes that left a group sign for it for ever',
    source: 'docs/reference/protocol.md "The directory"',
    patches: [
      {
        file: client('trust/directory'),
        find: 'if (treeSize < seenSize) {',
        replace: 'if (treeSize < 0) {',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 557,
    seeds: 90,
    says: /believed a node that had left the group/,
  },
  {
    name: 'left-group-begins-again',
    about: 'a node that has left a group begins it again from the log before it',
    source: 'docs/reference/protocol.md "Moving a group": a node that leaves a group first notes that',
    patches: [
      {
        file: pipeline('groups/group-steps'),
        find: 'return !view.left.has(name) && !view.lacking.has(name) && !isExchanged(view, group)',
        replace: 'return !view.lacking.has(name)',
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 23,
    seeds: 20,
    says: /begins a group again that it has left/,
  },
  {
    name: 'ended-sessions-expire',
    about: 'a group forgets the sessions of ended logs after ten minutes, and a missing one counts as never used',
    source: 'docs/reference/protocol.md "Successors": sessions of the ended log stay in the state',
    patches: [
      {
        file: pipeline('replica'),
        find: '      const origin = ended && this.#reads.endedOrigin(ended)\n',
        replace:
          '      const origin = ended && this.#reads.endedOrigin(ended)\n' +
          '      if (ended && ledger.logTime > ledger.registry.genesis.createdAt + 600_000) return { highWaterMark: 0, open: [] }\n',
      },
      {
        file: client('write/session-recovery'),
        find: '  if (open === undefined || highWaterMark < session) return undefined\n',
        replace: "  if (open === undefined || highWaterMark < session) return ended && { outcome: 'unused' }\n",
      },
    ],
    caughtBy: 'many logs',
    firstSeed: 32,
    seeds: 30,
    says: /applied twice|said never to be applied/,
  },
]
