/** Converts the status of a node to its Protobuf message. A field with the same name and type in both is copied as it is. */
import { create } from '@bufbuild/protobuf'
import { ConfigurationSchema, StatusResponseSchema, type DiskStatus, type StatusResponse } from '@cipherlog/api'
import type { NodePeerStatus, NodeStatus, TrailHealth } from '../../node-api.ts'
import type { Configuration } from '../../replicator.ts'

export function statusMessage(status: NodeStatus): StatusResponse {
  const { paused, disk, trails } = status
  return create(StatusResponseSchema, {
    ...status,
    generation: BigInt(status.generation),
    term: BigInt(status.term),
    commitIndex: BigInt(status.commitIndex),
    appliedIndex: BigInt(status.appliedIndex),
    treeSize: BigInt(status.treeSize),
    publishedSize: BigInt(status.publishedSize),
    registryNumber: BigInt(status.registryNumber),
    logTime: BigInt(status.logTime),
    peers: status.peers.map(peerMessage),
    trailFrom: BigInt(status.trailFrom),
    olderGenerations: (status.olderGenerations ?? []).map(BigInt),
    configuration: configurationMessage(status.configuration),
    compactedIndex: BigInt(status.compactedIndex),
    snapshotIndex: BigInt(status.snapshotIndex),
    damagedEntries: BigInt(status.damagedEntries),
    clockMs: BigInt(Math.max(0, Math.floor(status.clockMs ?? 0))),
    warnings: [...(status.warnings ?? [])],
    keyUses: (status.keyUses ?? []).map(
      ({ keyset, keyEpoch, entries, bytes, hasEnded: ended, hasFullSlice, slicesLeft }) => ({
        hasFullSlice,
        slicesLeft,
        keyset,
        keyEpoch,
        entries: BigInt(entries),
        bytes: BigInt(bytes),
        ended,
      }),
    ),
    disk: disk && diskMessage(disk),
    trails: trails && trailsMessage(trails),
    paused: paused && { ...paused, index: BigInt(paused.index) },
  })
}

function diskMessage({ sizeBytes, freeBytes, growthPerDay, fullAt }: DiskStatus) {
  return {
    sizeBytes: BigInt(sizeBytes),
    freeBytes: BigInt(freeBytes),
    growthPerDay: optionalBigInt(growthPerDay),
    fullAt: fullAt === undefined ? undefined : BigInt(Math.round(fullAt)),
  }
}

function trailsMessage(trails: TrailHealth) {
  return {
    leaves: BigInt(trails.leaves),
    missingLeaves: BigInt(trails.missingLeaves),
    scrubbedLeaves: BigInt(trails.scrubbedLeaves),
    scrubbedAt: optionalBigInt(trails.scrubbedAt),
    scrubbedBytes: BigInt(trails.scrubbedBytes),
    repairedFiles: BigInt(trails.repairedFiles),
    damagedTiles: BigInt(trails.damagedTiles),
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
  return {
    ...peer,
    pendingSnapshot: optionalBigInt(peer.pendingSnapshot),
    matchIndex: optionalBigInt(peer.matchIndex),
    nextIndex: optionalBigInt(peer.nextIndex),
    trailFrom: optionalBigInt(peer.trailFrom),
  }
}

const optionalBigInt = (value: number | undefined): bigint | undefined =>
  value === undefined ? undefined : BigInt(value)
