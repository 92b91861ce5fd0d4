/** Converts the status of a node to its Protobuf message. */
import { create } from '@bufbuild/protobuf'
import { ConfigurationSchema, StatusResponseSchema, type StatusResponse } from '@cipherlog/api'
import { type DiskStatus, type NodePeerStatus, type NodeStatus } from '../../node-api.ts'
import { type Configuration } from '../../replicator.ts'

export function statusMessage(status: NodeStatus): StatusResponse {
  const { paused, disk } = status
  return create(StatusResponseSchema, {
    origin: status.origin,
    cluster: status.cluster,
    group: status.group,
    generation: BigInt(status.generation),
    peerId: status.peerId,
    role: status.role,
    leaderId: status.leaderId ?? '',
    term: BigInt(status.term),
    commitIndex: BigInt(status.commitIndex),
    appliedIndex: BigInt(status.appliedIndex),
    treeSize: BigInt(status.treeSize),
    publishedSize: BigInt(status.publishedSize),
    registryNumber: BigInt(status.registryNumber),
    logTime: BigInt(status.logTime),
    peers: status.peers.map(peerMessage),
    mode: status.mode,
    trailFrom: BigInt(status.trailFrom),
    olderGenerations: (status.olderGenerations ?? []).map(BigInt),
    version: status.version,
    provingKeys: status.provingKeys,
    configuration: configurationMessage(status.configuration),
    membership: status.membership,
    compactedIndex: BigInt(status.compactedIndex),
    snapshotIndex: BigInt(status.snapshotIndex),
    damagedEntries: BigInt(status.damagedEntries),
    inDoubt: status.inDoubt,
    rulesVersion: status.rulesVersion,
    rulesVersionMax: status.rulesVersionMax,
    clockMs: BigInt(Math.max(0, Math.floor(status.clockMs ?? 0))),
    warnings: [...(status.warnings ?? [])],
    keyUses: (status.keyUses ?? []).map(({ keyset, keyEpoch, entries, bytes, hasEnded: ended }) => ({
      ...{ keyset, keyEpoch, entries: BigInt(entries), bytes: BigInt(bytes), ended },
    })),
    ...(disk === undefined ? {} : { disk: diskMessage(disk) }),
    ...(paused === undefined
      ? {}
      : { paused: { index: BigInt(paused.index), kind: paused.kind, digest: paused.digest ?? '' } }),
  })
}

function diskMessage({ sizeBytes, freeBytes, growthPerDay, fullAt }: DiskStatus) {
  return {
    sizeBytes: BigInt(sizeBytes),
    freeBytes: BigInt(freeBytes),
    ...(growthPerDay === undefined ? {} : { growthPerDay: BigInt(growthPerDay) }),
    ...(fullAt === undefined ? {} : { fullAt: BigInt(Math.round(fullAt)) }),
  }
}

export function configurationMessage({ voters, learners, votersOutgoing, learnersNext, autoLeave }: Configuration) {
  return create(ConfigurationSchema, {
    voters: [...voters],
    learners: [...learners],
    votersOutgoing: [...votersOutgoing],
    learnersNext: [...learnersNext],
    autoLeave,
  })
}

function peerMessage(peer: NodePeerStatus) {
  const { matchIndex, nextIndex, trailFrom } = peer
  return {
    peerId: peer.peerId,
    apiAddress: peer.apiAddress,
    connected: peer.connected,
    learner: peer.learner,
    voter: peer.voter,
    peersAddress: peer.peersAddress,
    incarnation: peer.incarnation,
    state: peer.state ?? '',
    paused: peer.paused ?? false,
    inflight: peer.inflight ?? 0,
    pendingSnapshot: BigInt(peer.pendingSnapshot ?? 0),
    rulesVersionMax: peer.rulesVersionMax ?? 0,
    ...(matchIndex === undefined ? {} : { matchIndex: BigInt(matchIndex) }),
    ...(nextIndex === undefined ? {} : { nextIndex: BigInt(nextIndex) }),
    ...(trailFrom === undefined ? {} : { trailFrom: BigInt(trailFrom) }),
  }
}
