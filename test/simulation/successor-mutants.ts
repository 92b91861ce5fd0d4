/** Ways to apply a write twice after a secret was replaced. See mutants.ts. */
import type { Mutant } from './mutants.ts'

const source = 'docs/reference/protocol.md "Successors of clients"'
const says = /Two secrets of one client have both used an idempotency key|said never to be applied/

function mutant(name: string, about: string, [file, find, replace]: readonly string[]): Mutant {
  const patches = [{ file: `packages/${file}.ts`, find: find!, replace: replace! }]
  return { name, about, source, patches, caughtBy: 'many logs', seeds: 10, says }
}

export const successorMutants: readonly Mutant[] = [
  mutant('successor-records-its-own-keys', 'the keys of a successor are stored under its own id, where nobody looks', [
    'machine/src/state/idempotency-keys',
    'keyUse(generation, owner, namespace, key), encode',
    'keyUse(generation, client, namespace, key), encode',
  ]),
  mutant('line-has-two-clients', 'a third secret shares the keys of the second, and not those of the first', [
    'registry/src/registry-state',
    'state.clients.get(toHex(replaces))!.firstOfLine ?? replaces',
    'replaces',
  ]),
]
