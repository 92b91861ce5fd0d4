import { expect, test } from 'vitest'
import { keepEndedMs, mayLeave, type EndedReplica, type EndedReplicaOptions } from './ended-group.ts'

const members = { members: [1, 2, 3].map((id) => ({ peerId: Uint8Array.of(id) })) }
const successor = { group: Uint8Array.of(9), members }
const entry = { group: Uint8Array.of(8), members, recorded: { treeSize: 15 }, successors: [successor.group] }

test.each([
  { publishedSize: 15, leaderId: '02', ofOthers: [15, 15], leaves: true },
  { publishedSize: 15, leaderId: '02', ofOthers: [15, 12], leaves: false },
  { publishedSize: 12, leaderId: '02', ofOthers: [15, 15], leaves: false },
  // The others have left, and this disk has lost the last checkpoint since.
  { publishedSize: 12, leaderId: undefined, ofOthers: [15, 15], leaves: true },
  { publishedSize: 12, leaderId: undefined, ofOthers: [12, 12], leaves: false },
])('the replica of an ended group: %j', ({ publishedSize, leaderId, ofOthers, leaves }) => {
  const replica = {
    ledger: { hasEnded: true, logTime: 0 },
    replica: { publishedSize },
    replicator: { status: () => ({ leaderId }) },
  }
  const options = {
    selfId: '01',
    entry,
    entries: [entry, successor],
    root: { logTime: keepEndedMs },
    now: 0,
    isToCome: () => false,
    ask: () => new Map(ofOthers.map((treeSize, i) => [`0${i + 2}`, { treeSize }])),
  }
  expect(mayLeave(replica as EndedReplica, options as unknown as EndedReplicaOptions)).toBe(leaves)
})
