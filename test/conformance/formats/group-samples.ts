/** Samples of the formats of clusters with many logs. */
import { encode } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import * as format from '@cipherlog/format'
import { followedEvents } from '@cipherlog/format/group-leaves'
import * as state from '@cipherlog/format/group-state'
import { caseOf, sample, type Sample } from './sample.ts'
import * as world from './world.ts'

const { cluster, createdAt, derived } = world

const successorId = labelledHash(labels.successor, encode(format.successorIdInput, [cluster, 0, 0])).slice(0, 16)
const splitAt = new Uint8Array([...Buffer.from('orders'), 0, 1, ...derived('blind name', 15)])
const members: format.CosignerSet = { members: [world.memberOf(world.replicas[0])], quorum: 1 }

const entry: format.GroupEntry = {
  number: 1,
  group: successorId,
  generation: 0,
  height: 1,
  from: new Uint8Array(0),
  members,
  recorded: world.seenAfterBundle,
}
const entryBytes = encode(format.groupEntry, entry)
const proof: format.EntryProof = { entry: entryBytes, entryCount: 2, path: [derived('sibling entry', 32)] }
const split: format.GroupOrder = {
  version: 1,
  number: 1,
  group: successorId,
  change: { type: 'split', at: splitAt },
}
const answer = encode(format.orderAnswer, { version: 1, order: 1, accepted: true })
const rootBatchRecord = encode(format.batchRecord, {
  ...world.bundleBatch,
  stateRoot: [format.directoryRootAlgorithm, derived('directory root', 32)],
})
const leafRecord = encode(format.leafRecord, {
  kind: format.leafKinds.handOver,
  group: successorId,
  logIndex: 9,
  logTime: createdAt + 9_000,
  digest: derived('slot of the answer', 32),
})
const recordedAnswer = {
  leafRecord,
  signed: encode(format.unsignedLeaf, [answer]),
  path: [derived('batch record after the answer', 32)],
}
const checkpoint = {
  group: successorId,
  checkpoint: world.transitionCheckpoint,
  consistency: [derived('older subtree', 32)],
}
const start = {
  version: 2 as const,
  cluster,
  group: successorId,
  generation: 0,
  height: 1,
  from: new Uint8Array(0),
  order: 0,
  predecessors: [{ origin: world.origin, end: world.seenAfterBundle }],
  registryHead: world.bundleBatch.registryHead,
  startedAt: createdAt + 7_000,
}

const addClient = encode(format.signedKeyEvent, world.addClient.signed)
const successor: state.StoredSuccessor = {
  start: encode(format.successorStart, start),
  members,
  addresses: [{ peerId: world.replicas[0].peerId, peers: '10.0.0.2:7444', api: 'https://10.0.0.2:7443' }],
  cellCount: 4,
}

export const groupSamples: readonly Sample[] = [
  sample(format.placementLimits, { lostMs: 60_000 }),
  sample(format.listedNode, {
    member: world.memberOf(world.replicas[4]),
    possession: world.possessionOf(format.roles.answer, world.replicas[4].answer),
    zone: 'hall-2',
  }),
  caseOf(format.keyOperation, {
    type: 'nodes',
    listed: [
      {
        member: world.memberOf(world.replicas[4]),
        possession: world.possessionOf(format.roles.answer, world.replicas[4].answer),
        zone: 'hall-2',
      },
    ],
    retired: [world.replicas[2].peerId],
  }),
  caseOf(format.keyOperation, { type: 'groups', membersMin: 3, zonesMin: 1, registryAgeMsMax: 60_000 }),
  caseOf(format.keyOperation, { type: 'backup' }),
  caseOf(format.keyOperation, { type: 'announceBackup' }),
  caseOf(format.keyOperation, {
    type: 'restoreGroup',
    start: encode(format.successorStart, start),
    members: [world.replicas[0].peerId],
  }),
  caseOf(format.keyOperation, {
    type: 'listErasures',
    group: start.group,
    erasures: { names: [['orders', Uint8Array.of(1, 2)]], subjects: [Uint8Array.of(3)] },
  }),
  sample(format.groupEntry, entry, 'serves'),
  sample(
    format.groupEntry,
    {
      ...entry,
      to: splitAt,
      order: { number: 3, change: { type: 'split', at: splitAt } },
      successors: [successorId, derived('another successor', 16)],
    },
    'ended',
  ),
  sample(
    format.groupEntry,
    {
      ...entry,
      order: {
        number: 4,
        change: { type: 'move', comes: world.replicas[4].peerId, goes: world.replicas[0].peerId },
        member: world.memberOf(world.replicas[4]),
      },
    },
    'moves',
  ),
  sample(format.entryProof, proof),
  caseOf(format.orderedChange, { type: 'split', at: splitAt }),
  caseOf(format.orderedChange, { type: 'merge', with: successorId }),
  caseOf(format.orderedChange, { type: 'move', comes: world.replicas[4].peerId, goes: world.replicas[2].peerId }),
  sample(format.groupOrder, split),
  sample(format.successorIdInput, [cluster, 0, 0]),
  sample(format.unsignedLeaf, [answer]),
  sample(format.registryLeaf, { version: 1, rootBatchRecord, tlogProof: world.bundleTlogProof, entries: [proof] }),
  sample(followedEvents, [addClient]),
  sample(format.orderAnswer, { version: 1, order: 1, accepted: true }),
  sample(format.recordedAnswer, recordedAnswer, 'last'),
  sample(format.recordedAnswer, { ...recordedAnswer, leafIndex: 0 }, 'earlier'),
  sample(format.groupCheckpoint, { ...checkpoint, answer: recordedAnswer }),
  sample(format.groupCheckpoints, { version: 1, checkpoints: [checkpoint] }),
  sample(format.successorStart, start, 'whole'),
  sample(format.successorStart, { ...start, from: splitAt, to: Uint8Array.of(0x7a), order: 1 }, 'part'),
  sample(format.groupReceipt, {
    version: 2,
    leafRecord: encode(format.leafRecord, world.bundleLeaf),
    tlogProof: world.bundleTlogProof,
    entry: proof,
    rootBatchRecord,
    rootTlogProof: world.bundleTlogProof,
    policyChain: encode(format.policyChain, [world.signedGenesisBytes, []]),
  }),
  sample(state.storedCut, { event: 4, size: 12 }, 'of a group'),
  sample(state.storedCut, { event: 4, size: 12, groups: 3 }, 'of the root log'),
  sample(state.storedSuccessor, successor),
  sample(state.storedSuccessors, [successor]),
  sample(state.storedGroup, { start: successor.start, members, heardAt: createdAt + 7_000, rootSize: 6 }, 'begun'),
  sample(
    state.storedGroup,
    {
      start: successor.start,
      members,
      heardAt: createdAt + 9_000,
      rootSize: 8,
      entry,
      answered: { order: 2, leaf: 5 },
    },
    'later',
  ),
  sample(
    state.storedGroup,
    {
      start: successor.start,
      members,
      heardAt: createdAt + 9_000,
      rootSize: 8,
      answered: { order: 4, leaf: 9 },
      exchange: { before: members, leaf: 9, until: 14 },
    },
    'moved',
  ),
  sample(state.storedFollowedEvent, { signed: addClient, logTime: createdAt + 8_000 }, 'client'),
  sample(
    state.storedFollowedEvent,
    {
      signed: encode(format.signedKeyEvent, world.replaceReplica.signed),
      logTime: createdAt + 8_000,
      transition: { eventLeaf: 9, transitionSize: 11 },
    },
    'cosigners',
  ),
  sample(state.storedLastOrder, [3]),
]
