/** Starts a core from etcd's configuration and storage. */
import { type PersistedState, Raft, type RaftConfig } from '@cipherlog/raft'
import { toPeerId } from './ids.ts'
import { fromConfState, toRef } from './translation.ts'
import type { Config } from './types.ts'

export function coreConfig(config: Config): RaftConfig {
  const unlimited = Number.MAX_SAFE_INTEGER
  return {
    id: toPeerId(config.id),
    electionTicks: config.electionTick,
    heartbeatTicks: config.heartbeatTick,
    preVote: config.preVote ?? false,
    checkQuorum: config.checkQuorum ?? false,
    maxInflightMessages: config.maxInflightMsgs,
    maxInflightBytes: config.maxInflightBytes ?? unlimited,
    maxAppendBytes: Math.max(1, config.maxSizePerMsg ?? unlimited),
    maxUncommittedBytes: config.maxUncommittedEntriesSize ?? unlimited,
    maxClockErrorMs: 0,
    diskStallTicks: 0,
    initialTimeMs: 0,
    random: config.random,
    commitInRefusals: false,
    forwardReads: true,
    confChangeOnApply: true,
    confChangeGuard: false,
    confChangeValidation: !(config.disableConfChangeValidation ?? false),
    stepDownOnRemoval: config.stepDownOnRemoval ?? false,
  }
}

/** A core that starts as a follower with what the storage holds. */
export function startCore(coreConfig: RaftConfig, { storage }: Config, applied: number): Raft {
  const index = storage.firstIndex() - 1
  const { hardState, confState } = storage.initialState()
  const { metadata } = storage.snapshot()
  const lastTerm = storage.term(storage.lastIndex())
  const persisted: PersistedState = {
    hardState: {
      term: Math.max(hardState.term, lastTerm),
      votedFor: hardState.vote === 0 || hardState.term < lastTerm ? undefined : toPeerId(hardState.vote),
      commit: Math.max(hardState.commit, index),
    },
    ...(index === 0 ? {} : { base: { index, term: storage.term(index), time: 0 } }),
    refs: storage.entries(index + 1, storage.lastIndex() + 1).map(toRef),
    applied,
    confState: fromConfState(confState),
    confIndex: Math.max(index, metadata.index),
  }
  const raft = new Raft(coreConfig, persisted)
  if (hardState.term >= lastTerm) return raft
  // etcd starts from a snapshot of a later term than the hard state's; the core accepts that only through a dump.
  const dump = raft.dump()
  const { term } = hardState
  return Raft.fromDump(coreConfig, {
    ...dump,
    core: { ...dump.core, term },
    announcedLeader: { ...dump.announcedLeader, term },
    written: { ...dump.written, term },
  })
}
