/** Completes the configuration with its defaults and checks its ranges. */
import { isPeerId } from './membership.ts'
import type { RaftConfig } from './types.ts'

/** @throws {@link RangeError} if a field is out of range. */
export function completeConfig(config: RaftConfig): Required<RaftConfig> {
  const complete: Required<RaftConfig> = {
    ...config,
    idleHeartbeatTicks: config.idleHeartbeatTicks ?? config.heartbeatTicks,
    maxProbeBytes: config.maxProbeBytes ?? 0,
    priority: config.priority ?? 0,
    commitInRefusals: config.commitInRefusals ?? true,
    forwardProposals: config.forwardProposals ?? false,
    forwardReads: config.forwardReads ?? false,
    leaseMs: config.leaseMs ?? 0,
    quiesceTicks: config.quiesceTicks ?? 0,
    snapshotRetryTicks: config.snapshotRetryTicks ?? 0,
    confChangeOnApply: config.confChangeOnApply ?? false,
    stepDownOnRemoval: config.stepDownOnRemoval ?? true,
    confChangeGuard: config.confChangeGuard ?? true,
    confChangeValidation: config.confChangeValidation ?? true,
    caughtUpEntries: config.caughtUpEntries ?? 1000,
  }
  check(isPeerId(complete.id), 'a peer id is 32 lowercase hex digits')
  const { heartbeatTicks, idleHeartbeatTicks, electionTicks, checkQuorum, leaseMs, maxProbeBytes } = complete
  for (const count of [heartbeatTicks, idleHeartbeatTicks, electionTicks, complete.maxInflightMessages]) {
    check(Number.isSafeInteger(count) && count >= 1, 'ticks and message limits are whole numbers from 1')
  }
  for (const bytes of [complete.maxInflightBytes, complete.maxAppendBytes, complete.maxUncommittedBytes]) {
    check(Number.isSafeInteger(bytes) && bytes >= 1, 'byte limits are whole numbers from 1')
  }
  const { diskStallTicks, maxClockErrorMs, initialTimeMs, quiesceTicks, snapshotRetryTicks, caughtUpEntries } = complete
  for (const value of [diskStallTicks, quiesceTicks, snapshotRetryTicks, caughtUpEntries]) {
    check(Number.isSafeInteger(value) && value >= 0, 'tick counts and caughtUpEntries are whole numbers from 0')
  }
  for (const value of [maxClockErrorMs, initialTimeMs, leaseMs]) {
    check(Number.isSafeInteger(value) && value >= 0, 'times are whole numbers of milliseconds from 0')
  }
  check(Number.isSafeInteger(complete.priority) && complete.priority >= 0, 'priority is a whole number from 0')
  check(Number.isSafeInteger(maxProbeBytes) && maxProbeBytes >= 0, 'maxProbeBytes is a whole number from 0')
  check(electionTicks > heartbeatTicks, 'electionTicks must exceed heartbeatTicks')
  check(electionTicks > idleHeartbeatTicks, 'electionTicks must exceed idleHeartbeatTicks')
  check(leaseMs === 0 || checkQuorum, 'leaseMs needs checkQuorum: without it nobody promises to refuse votes')
  check(
    complete.confChangeValidation || complete.confChangeOnApply,
    'without confChangeValidation only a host that applies changes itself (confChangeOnApply) can tell which are valid',
  )
  return complete
}

function check(condition: boolean, what: string): void {
  if (!condition) throw new RangeError(`RaftConfig: ${what}`)
}
