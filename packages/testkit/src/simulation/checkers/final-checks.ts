/** Checks the replicas' disks at the end of a run: trails are valid, and no file holds a client's text. */
import { trailFiles } from '@cipherlog/audit'
import { auditInto, memoryTables, ReplayStore } from '@cipherlog/audit/store'
import { invariant, toHex, utf8, utf8ToString } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { MemoryDisk, StateMemory } from '@cipherlog/storage'
import type { Checkers } from './checkers.ts'
import { checkCommits } from './commits-checker.ts'
import type { Counts } from '../world/counts.ts'
import type { Fleet } from '../world/fleet.ts'
import { filesOf, openCopyOfTrail } from './disk-copies.ts'
import { LogsChecker } from './logs-checker.ts'
import { oracleVerifier } from '../world/oracle-verifier.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { WorkloadWorld } from '../actors/workload.ts'
import { BaseCheck } from './base-check.ts'
import { AppendsChecker, leavesOf } from './appends-checker.ts'

export async function searchDisk({ name, disk }: SimulatedReplica, { wire }: WorkloadWorld): Promise<void> {
  const folders = [disk, ...disk.groups.values()]
  for (const { state, stores } of folders) {
    for (const store of ['trail', 'wal'] as const) {
      for (const [path, bytes] of await filesOf(stores[store])) wire.see(bytes, `${name} ${store}/${path}`)
    }
    for (const [key, value] of state) {
      wire.see(Buffer.from(key, 'latin1'), `${name} state`)
      wire.see(value, `${name} state`)
    }
  }
}

export async function auditDisk(
  replica: SimulatedReplica,
  fleet: Pick<Fleet, 'directory' | 'living' | 'membersOf' | 'replicas'>,
  { blueprint, counts }: WorkloadWorld,
): Promise<void> {
  const { name, disk } = replica
  const groups = groupsBeside(replica, fleet)
  const bases = new BaseCheck(fleet.replicas.flatMap(({ statements }) => statements))
  const report = await auditInto(new ReplayStore(memoryTables), trailFiles(await filesOf(disk.stores.trail)), {
    onBatch: bases.onBatch,
    trustPolicy: blueprint.trustPolicy,
    verifier: oracleVerifier,
    ...(groups.length === 0
      ? {}
      : { groups: await Promise.all(groups.map(async (trail) => trailFiles(await filesOf(trail)))) }),
  })
  // A quarantine that comes after the end of its group gets no leaf, so the audit of that group stays incomplete.
  const late = report.findings.filter(({ code }) => code === 'group ended before quarantine')
  const ended = fleet.directory.entries.flatMap(({ group, successors }) => (successors ? toHex(group) : []))
  const isExcused =
    late.length > 0 &&
    late.every(({ where }) => ended.some((group) => where.includes(group))) &&
    report.findings.every(({ code }) => code !== 'quarantine not covered yet') &&
    report.leavesReplayed === report.treeSize &&
    report.groups!.every(({ group, complete }) => complete || late.some(({ where }) => where.includes(group)))
  invariant(report.valid && (report.complete || isExcused), 'The audit of a trail found a problem.', {
    replica: name,
    problems: report.problems.slice(0, 3),
    findings: report.findings.slice(0, 3),
  })
  counts.add('trail audited')
  counts.add('signed digest compared', bases.bases.length)
}

/**
 * The trails of all groups: those of the replica itself, and of others where it is no member or has deleted the trail.
 */
function groupsBeside(
  replica: SimulatedReplica,
  fleet: Pick<Fleet, 'directory' | 'living' | 'membersOf'>,
): MemoryDisk[] {
  return fleet.directory.entries.slice(1).map((entry) => {
    const trailOf = ({ disk }: SimulatedReplica) => disk.groups.get(toHex(entry.group))?.stores.trail
    const has = (each: SimulatedReplica): boolean => trailOf(each)?.paths().includes('checkpoint') === true
    const own = fleet.membersOf(entry).filter(has)
    // The trail of a group that has ended may be only with the members of its successors.
    const members = own.length > 0 || entry.successors === undefined ? own : fleet.living.filter(has)
    const holder = members.includes(replica) ? replica : (members.find(({ damaged }) => !damaged) ?? members[0]!)
    return trailOf(holder)!
  })
}

/** In a cluster with one log: the final trail extends every tree that any replica has signed. */
export async function checkNothingWithdrawn(
  living: readonly SimulatedReplica[],
  { root }: Checkers,
  counts: Counts,
  firstRules: number,
): Promise<void> {
  const whole = living.find(({ damaged, running }) => !damaged && running!.member.trail.trailFrom === 0)
  if (whole === undefined) return
  const size = whole.running!.member.replica.publishedSize
  const files = await openCopyOfTrail(size, whole.disk.stores.trail)
  const leaves = await leavesOf(files)
  root.ledger.kept(leaves.map(({ record }) => record))
  void new AppendsChecker([['0', leaves]], firstRules)
  counts.add('signed trees found in a trail')
}

/**
 * Checks the trails of all logs on all disks that were never damaged.
 * @param logs - every log that any replica has begun.
 */
export async function checkTrails(
  replicas: readonly SimulatedReplica[],
  logs: Checkers['logs'],
  counts: Counts,
): Promise<LogsChecker> {
  const checker = new LogsChecker()
  const origins = new Map<string, string>()
  for (const { name, disk, damaged } of replicas) {
    if (damaged) continue
    for (const [group, { stores }] of [[toHex(group0), disk] as const, ...disk.groups]) {
      const note = await stores.trail.readFile('checkpoint')
      // The replica has published nothing of this log.
      if (note === undefined) continue
      const { origin, size } = checkpointIn(utf8ToString(note))
      await checker.read(name, origin, await openCopyOfTrail(size, stores.trail))
      origins.set(group, origin)
    }
  }
  counts.add('command on a trail', checker.check())
  checkCommits(checker.signedLeaves, counts)
  checker.appends()
  for (const { group, ledger } of logs) ledger.kept(checker.recordsOf(origins.get(toHex(group)) ?? ''))
  return checker
}

/**
 * A replica's data on disk for a log; undefined if it has left it. Replicas delete expired data, and data of other
 * logs, at different times.
 */
export async function stateOf(
  { name, disk, running }: SimulatedReplica,
  group: Uint8Array,
): Promise<{ readonly replica: string; readonly state: StateMemory } | undefined> {
  const member = running!.groups.find(toHex(group))
  if (member === undefined) return undefined
  const { state } = disk.groups.get(toHex(group)) ?? disk
  const own = new Map(state)
  // Addresses come from entries without a leaf, so they reach the disk with the next batch, or with a snapshot.
  for await (const [key, value] of member.state.iterate(utf8('a'))) own.set(Buffer.from(key).toString('latin1'), value)
  const hasOthers = running!.member.ledger.directory !== undefined
  for (const keys of [...(hasOthers ? [member.ledger.outOfRangeKeys()] : []), member.ledger.deleteExpired()]) {
    for await (const key of keys) own.delete(Buffer.from(key).toString('latin1'))
  }
  return { replica: name, state: own }
}
