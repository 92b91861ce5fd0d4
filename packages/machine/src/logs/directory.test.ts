import { encode } from '@cipherlog/core'
import { directoryRootAlgorithm, groupEntry, type GroupEntry } from '@cipherlog/format'
import { leafHash, nodeHash } from '@cipherlog/merkle/verify'
import { openEntry, routingKeyOf, successorId } from '@cipherlog/registry'
import { cosignerSetOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { Directory } from './directory.ts'
import { createMemoryState } from '../state/state.ts'

const cluster = opaque('cluster', 32)
const middle = routingKeyOf('orders', Uint8Array.of(0x80))
const entryOf = (number: number, changes: Partial<GroupEntry> = {}): GroupEntry => ({
  number,
  group: successorId(cluster, number, 0),
  generation: number,
  height: number,
  from: new Uint8Array(0),
  members: cosignerSetOf(['r1']),
  ...changes,
})
const hashOf = (entry: GroupEntry) => leafHash(encode(groupEntry, entry))

test('a directory proves its entries as of the newest batch record, and is unchanged after reopening', async () => {
  const state = createMemoryState()
  expect(await Directory.open(state)).toBeUndefined()
  const entries = [
    entryOf(0, { successors: [successorId(cluster, 1, 0)] }),
    entryOf(1, { to: middle }),
    entryOf(2, { from: middle }),
  ]
  const directory = new Directory()
  for (const entry of entries) directory.put(entry)
  expect([directory.entries.length, directory.presentSize]).toEqual([0, 3])
  directory.record(state)
  const [a, b, c] = entries.map(hashOf) as [Uint8Array, Uint8Array, Uint8Array]
  expect(directory.root()).toEqual([directoryRootAlgorithm, nodeHash(nodeHash(a, b), c)])

  const changed = { ...entries[1]!, recorded: { treeSize: 9, rootHash: opaque('root', 32) } }
  directory.put(changed)
  expect(directory.present(changed.group)).toBe(changed)
  const again = (await Directory.open(state))!
  for (const each of [directory, again]) {
    expect(each.entries).toEqual(entries)
    for (const entry of entries) {
      expect(openEntry(each.prove(entry.number)!, { stateRoot: each.root() })).toEqual(entry)
    }
    expect(each.prove(3)).toBeUndefined()
  }
  directory.record(state)
  expect(directory.root()[1]).toEqual(nodeHash(nodeHash(a, hashOf(changed)), c))
})
